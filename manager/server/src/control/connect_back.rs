//! Sends connect-back requests to nodes, for callers that need to reach a container or a daemon.
//! The manager that received the call delegates this to the leader, because only the leader has
//! sessions with the nodes. The leader resolves the target, and the target node then connects to
//! the relay of the manager that received the call.

use std::sync::Arc;
use std::time::Duration;

use cluster_api::pb::control_client::ControlClient;
use cluster_api::pb::control_server::ControlServer;
use cluster_api::pb::manager_message::Item;
use cluster_api::pb::relay_request::What;
use cluster_api::{ApiError, ApiErrorKind, Caller, pb};
use cluster_decide::planning::influence::Target;
use cluster_decide::services::autoscale::{self, START_TIMEOUT};
use cluster_state::View;
use cluster_types::{Availability, Node, NodeState, Service, Task, TaskState};
use tokio::time::Instant;
use tonic::{Request, Status};

use super::caller::Requester;
use super::reference::{self, ServiceOrTask};
use super::{ControlService, required, volume};
use crate::core::Core;
use crate::forward::Forward;
use crate::relay::{self, NodeConnection};
use crate::sessions::SessionHandle;

/// How long to wait for a node that is presumed up to connect to a new leader. The manager that
/// received the call waits slightly longer.
const RECONNECT_TIMEOUT: Duration = Duration::from_secs(1);
/// How often a waiting caller checks whether a sleeping service has started.
const WAKE_POLL_INTERVAL: Duration = Duration::from_millis(20);
/// The number of checks after which the leader is asked again to start the service.
const POLLS_PER_WAKE: u32 = 50;

/// Asks the leader to send a connect-back request. The node then connects to this manager and
/// presents `id`. If the first attempt has started a sleeping service, a later one reaches it.
pub(super) async fn request_via_leader(
    control: &ControlService,
    caller: Caller,
    id: &str,
    relay_request: pb::RelayRequest,
) -> Result<pb::Reached, Status> {
    let (raft, deadline) = (&control.core.raft, Instant::now() + START_TIMEOUT);
    let may_start = || Instant::now() < deadline && on_demand_service(&raft.view(), &relay_request).is_some();
    // A follower may still see the task that was stopped, so the leader can refuse more than once.
    loop {
        match ask_leader(control, caller, id, relay_request.clone()).await {
            Err(status) if ApiError::from(&status).kind == ApiErrorKind::Precondition && may_start() => {}
            result => return result,
        }
        // The leader is also asked at intervals, because a change of leader can lose the start.
        for _ in 0..POLLS_PER_WAKE {
            tokio::time::sleep(WAKE_POLL_INTERVAL).await;
            if running_task(&raft.view(), &relay_request.reference).is_ok() {
                break;
            }
        }
    }
}

/// Returns the service whose container a request needs, if that service stops while it is idle.
fn on_demand_service<'v>(view: &'v View, relay_request: &pb::RelayRequest) -> Option<&'v Service> {
    let Some(What::Exec(_) | What::Attach(_) | What::CopyIn(_) | What::CopyOut(_) | What::Connect(_)) = relay_request.what else {
        return None;
    };
    let Ok(ServiceOrTask::Service(service)) = reference::service_or_task(view, &relay_request.reference) else { return None };
    service.spec.starts_on_request().then_some(service)
}

async fn ask_leader(control: &ControlService, caller: Caller, id: &str, relay_request: pb::RelayRequest) -> Result<pb::Reached, Status> {
    let core = &control.core;
    let view = core.raft.view();
    let own = view
        .node(core.node)
        .and_then(|node| node.manager.as_ref())
        .ok_or_else(|| Status::unavailable("this manager is not a raft member yet"))?;
    let request = pb::SummonRequest { request_id: id.to_owned(), manager: own.address.to_string(), request: Some(relay_request) };
    let mut request = Request::new(request);
    request.extensions_mut().insert(caller);
    let answer = ControlClient::new(Forward::new(core, ControlServer::new(control.clone()))).summon(request).await?.into_inner();
    answer.reached.ok_or_else(|| Status::internal("the leader's response does not identify a node"))
}

/// Runs on the leader: resolves the caller's target and asks its node to connect back.
pub(super) async fn request_connect_back(
    core: &Arc<Core>,
    by: &Requester,
    request: pb::SummonRequest,
) -> Result<pb::SummonResponse, ApiError> {
    let mut relay_request = required("request", request.request)?;
    let volume = volume::resolve_relay_target(core, by, &mut relay_request).await?;
    let view = core.read_current().await?;
    if let Some(service) = on_demand_service(&view, &relay_request)
        && let Some(wake) = autoscale::wake(&view, &service.spec.name)
    {
        by.authorize(&view, [Target::Service(&service.spec)])?;
        core.reports.push_change(wake);
    }
    limit_to_stacks(&view, by, &mut relay_request)?;
    let (node, reached) = match relay_request.what {
        Some(What::Upgrade(_) | What::Talk(_)) => {
            by.authorize_daemon_access()?;
            daemon_target(&view, &relay_request.reference)?
        }
        Some(What::Build(_)) => build_target(&view, &relay_request.reference)?,
        Some(What::ShowDisk(_)) => daemon_target(&view, &relay_request.reference)?,
        Some(What::ExportVolume(_) | What::ImportVolume(_)) => {
            let (node, reached) = daemon_target(&view, &relay_request.reference)?;
            (node, pb::Reached { task_name: volume, ..reached })
        }
        _ => container_target(&view, by, &relay_request.reference)?,
    };
    if matches!(relay_request.what, Some(What::RemoveVolume(_) | What::RemoveGeneration(_))) {
        return Err(ApiError::precondition("a volume cannot be removed through a relay request").hint("use `cluster volume rm NAME`"));
    }
    if matches!(relay_request.what, Some(What::BackupProcess(_) | What::RenameVolume(_) | What::WakeStandbys(_))) {
        return Err(
            ApiError::denied("only the leader may send this relay request").hint("use `cluster volume backup` or `cluster volume restore`")
        );
    }
    let connect_request =
        pb::ConnectBack { id: request.request_id, manager: request.manager, task: reached.task.clone(), request: Some(relay_request) };
    let sent = wait_for_session(core, node).await.is_some_and(|session| session.send(Item::ConnectBack(connect_request)));
    if sent {
        return Ok(pb::SummonResponse { reached: Some(reached) });
    }
    if reached.task.is_empty() {
        let what = format!("node {} is not connected", reached.node_hostname);
        return Err(ApiError::unavailable(what).hint("try again in a moment, or check the node with `cluster node ls`"));
    }
    let what = format!("{} runs on {}, which is not connected", reached.task_name, reached.node_hostname);
    Err(ApiError::unavailable(what).hint("try again in a moment, or choose another task from `cluster service ps`"))
}

/// Keeps a limited token from what other stacks have on a node: their images, their build cache and their disk usage.
fn limit_to_stacks(view: &View, by: &Requester, relay_request: &mut pb::RelayRequest) -> Result<(), ApiError> {
    let own = crate::scope::of(view);
    match &mut relay_request.what {
        Some(What::Build(build)) if own.is_limited() => {
            let limits = crate::scope::limits().as_deref().map(Into::into);
            *build = pb::Build { cache: by.name(), hidden_repositories: own.hidden_repositories(), limits };
        }
        Some(What::ShowDisk(_) | What::Commit(_)) if own.is_limited() => {
            return Err(crate::scope::denied("this request concerns a whole node"));
        }
        _ => {}
    }
    Ok(())
}

/// Sends a relay request from the leader itself to a node, and waits for it to complete.
pub(super) async fn run(control: &ControlService, node: &Node, what: What) -> Result<(), ApiError> {
    relay::wait_for_completion(connect(control, node, what).await?).await
}

/// Asks a node to connect back for a relay request from the leader itself, and returns the
/// connection.
pub(super) async fn connect(control: &ControlService, node: &Node, what: What) -> Result<NodeConnection, ApiError> {
    let core = &control.core;
    let view = core.raft.view();
    let own =
        view.node(core.node).and_then(|node| node.manager.as_ref()).map(|raft_member| raft_member.address.to_string()).unwrap_or_default();
    let relay_request = Some(pb::RelayRequest { reference: node.id.to_string(), what: Some(what) });
    let request_connection = async |id: &str| {
        let connect_request = pb::ConnectBack { id: id.to_owned(), manager: own, task: String::new(), request: relay_request };
        let sent = wait_for_session(core, node).await.is_some_and(|session| session.send(Item::ConnectBack(connect_request)));
        if sent { Ok(()) } else { Err(ApiError::unavailable("it is not connected")) }
    };
    relay::connect_node(&control.relay, node.id, request_connection).await
}

/// Resolves a reference to a node's daemon.
fn daemon_target<'v>(view: &'v View, text: &str) -> Result<(&'v Node, pb::Reached), ApiError> {
    let node = reference::node(view, text)?;
    let hostname = node.description.hostname.clone();
    Ok((node, pb::Reached { node: node.id.to_string(), node_hostname: hostname, ..Default::default() }))
}

/// Resolves a reference to the node of a build without host access. Like a task, such a build may
/// not start on a node that an operator has paused or drained.
fn build_target<'v>(view: &'v View, text: &str) -> Result<(&'v Node, pb::Reached), ApiError> {
    let (node, reached) = daemon_target(view, text)?;
    let host = &reached.node_hostname;
    if node.spec.availability != Availability::Active {
        let what = format!("a deploy token cannot build on {host}, because its availability is {}", node.spec.availability.as_str());
        return Err(ApiError::precondition(what).hint("build on an active node: cluster node ls"));
    }
    Ok((node, reached))
}

/// Resolves a reference to the container of a running task, and its node.
fn container_target<'v>(view: &'v View, by: &Requester, text: &str) -> Result<(&'v Node, pb::Reached), ApiError> {
    let task = running_task(view, text)?;
    by.authorize(view, view.spec_of(task).map(|spec| Target::Service(spec)))?;
    let service = view.service(task.service).map(|service| service.spec.name.clone()).unwrap_or_default();
    let name = task.name(&service);
    let node =
        task.node.and_then(|node| view.node(node)).ok_or_else(|| ApiError::precondition(format!("{name} is not assigned to a node")))?;
    let hostname = node.description.hostname.clone();
    let container = view.spec_of(task).map(|spec| &spec.task.container);
    let reached = pb::Reached {
        task: task.id.to_string(),
        task_name: name,
        node: node.id.to_string(),
        node_hostname: hostname,
        tty: container.is_some_and(|container| container.tty),
        interactive: container.is_some_and(|container| container.interactive),
    };
    Ok((node, reached))
}

/// Returns a node's session. Waits briefly, because the node may be reconnecting after a leader
/// change.
async fn wait_for_session(core: &Core, node: &Node) -> Option<Arc<SessionHandle>> {
    let comes = matches!(node.status.state, NodeState::Unknown | NodeState::Ready);
    let until = Instant::now() + if comes { RECONNECT_TIMEOUT } else { Duration::ZERO };
    loop {
        match core.sessions.get(node.id) {
            None if Instant::now() < until => tokio::time::sleep(RECONNECT_TIMEOUT / 20).await,
            session => return session,
        }
    }
}

/// Returns the named task if it is running. For a service, returns one of its running tasks,
/// preferably a serving one.
fn running_task<'v>(view: &'v View, text: &str) -> Result<&'v Task, ApiError> {
    let runs = |task: &&Arc<Task>| task.status.state == TaskState::Running;
    let found = match reference::service_or_task(view, text)? {
        ServiceOrTask::Task(task) => Some(task).filter(runs),
        ServiceOrTask::Service(service) => {
            let tasks = view.tasks_of_service(service.id).filter(runs).filter(|task| task.should_run());
            tasks.min_by_key(|task| (!task.status.is_serving(), task.slot, task.id))
        }
    };
    let service = text.split('.').next().unwrap_or(text);
    let missing =
        || ApiError::precondition(format!("{text} has no running container")).hint(format!("see why: cluster service ps {service}"));
    found.map(|task| &**task).ok_or_else(missing)
}
