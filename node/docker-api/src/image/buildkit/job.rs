//! One BuildKit build. `Control/Solve` specifies the outputs and lasts for the whole build. The
//! build definition arrives in a separate `LLBBridge/Solve` RPC but runs within the first, so
//! canceling `Control/Solve` cancels the build. Clients also start builds in which they request
//! nothing.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use cluster_api::pb;
use futures::FutureExt as _;
use futures::stream::BoxStream;
use tokio::sync::{Notify, mpsc, oneshot};
use tokio::time::timeout;

use super::messages::{Made, Make, Nothing, Outcome, Report, Return, Solve, Solved, Text, Texts};
use super::order::Order;
use super::source::Source;
use super::{policy, status};
use crate::engine::Engine;
use crate::image::build::{self, Event, Needs, Progress};
use crate::wire::Fault;

/// How long a finished build waits for its status RPC. A status RPC that arrived later would not
/// find the build and would hang.
const LATE: Duration = Duration::from_secs(2);

/// The state that the RPCs of one build share.
pub(super) struct Job {
    ask: mpsc::Sender<Asked>,
    /// Taken by the RPC that runs the build.
    work: Mutex<Option<(mpsc::Receiver<Asked>, Progress)>>,
    /// Taken by the RPC that reads the progress.
    events: Mutex<Option<mpsc::Receiver<Event>>>,
    is_watched: Notify,
}

enum Asked {
    Make(Make, oneshot::Sender<Result<Made, Fault>>),
    End(Return),
}

impl Job {
    pub(super) fn new() -> Self {
        let ((ask, asked), (progress, events)) = (mpsc::channel(1), Progress::new());
        Self { ask, work: Mutex::new(Some((asked, progress))), events: Mutex::new(Some(events)), is_watched: Notify::new() }
    }

    pub(super) async fn run(&self, engine: &Engine, solve: Solve) -> Result<Solved, Fault> {
        let (asked, progress) = once(&self.work)?;
        let image = serve(engine, &solve, asked, progress).await;
        let _ = timeout(LATE, self.is_watched.notified()).await;
        Ok(Solved { exported: image?.map(exported).unwrap_or_default() })
    }

    pub(super) fn status(self: Arc<Self>) -> Result<BoxStream<'static, Report>, Fault> {
        let events = once(&self.events)?;
        self.is_watched.notify_one();
        Ok(status::reports(events, self))
    }

    pub(super) async fn make(&self, make: Make) -> Result<Made, Fault> {
        let (answer, answered) = oneshot::channel();
        self.ask.send(Asked::Make(make, answer)).await.map_err(|_| over())?;
        answered.await.map_err(|_| over())?
    }

    pub(super) async fn end(&self, end: Return) -> Result<Nothing, Fault> {
        self.ask.send(Asked::End(end)).await.map_err(|_| over())?;
        // This may be the build's first RPC, so keep the job alive until the others have arrived.
        self.ask.closed().await;
        Ok(Nothing {})
    }
}

fn once<T>(slot: &Mutex<Option<T>>) -> Result<T, Fault> {
    slot.lock().unwrap_or_else(PoisonError::into_inner).take().ok_or_else(|| Fault::conflict("duplicate request for the same build"))
}

fn over() -> Fault {
    Fault::conflict("the build has already ended")
}

/// Runs the client's solve requests until it sends `Return`.
async fn serve(engine: &Engine, solve: &Solve, mut asked: mpsc::Receiver<Asked>, progress: Progress) -> Result<Option<pb::Image>, Fault> {
    if !solve.frontend.is_empty() || solve.graph.as_ref().is_some_and(|graph| !graph.steps.is_empty()) {
        let make = Make { graph: solve.graph.clone(), frontend: solve.frontend.clone(), options: solve.options.clone(), ..Make::default() };
        return make_image(engine, solve, &make, &progress).await.map(Some);
    }
    let mut image = None;
    loop {
        match asked.recv().await.ok_or_else(over)? {
            Asked::End(Return { error: Some(error) }) => return Err(Fault::failed(error.message)),
            Asked::End(Return { error: None }) => return Ok(image),
            Asked::Make(make, mut answer) => {
                let made = tokio::select! {
                    made = make_image(engine, solve, &make, &progress) => made,
                    () = answer.closed() => continue,
                };
                image = made.clone().ok();
                let _ = answer.send(made.map(|image| Made { result: Some(Outcome { reference: Some(Text { text: image.id }) }) }));
            }
        }
    }
}

async fn make_image(engine: &Engine, solve: &Solve, make: &Make, progress: &Progress) -> Result<pb::Image, Fault> {
    let order = Order::read(solve, make)?;
    if order.names_caches {
        progress.step("--cache-from was ignored: each host uses its own build cache", async { Ok(()) }).await?;
    }
    let session = engine.images.sessions.find(&solve.session).await?;
    let source = Source::open(engine, &order, &session, progress).await?;
    let (dockerfile, ignored) = progress.step(&format!("load build definition from {}", order.file), source.recipe()).await?;
    let mut built = pb::BuildOrder { dockerfile, ..order.built.clone() };
    let needs = Needs::of(engine, &built, &|registry| session.clone().login(registry).boxed(), progress).await?;
    if !solve.policy_session.is_empty() {
        policy::check(&engine.images.sessions.find(&solve.policy_session).await?, &needs).await?;
    }
    for id in &needs.secrets {
        built.secrets.extend(session.secret(id).await?.map(|secret| (id.clone(), secret)));
    }
    let (folder, _kept) = progress.step("load build context", source.files(&needs, ignored)).await?;
    let image = build::run(engine, built, &folder, progress).await?;
    let names: String = order.built.names.iter().map(|name| format!(", naming to {name}")).collect();
    progress.step(&format!("writing image {}{names}", image.id), async { Ok(pb::Image { names: order.built.names, ..image }) }).await
}

/// Returns the exporter response. As in Docker without containerd, both digests are the image ID.
fn exported(image: pb::Image) -> Texts {
    let said =
        [("containerimage.digest", image.id.clone()), ("containerimage.config.digest", image.id), ("image.name", image.names.join(","))];
    said.into_iter().filter(|(_, value)| !value.is_empty()).map(|(key, value)| (key.to_owned(), value)).collect()
}
