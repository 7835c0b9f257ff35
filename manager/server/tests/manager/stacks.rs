//! Tests of stacks under concurrent deploys and manager failures.

use std::collections::BTreeSet;
use std::sync::Arc;

use cluster_api::pb;
use cluster_manager::{ManagerConfig, TagResolution, TagResolver};
use cluster_types::{ImageRef, Manifest, RegistryCredentials};
use futures::future::join;
use tokio::sync::Semaphore;

use crate::members::{retry_until_leader, three_managers};
use crate::testbed::{TestBed, spec};

fn shop(replicas: u64) -> pb::DeployStackRequest {
    stack(&["web"], replicas)
}

fn stack(names: &[&str], replicas: u64) -> pb::DeployStackRequest {
    let service = |name: &&str| pb::StackService { spec: Some(spec(name, replicas)), ..Default::default() };
    pb::DeployStackRequest { name: "shop".into(), services: names.iter().map(service).collect(), ..Default::default() }
}

/// A plan may assume secrets that are not written yet. They must not hide a concurrent change.
#[tokio::test(flavor = "multi_thread")]
async fn a_deploy_is_rejected_if_the_stack_changed_since_its_plan() {
    let bed = TestBed::new().await;
    let mut control = bed.control.clone();
    let values = (0..50).map(|n| pb::StackValue { kind: pb::ValueKind::Secret.into(), name: format!("key{n}") }).collect();
    let plan = control.deploy_stack(pb::DeployStackRequest { plan_only: true, values, ..shop(2) }).await.unwrap().into_inner();
    assert_eq!(plan.steps.len(), 51);

    control.deploy_stack(shop(3)).await.unwrap();
    let late = control.deploy_stack(pb::DeployStackRequest { seen: plan.index, ..shop(2) }).await.unwrap_err();
    assert!(late.message().contains("stack shop was changed by another request"), "{late}");
    assert_eq!(bed.service("web").await.wanted, 3);
}

/// Two clients repeatedly deploy at the same time, based on the same state. The first round creates
/// the services, and later rounds update them.
#[tokio::test(flavor = "multi_thread")]
async fn exactly_one_of_two_concurrent_deploys_succeeds() {
    let bed = TestBed::new().await;
    let names = ["web", "api", "db"];
    for round in 0..20 {
        let plan = pb::DeployStackRequest { plan_only: true, ..stack(&names, 1) };
        let seen = bed.control.clone().deploy_stack(plan).await.unwrap().into_inner().index;
        let deploy = |replicas| {
            let (mut control, request) = (bed.control.clone(), pb::DeployStackRequest { seen, ..stack(&names, replicas) });
            async move { control.deploy_stack(request).await.map(|_| replicas) }
        };
        let (one, other) = join(deploy(10 + 2 * round), deploy(11 + 2 * round)).await;
        let (winner, loser) = match (one, other) {
            (Ok(winner), Err(loser)) | (Err(loser), Ok(winner)) => (winner, loser),
            both => panic!("{both:?}"),
        };
        assert!(loser.message().contains("stack shop was changed by another request") && loser.message().contains("web"), "{loser}");
        for name in names {
            assert_eq!(bed.service(name).await.wanted, winner, "{name} in round {round}");
        }
    }
}

/// The leader dies during the request. The next leader has either the old stack or the new one, and
/// repeating the request completes it.
#[tokio::test(flavor = "multi_thread")]
async fn a_stack_deploy_is_atomic_when_the_leader_dies() {
    let names: Vec<String> = (0..200).map(|number| format!("s{number}")).collect();
    let names: Vec<&str> = names.iter().map(String::as_str).collect();
    let [first, second, third] = three_managers().await;
    let request = pb::DeployStackRequest { request_id: "typed once".into(), ..stack(&names, 1) };
    let (mut control, asked) = (second.control.clone(), request.clone());
    let deploying = tokio::spawn(async move { control.deploy_stack(asked).await.map(drop) });
    tokio::time::sleep(std::time::Duration::from_millis(30)).await;
    first.kill().await;
    let count = |view: &cluster_state::View| view.services().count();
    // Ignore the result, because the client may have failed as well.
    let _ = deploying.await;
    let found = count(&third.view());
    assert!(found == 0 || found == names.len(), "{found} of {} services", names.len());
    retry_until_leader(async || third.control.clone().deploy_stack(request.clone()).await).await;
    retry_until_leader(async || second.control.clone().deploy_stack(pb::DeployStackRequest { plan_only: true, ..stack(&names, 1) }).await)
        .await;
    let made: BTreeSet<String> = second.view().services().map(|service| service.spec.name.clone()).collect();
    assert_eq!(made.len(), names.len());
    let again = retry_until_leader(async || third.control.clone().deploy_stack(stack(&names, 1)).await).await.into_inner();
    assert_eq!(again.steps, []);
}

/// The client writes secrets and configs first, then all services. If it is killed in between, no
/// running service is affected.
#[tokio::test(flavor = "multi_thread")]
async fn an_interrupted_deploy_is_completed_by_the_next_one() {
    let bed = TestBed::new().await;
    let mut control = bed.control.clone();
    let (kind, request) = (pb::ValueKind::Config.into(), || {
        let mut request = shop(1);
        let container = request.services[0].spec.as_mut().unwrap().task.as_mut().unwrap().container.as_mut().unwrap();
        container.values =
            vec![pb::ValueMount { kind: pb::ValueKind::Config.into(), name: "motd".into(), target: "/motd".into(), ..Default::default() }];
        request
    });
    control.create_value(pb::CreateValueRequest { kind, name: "motd".into(), data: b"one".into(), ..Default::default() }).await.unwrap();
    control.deploy_stack(request()).await.unwrap();
    let write = pb::WriteValueRequest { kind, reference: "motd".into(), data: b"two".into(), only_write: true, ..Default::default() };
    control.write_value(write).await.unwrap();
    let version = || bed.view().service_by_name("web").unwrap().spec.task.container.values[0].number;
    assert_eq!(version(), 1);
    let steps = control.deploy_stack(request()).await.unwrap().into_inner().steps;
    assert_eq!((steps.len(), version()), (1, 2));
}

/// Two services swap their ports in one deploy, and each gets its new port shortly afterward.
#[tokio::test(flavor = "multi_thread")]
async fn services_of_a_stack_swap_their_ports() {
    let bed = TestBed::new().await;
    let deploy = async |ports: [u32; 2]| {
        let mut request = stack(&["web", "api"], 1);
        for (service, published) in request.services.iter_mut().zip(ports) {
            service.spec.as_mut().unwrap().ports = vec![pb::PublishedPort { target: 80, published, ..Default::default() }];
        }
        bed.control.clone().deploy_stack(request).await.unwrap();
        bed.until("both have their ports", async || {
            let given = ["web", "api"]
                .map(|name| bed.view().service_by_name(name).unwrap().endpoint.ports.first().map(|port| u32::from(port.published)));
            given == ports.map(Some)
        })
        .await;
    };
    deploy([8001, 8002]).await;
    deploy([8002, 8001]).await;
}

/// Resolves every image, but blocks on images named `slow` until the test releases it.
struct SlowResolver {
    asked: Semaphore,
    answers: Semaphore,
}

#[tonic::async_trait]
impl TagResolver for SlowResolver {
    async fn resolve(&self, image: &ImageRef) -> TagResolution {
        if image.familiar().contains("slow") {
            self.asked.add_permits(1);
            self.answers.acquire().await.unwrap().forget();
        }
        TagResolution::Digest(format!("sha256:{}", "1".repeat(64)))
    }

    async fn fetch_manifest(&self, _: &ImageRef) -> Result<Manifest, String> {
        Err("not used in this test".to_owned())
    }

    async fn verify_login(&self, _: &str, _: &RegistryCredentials) -> Result<Option<String>, String> {
        Err("not used in this test".to_owned())
    }
}

fn pair(web: &str, db: &str) -> pb::DeployStackRequest {
    let service = |name: &str, image: &str| {
        let mut spec = spec(name, 1);
        image.clone_into(&mut spec.task.as_mut().unwrap().container.as_mut().unwrap().image);
        pb::StackService { spec: Some(spec), ..Default::default() }
    };
    pb::DeployStackRequest { name: "shop".into(), services: vec![service("web", web), service("db", db)], ..Default::default() }
}

/// Each deploy changes a different service. The result must match one of the two requests.
#[tokio::test(flavor = "multi_thread")]
async fn concurrent_deploys_do_not_produce_a_mixed_stack() {
    let tags = Arc::new(SlowResolver { asked: Semaphore::new(0), answers: Semaphore::new(0) });
    let bed = TestBed::with(ManagerConfig { tags: Some(tags.clone()), ..ManagerConfig::default() }).await;
    let deploy = |web: &str, db: &str| {
        let (mut control, request) = (bed.control.clone(), pair(web, db));
        async move { control.deploy_stack(request).await.unwrap() }
    };
    deploy("web:1", "db:1").await;
    let late = tokio::spawn(deploy("web:slow", "db:1"));
    tags.asked.acquire().await.unwrap().forget();
    deploy("web:1", "db:2").await;
    tags.answers.add_permits(1);
    late.await.unwrap();
    let image = async |name| bed.service(name).await.spec.unwrap().task.unwrap().container.unwrap().image;
    let (web, db) = (image("web").await, image("db").await);
    assert!(web.starts_with("web:slow@") && db.starts_with("db:1@"), "got {web} and {db}");
}
