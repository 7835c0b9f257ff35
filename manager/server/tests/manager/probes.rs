//! Tests of probes for joining nodes: who may request one, where it is sent, and how many run at
//! once.

use std::net::Ipv4Addr;
use std::sync::{Arc, Mutex};

use cluster_api::pb::ca_client::CaClient;
use cluster_api::status::{ApiError, code};
use cluster_api::{pb, tls};
use cluster_manager::{ManagerConfig, Probe, ProbeResult, ProbeSource, Prober};
use cluster_types::{JoinToken, NetworkPool, Role};

use crate::testbed::TestBed;

/// A prober that records its probes.
#[derive(Default)]
struct Recorder(Mutex<Vec<Probe>>);

#[tonic::async_trait]
impl Prober for Recorder {
    async fn source(&self) -> Result<ProbeSource, String> {
        Ok(ProbeSource { address: Ipv4Addr::new(10, 0, 0, 1), mtu: 1500 })
    }

    async fn exchange(&self, probe: Probe) -> Result<ProbeResult, String> {
        self.0.lock().unwrap().push(probe);
        Ok(ProbeResult { small: true, full: false, last_error: Some("no full ones".to_owned()) })
    }
}

async fn request_probe(bed: &TestBed, token: &JoinToken, address: &str, nonce: &[u8]) -> Result<pb::ProbeResponse, ApiError> {
    let channel = tls::connect_pinned(&bed.address.to_string(), bed.credentials.root_digest()).unwrap();
    let request = pb::ProbeRequest { token: token.to_string(), address: address.to_owned(), nonce: nonce.to_vec() };
    Ok(CaClient::new(channel).probe(request).await?.into_inner())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_token_holder_is_probed_only_at_its_own_address() {
    let recorder = Arc::new(Recorder::default());
    let bed = TestBed::with(ManagerConfig { prober: Some(recorder.clone()), ..ManagerConfig::default() }).await;
    let token = bed.token(Role::Worker).await;
    let wrong = JoinToken { secret: token.secret ^ 1, ..token.clone() };
    assert_eq!(request_probe(&bed, &wrong, "127.0.0.1", &[7; 16]).await.unwrap_err().code, code::TOKEN);
    let elsewhere = request_probe(&bed, &token, "10.0.0.9", &[7; 16]).await.unwrap();
    assert!(elsewhere.not_checked.contains("10.0.0.9") && !elsewhere.small_arrived, "{elsewhere:?}");
    assert_eq!(request_probe(&bed, &token, "127.0.0.1", &[7; 15]).await.unwrap_err().code, code::INVALID);
    let terms = request_probe(&bed, &token, "127.0.0.1", &[]).await.unwrap();
    assert_eq!(terms.pool.clone().unwrap(), pb::NetworkPool::from(&NetworkPool::large()));
    assert_eq!((terms.address.as_str(), terms.mtu, terms.not_checked.as_str()), ("10.0.0.1", 1500, ""));
    assert!(recorder.0.lock().unwrap().is_empty(), "nothing was sent yet");

    let answer = request_probe(&bed, &token, "127.0.0.1", &[7; 16]).await.unwrap();
    assert_eq!((answer.small_arrived, answer.full_arrived, answer.last_error.as_str()), (true, false, "no full ones"));
    let asked = recorder.0.lock().unwrap().pop().unwrap();
    assert_eq!((asked.peer, asked.port, asked.nonce), (Ipv4Addr::LOCALHOST, 4789, [7; 16]));
}

#[tokio::test(flavor = "multi_thread")]
async fn concurrent_probes_are_limited() {
    // The recorder keeps every probe, and so never releases its permit.
    let bed = TestBed::with(ManagerConfig { prober: Some(Arc::new(Recorder::default())), ..ManagerConfig::default() }).await;
    let token = bed.token(Role::Worker).await;
    for _ in 0..16 {
        assert_eq!(request_probe(&bed, &token, "127.0.0.1", &[7; 16]).await.unwrap().not_checked, "");
    }
    let one_more = request_probe(&bed, &token, "127.0.0.1", &[7; 16]).await.unwrap();
    assert!(one_more.not_checked.contains("busy probing other nodes"), "{one_more:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_manager_that_cannot_probe_returns_the_reason_and_the_address_pool() {
    let bed = TestBed::new().await;
    let answer = request_probe(&bed, &bed.token(Role::Manager).await, "127.0.0.1", &[7; 16]).await.unwrap();
    assert!(answer.pool.is_some() && answer.not_checked.contains("not part of an overlay"), "{answer:?}");
}
