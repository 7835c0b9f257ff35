//! Tests with real TLS handshakes on loopback, which check which clients are accepted and how
//! callers are identified.

use std::sync::Arc;

use cluster_types::{ClusterId, KnownManagers, NodeId, Role, StateVersion, Version};
use rcgen::{
    BasicConstraints, CertificateParams, CertifiedIssuer, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa, KeyPair,
    PKCS_ECDSA_P256_SHA256,
};
use tokio::net::TcpListener;
use tonic::{Code, Request, Response, Status};

use super::*;
use crate::authz::{AuthzLayer, CallerStatus};
use crate::callers::CallerKind;
use crate::identity::digest;
use crate::identity::{Identity, MANAGER_UNIT, WORKER_UNIT, certificate_der, serial};
use crate::pb::ca_client::CaClient;
use crate::pb::ca_server::{Ca, CaServer};
use crate::pb::{GetRootRequest, GetRootResponse, IssueRequest, IssueResponse, ProbeRequest, ProbeResponse, RenewRequest};
use crate::status::{ApiError, code};
use crate::{Caller, incoming};

struct Authority(CertifiedIssuer<'static, KeyPair>);

impl Authority {
    fn new() -> Self {
        let mut params = CertificateParams::default();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.distinguished_name.push(DnType::CommonName, "test");
        Self(CertifiedIssuer::self_signed(params, KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256).unwrap()).unwrap())
    }

    fn root(&self) -> String {
        self.0.pem()
    }

    fn credentials(&self, node: u128, unit: &str) -> Credentials {
        self.credentials_of(node, unit, 1, 4096)
    }

    /// Issues credentials that expire in the given year.
    fn credentials_until(&self, node: u128, unit: &str, year: i32) -> Credentials {
        self.credentials_of(node, unit, 1, year)
    }

    /// Issues credentials from the state at the given log index.
    fn credentials_from(&self, node: u128, unit: &str, index: u64) -> Credentials {
        self.credentials_of(node, unit, index, 4096)
    }

    fn credentials_of(&self, node: u128, unit: &str, index: u64, year: i32) -> Credentials {
        self.credentials_between(node, unit, index, (1975, year))
    }

    fn credentials_between(&self, node: u128, unit: &str, index: u64, (first, year): (i32, i32)) -> Credentials {
        let names = if unit == MANAGER_UNIT { vec![MANAGER_NAME.to_owned()] } else { vec![] };
        let mut params = CertificateParams::new(names).unwrap();
        params.serial_number = Some(serial(StateVersion { incarnation: 1, index: Version(index) }, 7).to_vec().into());
        params.distinguished_name = DistinguishedName::new();
        params.distinguished_name.push(DnType::CommonName, NodeId::from_bits(node).to_string());
        params.distinguished_name.push(DnType::OrganizationalUnitName, unit);
        params.distinguished_name.push(DnType::OrganizationName, ClusterId::from_bits(1).to_string());
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth, ExtendedKeyUsagePurpose::ServerAuth];
        params.not_before = rcgen::date_time_ymd(first, 1, 1);
        params.not_after = rcgen::date_time_ymd(year, 1, 1);
        let key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256).unwrap();
        let certificate = params.signed_by(&key, &self.0).unwrap();
        Credentials::from_pem(&certificate.pem(), &key.serialize_pem(), &self.root()).unwrap()
    }
}

/// A CA service that responds to `Renew` with the authenticated caller.
struct Echo;

#[tonic::async_trait]
impl Ca for Echo {
    async fn get_root(&self, _: Request<GetRootRequest>) -> Result<Response<GetRootResponse>, Status> {
        Ok(Response::new(GetRootResponse::default()))
    }

    async fn issue(&self, _: Request<IssueRequest>) -> Result<Response<IssueResponse>, Status> {
        Err(Status::unimplemented(""))
    }

    async fn probe(&self, _: Request<ProbeRequest>) -> Result<Response<ProbeResponse>, Status> {
        Err(Status::unimplemented(""))
    }

    async fn renew(&self, request: Request<RenewRequest>) -> Result<Response<IssueResponse>, Status> {
        let caller = Caller::from_request(&request)?;
        Ok(Response::new(IssueResponse { node_id: caller.to_forwarded(), ..Default::default() }))
    }
}

/// Node 55 has used a newer certificate, 66 was removed, 77 was demoted, and 88 is newer than this
/// manager's state. All other nodes keep the role in their certificate.
fn caller_status(node: NodeId, _: Option<&Identity>) -> CallerStatus {
    match node.bits() {
        55 => CallerStatus::Superseded,
        66 => CallerStatus::Removed,
        77 => CallerStatus::Member(Role::Worker),
        88 => CallerStatus::NewerCertificate(None),
        _ => CallerStatus::Member(Role::Manager),
    }
}

async fn serve(credentials: &Credentials) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let connections = incoming::tls(listener, server_config(credentials).unwrap());
    let server = tonic::transport::Server::builder().layer(AuthzLayer::new(Arc::new(caller_status))).add_service(CaServer::new(Echo));
    tokio::spawn(server.serve_with_incoming(connections));
    address
}

async fn observed_caller(address: &str, credentials: &Credentials) -> Result<String, Status> {
    let mut client = CaClient::new(connect(address, credentials).unwrap());
    Ok(client.renew(RenewRequest::default()).await?.into_inner().node_id)
}

#[tokio::test]
async fn the_client_certificate_identifies_the_caller() {
    let authority = Authority::new();
    let address = serve(&authority.credentials(1, MANAGER_UNIT)).await;
    let worker = authority.credentials(2, WORKER_UNIT);
    assert_eq!(observed_caller(&address, &worker).await.unwrap(), format!("worker {}", NodeId::from_bits(2)));

    let removed = authority.credentials(66, MANAGER_UNIT);
    assert_eq!(ApiError::from(observed_caller(&address, &removed).await.unwrap_err()).code, code::REMOVED);
    let demoted = authority.credentials(77, MANAGER_UNIT);
    assert_eq!(observed_caller(&address, &demoted).await.unwrap(), format!("worker {}", NodeId::from_bits(77)));
    let unheard = authority.credentials(88, MANAGER_UNIT);
    assert_eq!(observed_caller(&address, &unheard).await.unwrap_err().code(), Code::Unavailable);
}

#[tokio::test]
async fn a_former_manager_is_rejected_once_the_list_excludes_it() {
    let authority = Authority::new();
    let worker = authority.credentials(2, WORKER_UNIT);
    let (former, newer) = (authority.credentials_from(1, MANAGER_UNIT, 40), authority.credentials_from(3, MANAGER_UNIT, 60));
    let (old, new) = (serve(&former).await, serve(&newer).await);
    let at = |index| StateVersion { incarnation: 1, index: Version(index) };
    worker.set_managers(&KnownManagers { state_version: at(30), nodes: [NodeId::from_bits(1)].into() });
    assert!(observed_caller(&old, &worker).await.is_ok() && observed_caller(&new, &worker).await.is_ok());
    worker.set_managers(&KnownManagers { state_version: at(50), nodes: [NodeId::from_bits(9)].into() });
    worker.set_managers(&KnownManagers { state_version: at(30), nodes: [NodeId::from_bits(1)].into() });
    assert!(observed_caller(&old, &worker).await.is_err(), "an older list is ignored");
    assert!(observed_caller(&new, &worker).await.is_ok(), "its certificate is newer than the list");
}

#[tokio::test]
async fn expired_certificates_are_limited_for_clients_and_rejected_for_servers() {
    let (authority, other) = (Authority::new(), Authority::new());
    let address = serve(&authority.credentials(1, MANAGER_UNIT)).await;
    for unit in [MANAGER_UNIT, WORKER_UNIT] {
        let old = authority.credentials_until(2, unit, 2020);
        assert_eq!(observed_caller(&address, &old).await.unwrap(), format!("expired {}", NodeId::from_bits(2)));
        let old = authority.credentials_until(77, unit, 2020);
        assert_eq!(
            observed_caller(&address, &old).await.unwrap(),
            format!("expired {}", NodeId::from_bits(77)),
            "the node's current role does not matter"
        );
    }
    for (node, refusal) in [(55, code::DENIED), (66, code::REMOVED), (88, code::NO_LEADER)] {
        let old = authority.credentials_until(node, MANAGER_UNIT, 2020);
        assert_eq!(ApiError::from(observed_caller(&address, &old).await.unwrap_err()).code, refusal);
    }
    let mut client = CaClient::new(connect(&address, &authority.credentials_until(5, MANAGER_UNIT, 2020)).unwrap());
    let mut request = Request::new(RenewRequest::default());
    request.metadata_mut().insert(crate::caller::FORWARDED_HEADER, "operator".parse().unwrap());
    let seen = client.renew(request).await.unwrap().into_inner().node_id;
    assert_eq!(seen, format!("expired {}", NodeId::from_bits(5)), "an expired certificate cannot forward requests");
    assert!(
        observed_caller(&address, &other.credentials_until(2, WORKER_UNIT, 2020)).await.is_err(),
        "the certificate is from another cluster"
    );
    let old = serve(&authority.credentials_until(1, MANAGER_UNIT, 2020)).await;
    assert!(observed_caller(&old, &authority.credentials(2, WORKER_UNIT)).await.is_err());
}

#[tokio::test]
async fn a_certificate_that_starts_in_the_future_is_accepted_only_from_the_own_cluster() {
    let (authority, other) = (Authority::new(), Authority::new());
    let postdated = |issuer: &Authority, node, unit| issuer.credentials_between(node, unit, 1, (4000, 4096));
    let address = serve(&postdated(&authority, 1, MANAGER_UNIT)).await;
    assert!(observed_caller(&address, &postdated(&authority, 2, WORKER_UNIT)).await.is_ok());
    let with_token_of = async |issuer: &Authority| {
        let channel = connect_pinned(&address, digest(&certificate_der(&issuer.root()).unwrap())).unwrap();
        CaClient::new(channel).get_root(GetRootRequest::default()).await.is_ok()
    };
    assert_eq!((with_token_of(&authority).await, with_token_of(&other).await), (true, false));
    let (own, foreign) = (authority.credentials(2, WORKER_UNIT).material(), postdated(&other, 2, WORKER_UNIT).material());
    let verify = |at| own.trust.clients.verify_client_cert(&foreign.certified.cert[0], &[], at);
    assert!(verify_from_issue(&foreign.certified.cert[0], UnixTime::now(), verify).is_err());
    assert!(observed_caller(&serve(&postdated(&other, 1, MANAGER_UNIT)).await, &authority.credentials(2, WORKER_UNIT)).await.is_err());
}

#[tokio::test]
async fn another_cluster_and_a_worker_posing_as_manager_are_refused() {
    let (authority, other) = (Authority::new(), Authority::new());
    let address = serve(&authority.credentials(1, MANAGER_UNIT)).await;
    assert!(observed_caller(&address, &other.credentials(2, WORKER_UNIT)).await.is_err());

    let posing = serve(&authority.credentials(3, WORKER_UNIT)).await;
    assert!(observed_caller(&posing, &authority.credentials(2, WORKER_UNIT)).await.is_err());
}

#[tokio::test]
async fn a_joining_node_can_call_only_public_methods_of_its_pinned_cluster() {
    let (authority, other) = (Authority::new(), Authority::new());
    let address = serve(&authority.credentials(1, MANAGER_UNIT)).await;
    let pinned = digest(&certificate_der(&authority.root()).unwrap());
    let mut client = CaClient::new(connect_pinned(&address, pinned).unwrap());
    client.get_root(GetRootRequest::default()).await.unwrap();
    assert_eq!(client.renew(RenewRequest::default()).await.unwrap_err().code(), Code::Unauthenticated);

    let wrong = digest(&certificate_der(&other.root()).unwrap());
    let mut client = CaClient::new(connect_pinned(&address, wrong).unwrap());
    assert!(client.get_root(GetRootRequest::default()).await.is_err());
}

#[tokio::test]
async fn only_a_manager_may_forward_another_callers_identity() {
    let authority = Authority::new();
    let address = serve(&authority.credentials(1, MANAGER_UNIT)).await;
    let ask = async |by, unit, kind, node: Option<u128>| {
        let mut client = CaClient::new(connect(&address, &authority.credentials(by, unit)).unwrap());
        let mut request = Request::new(RenewRequest::default());
        let named = Caller { kind, node: node.map(NodeId::from_bits), token: None };
        request.metadata_mut().insert(crate::caller::FORWARDED_HEADER, named.to_forwarded().parse().unwrap());
        client.renew(request).await.map(|answer| answer.into_inner().node_id).map_err(|status| ApiError::from(status).code)
    };
    let seen = |kind: &str, node| Ok(format!("{kind} {}", NodeId::from_bits(node)));
    assert_eq!(ask(5, MANAGER_UNIT, CallerKind::Worker, Some(9)).await, seen("worker", 9));
    assert_eq!(ask(5, WORKER_UNIT, CallerKind::Worker, Some(9)).await, seen("worker", 5));
    assert_eq!(ask(77, MANAGER_UNIT, CallerKind::Worker, Some(9)).await, seen("worker", 77), "the forwarding node was demoted");
    assert_eq!(ask(5, MANAGER_UNIT, CallerKind::Manager, Some(77)).await, seen("worker", 77), "the forwarded node was demoted");
    assert_eq!(ask(5, MANAGER_UNIT, CallerKind::Manager, Some(66)).await, Err(code::REMOVED.to_owned()));
    assert_eq!(
        ask(5, MANAGER_UNIT, CallerKind::Operator, Some(66)).await,
        Err(code::REMOVED.to_owned()),
        "the operator used a removed manager's credentials"
    );
}

#[tokio::test]
async fn a_failed_credential_replacement_keeps_the_old_credentials() {
    let authority = Authority::new();
    let server = authority.credentials(1, MANAGER_UNIT);
    let address = serve(&server).await;
    let key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256).unwrap();
    assert!(server.replace("no certificate", &key.serialize_pem(), &authority.root()).is_err());
    assert!(observed_caller(&address, &authority.credentials(2, WORKER_UNIT)).await.is_ok());
}
