//! One BuildKit build. The `Control/Solve` RPC specifies the outputs and lasts for the whole build.
//! The build definition arrives in a separate `LLBBridge/Solve` RPC. That definition is executed by
//! the `Control/Solve` handler, so canceling `Control/Solve` cancels the build. A client may also
//! end a build without ever sending a definition.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use cluster_api::pb;
use futures::FutureExt as _;
use futures::stream::BoxStream;
use tokio::sync::{Notify, mpsc, oneshot};
use tokio::time::timeout;

use super::messages::{
    Empty, GatewaySolveRequest, GatewaySolveResponse, Return, SolveRequest, SolveResponse, SolveResult, StatusResponse, StringMap, Text,
};
use super::request::BuildOptions;
use super::session::Sessions;
use super::source::ContextSource;
use super::{policy, status};
use crate::engine::Engine;
use crate::image::build::{self, BuildDependencies, Event, Progress};
use crate::wire::ApiError;

/// How long a finished build waits for the client's `Control/Status` RPC. If that RPC arrived after
/// the job was dropped, it would not find the build and would hang.
const STATUS_WAIT_TIMEOUT: Duration = Duration::from_secs(2);

/// The state that the RPCs of one build share.
pub(super) struct Job {
    ask: mpsc::Sender<JobCommand>,
    /// Taken by the RPC that runs the build.
    work: Mutex<Option<(mpsc::Receiver<JobCommand>, Progress)>>,
    /// Taken by the RPC that reads the progress.
    events: Mutex<Option<mpsc::Receiver<Event>>>,
    is_watched: Notify,
}

enum JobCommand {
    Solve(GatewaySolveRequest, oneshot::Sender<Result<GatewaySolveResponse, ApiError>>),
    Return(Return),
}

impl Job {
    pub(super) fn new() -> Self {
        let ((ask, asked), (progress, events)) = (mpsc::channel(1), Progress::new());
        Self { ask, work: Mutex::new(Some((asked, progress))), events: Mutex::new(Some(events)), is_watched: Notify::new() }
    }

    pub(super) async fn run(&self, engine: &Engine, solve: SolveRequest) -> Result<SolveResponse, ApiError> {
        let (asked, progress) = take_once(&self.work)?;
        let image = serve(engine, &solve, asked, progress).await;
        let _ = timeout(STATUS_WAIT_TIMEOUT, self.is_watched.notified()).await;
        Ok(SolveResponse { exported: image?.map(exporter_response).unwrap_or_default() })
    }

    pub(super) fn status(self: Arc<Self>) -> Result<BoxStream<'static, StatusResponse>, ApiError> {
        let events = take_once(&self.events)?;
        self.is_watched.notify_one();
        Ok(status::reports(events, self))
    }

    pub(super) async fn solve(&self, make: GatewaySolveRequest) -> Result<GatewaySolveResponse, ApiError> {
        let (answer, answered) = oneshot::channel();
        self.ask.send(JobCommand::Solve(make, answer)).await.map_err(|_| ended_error())?;
        answered.await.map_err(|_| ended_error())?
    }

    pub(super) async fn finish(&self, end: Return) -> Result<Empty, ApiError> {
        self.ask.send(JobCommand::Return(end)).await.map_err(|_| ended_error())?;
        // This may be the first RPC of the build to arrive, so keep the job alive until the other
        // RPCs have arrived.
        self.ask.closed().await;
        Ok(Empty {})
    }
}

fn take_once<T>(slot: &Mutex<Option<T>>) -> Result<T, ApiError> {
    slot.lock().unwrap_or_else(PoisonError::into_inner).take().ok_or_else(|| ApiError::conflict("duplicate request for the same build"))
}

fn ended_error() -> ApiError {
    ApiError::conflict("the build has already ended")
}

/// Runs the client's solve requests until it sends `Return`.
async fn serve(
    engine: &Engine,
    solve: &SolveRequest,
    mut asked: mpsc::Receiver<JobCommand>,
    progress: Progress,
) -> Result<Option<pb::Image>, ApiError> {
    if !solve.frontend.is_empty() || solve.graph.as_ref().is_some_and(|graph| !graph.steps.is_empty()) {
        let make = GatewaySolveRequest {
            graph: solve.graph.clone(),
            frontend: solve.frontend.clone(),
            options: solve.options.clone(),
            ..GatewaySolveRequest::default()
        };
        return build_image(engine, solve, &make, &progress).await.map(Some);
    }
    let mut image = None;
    loop {
        match asked.recv().await.ok_or_else(ended_error)? {
            JobCommand::Return(Return { error: Some(error) }) => return Err(ApiError::internal(error.message)),
            JobCommand::Return(Return { error: None }) => return Ok(image),
            JobCommand::Solve(make, mut answer) => {
                let made = tokio::select! {
                    made = build_image(engine, solve, &make, &progress) => made,
                    () = answer.closed() => continue,
                };
                image = made.clone().ok();
                let _ = answer.send(
                    made.map(|image| GatewaySolveResponse { result: Some(SolveResult { reference: Some(Text { text: image.id }) }) }),
                );
            }
        }
    }
}

async fn build_image(
    engine: &Engine,
    solve: &SolveRequest,
    make: &GatewaySolveRequest,
    progress: &Progress,
) -> Result<pb::Image, ApiError> {
    let order = BuildOptions::parse(solve, make)?;
    if order.inlines_cache {
        progress.step("the inline cache was not written: each host uses its own build cache", async { Ok(()) }).await?;
    }
    if order.names_caches {
        progress.step("--cache-from was ignored: each host uses its own build cache", async { Ok(()) }).await?;
    }
    let session = engine.state::<Sessions>().find(&solve.session).await?;
    let source = ContextSource::open(engine, &order, &session, progress).await?;
    let (dockerfile, ignored) = progress.step(&format!("load build definition from {}", order.file), source.dockerfile()).await?;
    let mut built = pb::BuildOrder { dockerfile, ..order.built.clone() };
    let needs = BuildDependencies::resolve(engine, &built, &|registry| session.clone().login(registry).boxed(), progress).await?;
    if !solve.policy_session.is_empty() {
        policy::check(&engine.state::<Sessions>().find(&solve.policy_session).await?, &needs).await?;
    }
    for id in &needs.secrets {
        built.secrets.extend(session.secret(id).await?.map(|secret| (id.clone(), secret)));
    }
    let (directory, _kept) = progress.step("load build context", source.files(&needs, ignored)).await?;
    let image = build::run(engine, built, &directory, progress).await?;
    let names: String = order.built.names.iter().map(|name| format!(", naming to {name}")).collect();
    progress.step(&format!("writing image {}{names}", image.id), async { Ok(pb::Image { names: order.built.names, ..image }) }).await
}

/// Returns the exporter response. As in Docker without the containerd image store, both the image
/// digest and the config digest are set to the image ID.
fn exporter_response(image: pb::Image) -> StringMap {
    let said =
        [("containerimage.digest", image.id.clone()), ("containerimage.config.digest", image.id), ("image.name", image.names.join(","))];
    said.into_iter().filter(|(_, value)| !value.is_empty()).map(|(key, value)| (key.to_owned(), value)).collect()
}
