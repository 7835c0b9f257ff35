//! Fuzzes the API handlers of a real manager, which decides, replicates and applies the changes. No
//! request may crash or stop it.
//!
//! An input is a method (`Control/ListNodes`), a newline, and the encoded message. The caller is
//! always authorized, because authorization has its own tests. RPCs between managers are excluded.

use std::cell::RefCell;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use cluster_api::Credentials;
use cluster_api::caller::Caller;
use cluster_api::callers::TABLE;
use cluster_manager::{FIRST_RAFT_ID, FirstNode, Manager, ManagerConfig, NewCluster, TlsDial};
use cluster_raft::{KeySet, Raft, RaftConfig, Timing};
use cluster_types::{NetworkPool, NodeDescription, Platform, Reservation};
use http_body_util::Full;
use tempfile::TempDir;
use tokio::runtime::Runtime;
use tonic::body::Body;
use tower::ServiceExt as _;

use crate::Target;

/// Limits streaming calls and calls that wait for other nodes.
const REQUEST_TIMEOUT: Duration = Duration::from_millis(500);
/// A cluster with more tasks is replaced, so that inputs stay fast.
const MAX_TASKS: usize = 500;

pub(crate) fn open() -> Target {
    let runtime = Runtime::new().expect("a runtime");
    let cluster = RefCell::new(runtime.block_on(Cluster::new()));
    Box::new(move |input| {
        runtime.block_on(cluster.borrow().send_request(input));
        if cluster.borrow().manager.raft().view().task_count() > MAX_TASKS {
            cluster.replace(runtime.block_on(Cluster::new()));
        }
    })
}

/// A cluster of one manager.
struct Cluster {
    manager: Manager,
    credentials: Credentials,
    _dir: TempDir,
}

impl Cluster {
    async fn new() -> Self {
        let dir = tempfile::tempdir().expect("a directory");
        let (config, address) = (ManagerConfig::default(), SocketAddr::from((Ipv4Addr::LOCALHOST, 4740)));
        let description = NodeDescription {
            hostname: "m1".into(),
            platform: Platform { os: "linux".into(), arch: "x86_64".into() },
            capacity: Reservation { nano_cpus: 4_000_000_000, memory: 8 << 30 },
            version: "fuzz".into(),
            data_address: Some(Ipv4Addr::LOCALHOST),
            generic: Default::default(),
            registry: None,
            format: cluster_types::FormatVersion::CURRENT,
            standalone: Default::default(),
        };
        let certificate_lifetime = Duration::from_secs(3600);
        let birth = FirstNode {
            name: "fuzz".into(),
            description,
            address,
            certificate_lifetime,
            network: NetworkPool::large(),
            encryption: None,
            ipv6: false,
            overlay_encryption: false,
        };
        let new = NewCluster::generate(birth, config.clock.as_ref()).expect("a cluster");
        let credentials = new.credentials().expect("credentials");
        let (dial, cluster_id) = (Arc::new(TlsDial { credentials: credentials.clone() }), credentials.identity().cluster);
        let raft_config = RaftConfig {
            dir: dir.path().join("raft"),
            raft_id: FIRST_RAFT_ID,
            cluster_id,
            address,
            dial,
            timing: Timing::default(),
            seals: KeySet::default(),
        };
        let raft = Raft::bootstrap(raft_config).await.expect("a group");
        new.initialize(&raft, config.clock.as_ref()).await.expect("founded");
        Self { manager: Manager::start(config, raft, credentials.clone()), credentials, _dir: dir }
    }

    async fn send_request(&self, input: &[u8]) {
        let Some(end) = input.iter().position(|byte| *byte == b'\n') else { return };
        let named = |path: &str| path.rsplit_once("/cluster.v1.").is_some_and(|(_, method)| method.as_bytes() == &input[..end]);
        let known = TABLE.iter().find(|(path, _)| named(path) && !path.contains(".Raft/") && !path.contains(".Local/"));
        let Some((path, callers)) = known else { return };
        let message = &input[end + 1..];
        let length = u32::try_from(message.len()).expect("a small input").to_be_bytes();
        let body = Full::new(Bytes::from([&[0], &length[..], message].concat()));
        let mut request = http::Request::post(format!("http://manager{path}"))
            .header("content-type", "application/grpc")
            .header("te", "trailers")
            .body(Body::new(body))
            .expect("a request");
        request.extensions_mut().insert(Caller { kind: callers[0], node: Some(self.credentials.identity().node), token: None });
        let _ = tokio::time::timeout(REQUEST_TIMEOUT, self.manager.serve().oneshot(request)).await;
        assert_eq!(self.manager.raft().progress().stopped, None, "{path} stopped the manager");
    }
}
