//! The requests: pages put together, references found, deadlines kept, suggestions for names that do not exist.
//!
//! An answer that no leader stands for may be old. Whoever only shows it is told so first; to all others it is no answer.

use std::future::Future;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use cluster_api::pb::control_client::ControlClient;
use cluster_api::pb::errand::What;
use cluster_api::pb::images_client::ImagesClient;
use cluster_api::pb::local_client::LocalClient;
use cluster_api::pb::lock_client::LockClient;
use cluster_api::place::OLD;
use cluster_api::status::code;
use cluster_api::{ApiError, FieldError, pb};
use cluster_types::{IdStream, RequestId, TaskId, TaskState};
use tokio::io::duplex;
use tonic::{Response, Status};

use crate::call::{CHUNK, Call};
use crate::connect::{Connection, Host, Target, connect, over};
use crate::failure::{Exit, Failure};
use crate::model::{ServiceView, TaskView};
use crate::noun::Noun;
use crate::suggest;

/// No answer may take longer; what waits for the cluster has its own deadline.
const ANSWER: Duration = Duration::from_secs(20);
/// Before a stream that broke is opened again.
const PAUSE: Duration = Duration::from_millis(300);

/// An open way to a cluster.
#[derive(Debug, Clone)]
pub struct Client {
    connection: Connection,
    host: Host,
    name: Option<String>,
    /// Is told what whoever reads the answers should know first.
    warn: fn(&str),
    /// Whether what is answered is only shown, so that it may be old.
    shows: bool,
    /// Whether something old was shown.
    old: Arc<AtomicBool>,
}

impl Client {
    /// Connects.
    pub async fn open(target: &Target, warn: fn(&str)) -> Result<Self, Failure> {
        let (host, name) = (target.host.clone(), target.name.clone());
        Ok(Self { connection: connect(target).await?, host, name, warn, shows: false, old: Arc::default() })
    }

    /// What users should see before something is lost there; nothing for the daemon of this host.
    pub fn place(&self) -> Option<String> {
        match &self.name {
            Some(name) => Some(format!("{name} ({})", self.host)),
            None => Some(self.host.to_string()).filter(|_| self.host != Host::default()),
        }
    }

    /// The same for a command that shows what is, and changes nothing.
    pub fn showing(&self) -> Self {
        Self { shows: true, ..self.clone() }
    }

    /// The same for what is shown beside the answer itself: that it may be old is said, and the command has done what it should.
    pub fn beside(&self) -> Self {
        Self { old: Arc::default(), ..self.showing() }
    }

    /// The exit code of a command that did what it should.
    pub fn exit(&self) -> Exit {
        if self.old.load(Ordering::Relaxed) { Exit::Unavailable } else { Exit::Done }
    }

    /// The answer to a request that changes nothing.
    pub async fn read<T>(&self, call: impl Future<Output = Result<Response<T>, Status>>) -> Result<T, Failure> {
        let response = in_time(call).await?;
        if response.metadata().contains_key(OLD) {
            self.take_old()?;
        }
        Ok(response.into_inner())
    }

    /// Opens a stream again that broke. Who follows waits until somebody answers, and is told so; who only reads is told why he has not all.
    pub async fn again<T, F: Future<Output = Result<T, Failure>>>(&self, follows: bool, open: impl Fn() -> F) -> Result<T, Failure> {
        let mut told = false;
        loop {
            tokio::time::sleep(PAUSE).await;
            match open().await {
                Err(failure) if failure.exit == Exit::Unavailable && follows => {
                    if !std::mem::replace(&mut told, true) {
                        (self.warn)(&format!("! {}; trying again", failure.what));
                    }
                }
                opened => return opened,
            }
        }
    }

    fn take_old(&self) -> Result<(), Failure> {
        if !self.shows {
            return Err(Failure::from(ApiError::no_leader("the managers have no leader just now")));
        }
        if !self.old.swap(true, Ordering::Relaxed) {
            (self.warn)("warning: the managers have no leader. This is what one of them knew last: hosts and tasks may be gone since");
        }
        Ok(())
    }

    /// The cluster.
    pub fn control(&self) -> ControlClient<Connection> {
        ControlClient::new(self.connection.clone())
    }

    /// The images that the cluster keeps.
    pub fn images(&self) -> ImagesClient<Connection> {
        ImagesClient::new(self.connection.clone())
    }

    /// The daemon of this host.
    pub fn local(&self) -> Result<LocalClient<Connection>, Failure> {
        self.of_host().map(LocalClient::new)
    }

    /// The daemon of a node, by way of the managers: for operators.
    ///
    /// # Errors
    /// When there is no such node, or it cannot be reached.
    pub async fn daemon_of(&self, node: &str) -> Result<LocalClient<Connection>, Failure> {
        let call = Call::open(self, node, What::Talk(pb::Talk {})).await?;
        let (ours, theirs) = duplex(CHUNK);
        tokio::spawn(call.join(theirs));
        Ok(LocalClient::new(over(ours).await?))
    }

    /// The same while it is locked.
    pub fn lock(&self) -> Result<LockClient<Connection>, Failure> {
        self.of_host().map(LockClient::new)
    }

    fn of_host(&self) -> Result<Connection, Failure> {
        match &self.host {
            Host::Socket(_) | Host::Ssh(_) => Ok(self.connection.clone()),
            Host::Manager(address) => {
                Err(Failure::usage(format!("this command is for the daemon of a host, not for the manager at {address}"))
                    .fix("for this host's: --context default     for another's, through ssh: -H ssh://USER@HOST"))
            }
        }
    }

    /// A failure, and on the host of a worker where the command can be given.
    pub async fn elsewhere(&self, failure: Failure) -> Failure {
        let Some(mut local) = self.local().ok().filter(|_| failure.code.as_deref() == Some(code::NO_CLUSTER)) else { return failure };
        match answer(local.status(pb::StatusRequest {})).await {
            Ok(host) if !host.node_id.is_empty() => {
                let managers = host.manager_addresses.join(", ");
                let what = "this host is a worker: the managers answer for the cluster";
                Failure {
                    what: what.to_owned(),
                    fixes: vec![
                        format!("give the command on the host of a manager: {managers}"),
                        "or here with an access token from there: cluster context create --help".to_owned(),
                    ],
                    ..failure
                }
            }
            _ => failure,
        }
    }

    /// All of a kind.
    pub async fn all<N: Noun>(&self) -> Result<Vec<N>, Failure> {
        self.list("").await
    }

    /// The only one that a reference means.
    pub async fn one<N: Noun>(&self, reference: &str) -> Result<N, Failure> {
        match self.list(reference).await.and_then(|found| only(N::NOUN, reference, found)) {
            Err(failure) => Err(self.suggest::<N>(reference, failure).await),
            found => found,
        }
    }

    async fn list<N: Noun>(&self, reference: &str) -> Result<Vec<N>, Failure> {
        pages(|page_token| N::page(self, reference.to_owned(), page_token)).await
    }

    /// Adds the names that were perhaps meant to a failure that says that there is no such one.
    pub async fn suggest<N: Noun>(&self, reference: &str, failure: Failure) -> Failure {
        if failure.exit != Exit::NotFound {
            return failure;
        }
        let names = self.all().await.unwrap_or_default().iter().map(|one: &N| one.name().to_owned()).collect();
        suggest::name(failure, reference, names, N::FIX)
    }

    /// The tasks that a request asks for, all pages.
    pub async fn tasks(&self, request: pb::ListTasksRequest) -> Result<Vec<TaskView>, Failure> {
        pages(|page_token| {
            let request = pb::ListTasksRequest { page_token, ..request.clone() };
            async move {
                let page = self.read(self.control().list_tasks(request)).await?;
                Ok((page.tasks, page.next_page_token))
            }
        })
        .await
    }

    /// All tasks of a service.
    pub async fn tasks_of(&self, service: &ServiceView) -> Result<Vec<TaskView>, Failure> {
        self.tasks(pb::ListTasksRequest { service: service.service.id.to_string(), ..Default::default() }).await
    }

    /// The tasks of a service that ended already: no failures of what comes next.
    pub async fn ended(&self, service: &ServiceView) -> Result<std::collections::BTreeSet<TaskId>, Failure> {
        let ended = |view: &TaskView| view.task.status.state > TaskState::Running;
        Ok(self.tasks_of(service).await?.iter().filter(|view| ended(view)).map(|view| view.task.id).collect())
    }

    /// The id of this host's node, for marks in lists; nothing when it cannot be known.
    pub async fn own_node(&self) -> String {
        let Ok(mut local) = self.local() else { return String::new() };
        answer(local.status(pb::StatusRequest {})).await.map(|status| status.node_id).unwrap_or_default()
    }
}

/// All pages of a list: `page` asks for the one that a token names, and says which comes next.
async fn pages<M, V, F>(page: impl Fn(String) -> F) -> Result<Vec<V>, Failure>
where
    V: TryFrom<M, Error = FieldError>,
    F: Future<Output = Result<(Vec<M>, String), Failure>>,
{
    let mut all = Vec::new();
    let mut token = String::new();
    loop {
        let (items, next) = page(token).await?;
        for item in items {
            all.push(V::try_from(item)?);
        }
        if next.is_empty() {
            return Ok(all);
        }
        token = next;
    }
}

/// The service of an answer.
pub fn answered(service: Option<pb::Service>) -> Result<ServiceView, Failure> {
    Ok(service.ok_or_else(|| FieldError::new("service", "is missing"))?.try_into()?)
}

/// The only one of what was found.
fn only<T>(noun: &str, reference: &str, mut found: Vec<T>) -> Result<T, Failure> {
    match (found.len(), found.pop()) {
        (1, Some(found)) => Ok(found),
        (0, _) | (_, None) => Err(ApiError::not_found(noun, reference).into()),
        (count, Some(_)) => Err(ApiError::ambiguous(noun, reference, count).into()),
    }
}

/// The answer to a request that changes something, or that is for the daemon of this host.
pub async fn answer<T>(call: impl Future<Output = Result<Response<T>, Status>>) -> Result<T, Failure> {
    in_time(call).await.map(Response::into_inner)
}

/// The answer to a request that is work for a disk, such as to delete images. It takes as long as that does.
pub async fn outcome<T>(call: impl Future<Output = Result<Response<T>, Status>>) -> Result<T, Failure> {
    Ok(call.await?.into_inner())
}

/// What comes within the time that an answer may take.
async fn in_time<T>(call: impl Future<Output = Result<Response<T>, Status>>) -> Result<Response<T>, Failure> {
    match tokio::time::timeout(ANSWER, call).await {
        Ok(Ok(response)) => Ok(response),
        Ok(Err(status)) => Err(status.into()),
        Err(_) => Err(Failure::new("E0504", format!("no answer within {} s", ANSWER.as_secs()))
            .exit(Exit::Timeout)
            .fix("see how it is: cluster status")),
    }
}

/// A new idempotency key.
pub fn request_id() -> String {
    let id: RequestId = IdStream::new(rand::random(), rand::random()).next_id();
    id.to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_is_found_none_and_several_are_errors() {
        assert_eq!(only("node", "n1", vec![7]), Ok(7));
        assert_eq!(only::<u8>("node", "n1", vec![]).unwrap_err().exit, Exit::NotFound);
        assert_eq!(only("node", "n", vec![1, 2]).unwrap_err().what, "`n` means 2 nodes: give more characters of the id");
        assert_ne!(request_id(), request_id());
    }
}
