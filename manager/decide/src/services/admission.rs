//! Whether a new container has answered a request as well as the version that it replaces, and how
//! long it may take for that. An open port proves nothing, because many servers open it before they
//! load the application.

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use cluster_state::View;
use cluster_types::evidence::{Answer, ProbeRequest, Quality, Question, Reply};
use cluster_types::route::{AppProtocol, Middleware};
use cluster_types::verdict::ProbePath;
use cluster_types::{NetworkMode, Protocol, Route, Scheme, Service, ServiceSpec, Task, Timestamp, bug};

use super::{blame, witness};
use crate::base::draft::Draft;
use crate::base::evidence::{Inquiry, Observation, Topic};
use crate::storage::writers::{is_built, is_deployed_database, is_engine_data};

/// How long a container may take to start.
pub(crate) const START_TIMEOUT: Duration = Duration::from_secs(120);

/// How long it may take if it says that it is broken, through its health check or an error page.
pub(crate) const ERROR_TIMEOUT: Duration = Duration::from_secs(20);

/// How many errors in a row show that they are steady.
const STEADY_ANSWERS: usize = 5;

/// The shortest and the longest time between two probes. Between them, it is a tenth of the container's age.
const PROBE_INTERVALS: (Duration, Duration) = (Duration::from_millis(50), Duration::from_secs(1));

/// The ports on which web servers and frameworks listen by default.
const HTTP_PORTS: [u16; 5] = [80, 3000, 5000, 8000, 8080];

/// The port that makes a node probe those on which the container listens.
const ANY_PORT: u16 = 0;

/// Whether a container may get traffic.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Admission {
    /// It may, with this answer if it was probed.
    Passed(Option<Answer>),
    /// Its first answer is awaited.
    Pending,
    /// Its last answer was not good enough.
    Refused {
        answer: Answer,
        /// The end of its log.
        output: String,
    },
}

impl Admission {
    pub(crate) fn has_passed(&self) -> bool {
        matches!(self, Self::Passed(_))
    }
}

/// Returns the request with which the containers of a spec are probed.
pub(crate) fn request(spec: &ServiceSpec) -> Option<ProbeRequest> {
    request_for(spec, &spec.release_policy()?.probe)
}

/// Returns the request for a path to the containers of a spec.
pub(crate) fn request_for(spec: &ServiceSpec, path: &ProbePath) -> Option<ProbeRequest> {
    let chosen = match path {
        ProbePath::Off => return None,
        ProbePath::Root => None,
        ProbePath::Path(path) => Some(path.clone()),
    };
    if let Some(route) = spec.routes.iter().min_by_key(|route| (route.is_internal, route.rule.is_some(), route.path.len())) {
        let (host, target) = (route.host.replace('*', "www"), chosen.unwrap_or_else(|| forwarded_root(route)));
        return Some(ProbeRequest { port: route.port, protocol: route.protocol, scheme: route.scheme, host, target });
    }
    let targets = || spec.ports.iter().filter(|port| port.protocol == Protocol::Tcp).map(|port| port.target);
    let has_own_ports = spec.task.network != NetworkMode::Host && spec.task.sidecar_of().is_none();
    let port = targets().find(|port| HTTP_PORTS.contains(port)).or_else(|| targets().next()).or(has_own_ports.then_some(ANY_PORT))?;
    let (host, target) = ("localhost".to_owned(), chosen.unwrap_or_else(|| "/".to_owned()));
    Some(ProbeRequest { port, protocol: AppProtocol::Http, scheme: Scheme::Http, host, target })
}

/// Returns whether a request may be sent to find out if a service speaks HTTP. A server of another protocol may take it
/// for data or for an attack, so on an unusual port only a stack's own program gets it.
pub(crate) fn may_try(view: &View, spec: &ServiceSpec, request: &ProbeRequest) -> bool {
    let is_web_server = !spec.routes.is_empty() || HTTP_PORTS.contains(&request.port) || has_own_path(spec);
    is_web_server || is_built(view, spec) && !spec.task.container.mounts.iter().any(|mount| is_engine_data(spec, mount))
}

fn has_own_path(spec: &ServiceSpec) -> bool {
    spec.release_policy().is_some_and(|policy| matches!(policy.probe, ProbePath::Path(_)))
}

/// Returns the path that a container gets when a client requests that of its route.
fn forwarded_root(route: &Route) -> String {
    let mut path = route.path.clone();
    for step in &route.chain.0 {
        match step {
            Middleware::Strip(prefixes) => {
                let rest = prefixes.iter().find_map(|prefix| path.strip_prefix(prefix.as_str())).unwrap_or(&path);
                path = format!("/{}", rest.trim_start_matches('/'));
            }
            Middleware::Prefix(prefix) => path = format!("{}{path}", prefix.trim_end_matches('/')),
            _ => {}
        }
    }
    path
}

/// Asks the node of a running task how it answers a request.
pub(crate) fn probe(draft: &mut Draft<'_>, service: &Service, topic: Topic, task: &Task, request: &ProbeRequest) {
    let Some((node, address)) = task.node.zip(address_of(draft, task)) else { return };
    let question = Question::Probe { task: task.id, address: SocketAddr::from((address, request.port)), request: request.clone() };
    draft.inquiries.push(Inquiry { topic: (service.id, topic), node, question });
}

/// Returns the address at which a task's host reaches it.
pub(crate) fn address_of(draft: &Draft<'_>, task: &Task) -> Option<Ipv4Addr> {
    let spec = draft.spec_of(task)?;
    if spec.task.network == NetworkMode::Host {
        return Some(Ipv4Addr::LOCALHOST);
    }
    let first = spec.task.network_ids().next()?;
    task.addresses.iter().find(|address| address.network == first).map(|address| address.address)
}

/// Returns the replies about a topic, or `None` if nobody asks the nodes, as in a prediction.
pub(crate) fn replies(draft: &Draft<'_>, service: &Service, topic: Topic) -> Option<Arc<Vec<Observation>>> {
    Some(draft.measurements.evidence.as_ref()?.replies(service.id, topic))
}

/// Returns the output that came with a task's last answer to a probe.
pub(crate) fn last_output(draft: &Draft<'_>, service: &Service, task: &Task) -> String {
    let replies = replies(draft, service, Topic::Admission(task.id)).unwrap_or_default();
    replies.last().map(|last| last.output().to_owned()).unwrap_or_default()
}

/// Returns the worst answer that is as good as that of the version before.
pub(crate) fn required(service: &Service) -> Quality {
    let baseline = service.judgment.as_ref().and_then(|judgment| judgment.baseline).map(Answer::quality);
    // A service without routes may not speak HTTP.
    let is_routed = !service.spec.routes.is_empty();
    match baseline {
        Some(quality) if quality > Quality::Mute || is_routed && quality > Quality::Absent => quality,
        _ if has_own_path(&service.spec) => Quality::Good,
        _ if !is_routed => Quality::Absent,
        _ => Quality::ServerError,
    }
}

/// Returns whether a running task of a service or of its comparison has answered well enough since a time. It is
/// probed until it has.
pub(crate) fn of(draft: &mut Draft<'_>, service: &Service, task: &Task, request: Option<&ProbeRequest>, since: Timestamp) -> Admission {
    let (topic, required) = (Topic::Admission(task.id), required(service));
    let request = request.filter(|_| required > Quality::Absent && address_of(draft, task).is_some());
    let Some((request, replies)) = request.zip(replies(draft, service, topic)) else { return Admission::Passed(None) };
    let Some(last) = replies.last().filter(|last| last.asked >= since.or_long_ago(draft.now)) else {
        probe(draft, service, topic, task, request);
        return Admission::Pending;
    };
    let refused = last.answer().filter(|answer| answer.quality() < required && !bug!(AnswerIgnored));
    if refused.is_none() && last.reply != Reply::Excused {
        return Admission::Passed(last.answer());
    }
    let age = draft.now.since(task.life.ran.unwrap_or(draft.now));
    match last.received.plus((age / 10).clamp(PROBE_INTERVALS.0, PROBE_INTERVALS.1)) {
        next if next > draft.now => draft.wake(next, service.id),
        _ => probe(draft, service, topic, task, request),
    }
    match refused {
        Some(answer) if task.service == service.id && is_shared_error(draft, service, last) => Admission::Passed(Some(answer)),
        Some(answer) => Admission::Refused { answer, output: last.output().to_owned() },
        None => Admission::Pending,
    }
}

/// Returns whether the version that is being replaced has given a server error at about the same time as the new one, for
/// no reason that the cluster can see. Neither a fix nor an outage of an external service must then keep the release from
/// its probation.
fn is_shared_error(draft: &Draft<'_>, service: &Service, reply: &Observation) -> bool {
    let Some(judgment) = service.judgment.as_ref().filter(|judgment| !judgment.verdict.serves()) else { return false };
    let began = judgment.began.or_long_ago(draft.now);
    let is_error = |reply: &Observation| reply.answer().is_some_and(|answer| answer.quality() == Quality::ServerError);
    let earlier = replies(draft, service, Topic::Baseline).unwrap_or_default();
    // The earlier version is asked only now and then, so its last answer before the reply still stands.
    let first = earlier.iter().rposition(|it| it.asked <= reply.asked).unwrap_or(0);
    let has_failed_too = earlier.iter().skip(first).any(|it| it.asked >= began && is_error(it));
    is_error(reply) && has_failed_too && blame::latest_outage(draft, service).is_none_or(|it| it.ended <= began)
}

/// Returns whether a task has answered with errors for so long that the earlier version has been asked meanwhile.
fn has_steady_errors(draft: &Draft<'_>, service: &Service, task: &Task) -> bool {
    let replies = replies(draft, service, Topic::Admission(task.id)).unwrap_or_default();
    let is_error = |answer: Answer| answer.quality() < required(service) && !answer.may_be_starting();
    replies.iter().rev().take_while(|reply| reply.answer().is_some_and(is_error)).count() >= STEADY_ANSWERS
}

/// Returns the last answer of a task to the probes that admit it.
pub(crate) fn last_answer(draft: &Draft<'_>, service: &Service, task: &Task) -> Option<Answer> {
    replies(draft, service, Topic::Admission(task.id))?.last()?.answer()
}

/// Returns whether that answer was not good enough.
pub(crate) fn is_refused(draft: &Draft<'_>, service: &Service, task: &Task) -> bool {
    last_answer(draft, service, task).is_some_and(|answer| answer.quality() < required(service))
}

/// Returns how long a running task may take to become ready.
pub(crate) fn time_limit(draft: &Draft<'_>, service: &Service, task: &Task) -> Duration {
    let limit = match task.status.is_unhealthy() {
        // A database may have to recover its data, and starting its earlier version is the greater risk.
        true if is_deployed_database(draft.view, &service.spec) => return START_TIMEOUT,
        true => ERROR_TIMEOUT,
        false if task.status.is_serving() && has_steady_errors(draft, service, task) => ERROR_TIMEOUT,
        false => Duration::MAX,
    };
    limit.min(start_timeout(service))
}

/// Returns why a running task has failed to become ready in time, with the output that shows it. `admission` is the
/// result of its probes, if it has any.
pub(crate) fn overdue(draft: &mut Draft<'_>, service: &Service, task: &Task, admission: Option<&Admission>) -> Option<(String, String)> {
    let check_output = || task.status.health.as_ref().map(|health| health.output.clone()).unwrap_or_default();
    let (condition, output) = match admission {
        _ if task.status.is_unhealthy() => ("unhealthy".to_owned(), check_output()),
        _ if !task.status.is_serving() => ("not ready".to_owned(), check_output()),
        Some(Admission::Refused { answer, output }) => (describe_refusal(service, *answer), output.clone()),
        Some(Admission::Passed(_) | Admission::Pending) | None => return None,
    };
    let limit = time_limit(draft, service, task);
    (is_past(draft, service, task, limit) && counts_as_failure(draft, service, task)).then_some((condition, output))
}

/// Like [`overdue`], for a task that does not listen on a port.
pub(crate) fn overdue_port(draft: &mut Draft<'_>, service: &Service, task: &Task, port: u16) -> Option<(String, String)> {
    let limit = start_timeout(service);
    let condition = format!("not listening on its port {port} after {} s", limit.as_secs());
    (is_past(draft, service, task, limit) && counts_as_failure(draft, service, task)).then_some((condition, String::new()))
}

/// Returns whether a task whose time is up has failed its version. If an outage may be the cause, it is stopped instead, so
/// that a new one is tried.
pub(crate) fn counts_as_failure(draft: &mut Draft<'_>, service: &Service, task: &Task) -> bool {
    let is_doubtful =
        blame::outage_during(draft, service, task).is_some() || task.service == service.id && witness::is_needed(draft, service);
    if is_doubtful {
        draft.stop(task);
    }
    !is_doubtful
}

/// Returns whether a task has run for a time while its dependencies were up and its node was connected.
pub(crate) fn is_past(draft: &mut Draft<'_>, service: &Service, task: &Task, timeout: Duration) -> bool {
    let Some(ran) = task.life.ran.map(|ran| ran.or_long_ago(draft.now)) else { return false };
    let since = blame::latest_outage(draft, service).map_or(ran, |outage| outage.restarted.unwrap_or(draft.now).max(ran));
    let deadline = since.plus(timeout);
    if deadline > draft.now {
        draft.wake(deadline, service.id);
        return false;
    }
    let is_connected = task.node.and_then(|node| draft.node(node)).is_some_and(|node| node.status.state == cluster_types::NodeState::Ready);
    let is_fit = task.node.is_some_and(|node| !draft.is_unfit(node));
    draft.wake(draft.now.plus(PROBE_INTERVALS.1), service.id);
    is_connected && is_fit
}

/// A user who has set a progress deadline has said how long a start may take.
pub(crate) fn start_timeout(service: &Service) -> Duration {
    let deadline = service.spec.update.progress_deadline;
    if deadline == cluster_types::UpdateConfig::default().progress_deadline { START_TIMEOUT } else { deadline }
}

/// Returns what to add to the description of a refused answer to the probe.
pub(crate) fn hint(service: &Service, answer: Answer) -> &'static str {
    let may_be_intended = answer.quality() == Quality::ClientError && !has_own_path(&service.spec);
    if may_be_intended { " (if that is intended, name another path in x-probe)" } else { "" }
}

fn describe_refusal(service: &Service, answer: Answer) -> String {
    let request = request(&service.spec);
    let path = request.as_ref().map_or("/", ProbeRequest::path);
    let hint = hint(service, answer);
    match service.judgment.as_ref().and_then(|judgment| judgment.baseline).filter(|baseline| baseline.quality() > Quality::Absent) {
        Some(baseline) => format!("answering GET {path} with {answer}, where the previous version gave {baseline}{hint}"),
        None => format!("answering GET {path} with {answer}"),
    }
}
