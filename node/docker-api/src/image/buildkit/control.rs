//! Serves the BuildKit RPCs of one connection. The RPCs of one build arrive concurrently and in any
//! order, and are coordinated through its [`Job`].

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::{Arc, Mutex, PoisonError, Weak};

use futures::stream::{self, BoxStream, StreamExt as _};
use hyper::body::Incoming;
use prost::Message;
use tonic::body::Body;
use tonic::server::Grpc;
use tonic::{Response, Status, Streaming};
use tonic_prost::ProstCodec;

use super::job::Job;
use super::messages::{
    BuildkitVersion, Capability, Data, Empty, Info, Platform, Pong, Prune, Record, SolveRequest, Text, Usage, Worker, Workers,
};
use super::session::{SessionHeaders, tunnel_session};
use crate::engine::Engine;
use crate::host::ARCHITECTURE;
use crate::image::build::unsupported;
use crate::image::prune;
use crate::wire::ApiError;

/// The capabilities that the server advertises. Given this set, a client passes the build result
/// straight back to the server, without trying to read the result's files.
const CAPABILITIES: [&str; 6] = ["solve.base", "return", "proto.refarray", "importcaches", "gateway.solve.evaluate", "gateway.evaluate"];

type Request = http::Request<Incoming>;
type Reply = http::Response<Body>;

/// The state of one control connection.
pub(super) struct Control {
    engine: Arc<Engine>,
    /// The builds, by ID. A job lives as long as any of its RPCs.
    jobs: Mutex<BTreeMap<String, Weak<Job>>>,
}

impl Control {
    pub(super) fn new(engine: Arc<Engine>) -> Self {
        Self { engine, jobs: Mutex::default() }
    }

    pub(super) async fn handle(self: Arc<Self>, request: Request) -> Result<Reply, Infallible> {
        let build = request.headers().get("buildkit-controlapi-buildid").and_then(|id| id.to_str().ok()).unwrap_or_default().to_owned();
        let path = request.uri().path().to_owned();
        let (this, build) = (&*self, build.as_str());
        Ok(match path.trim_start_matches("/moby.buildkit.v1.") {
            "Control/ListWorkers" => unary(request, |Empty {}| async { Ok(Workers { workers: vec![worker()] }) }).await,
            "Control/Info" => unary(request, |Empty {}| async { Ok(Info { version: worker().version }) }).await,
            "Control/Solve" => {
                unary(request, |solve: SolveRequest| async move { this.job(&solve.id).run(&this.engine, solve).await }).await
            }
            "Control/Status" => server_streaming(request, |Text { text }| async move { this.job(&text).status() }).await,
            "Control/Session" => this.session(request).await,
            "Control/DiskUsage" => unary(request, |Empty {}| this.usage()).await,
            "Control/Prune" => server_streaming(request, |asked| this.prune(asked)).await,
            "frontend.LLBBridge/Ping" => unary(request, |Empty {}| async { Ok(pong()) }).await,
            "frontend.LLBBridge/Solve" => unary(request, |make| async move { this.job(build).solve(make).await }).await,
            // `Evaluate` has nothing to do, because `Solve` always builds its result completely.
            "frontend.LLBBridge/Evaluate" => unary(request, |Empty {}| async { Ok(Empty {}) }).await,
            "frontend.LLBBridge/Return" => unary(request, |end| async move { this.job(build).finish(end).await }).await,
            other => Status::unimplemented(unsupported(other, "only Dockerfile builds are supported, as in `docker build .`").message)
                .into_http(),
        })
    }

    fn job(&self, id: &str) -> Arc<Job> {
        let mut jobs = self.jobs.lock().unwrap_or_else(PoisonError::into_inner);
        jobs.retain(|_, job| job.strong_count() > 0);
        let job = jobs.get(id).and_then(Weak::upgrade).unwrap_or_else(|| Arc::new(Job::new()));
        jobs.insert(id.to_owned(), Arc::downgrade(&job));
        job
    }

    async fn session(&self, request: Request) -> Reply {
        let engine = Arc::clone(&self.engine);
        let service = tower::service_fn(move |asked: tonic::Request<Streaming<Data>>| {
            let names = SessionHeaders::parse(asked.metadata().as_ref()).map_err(|fault| Status::invalid_argument(fault.message));
            std::future::ready(names.map(|names| Response::new(tunnel_session(Arc::clone(&engine), names, asked.into_inner()).map(Ok))))
        });
        Grpc::new(ProstCodec::<Data, Data>::default()).streaming(service, request).await
    }

    async fn usage(&self) -> Result<Usage, ApiError> {
        let things = prune::build_cache_entries(&self.engine).await?.into_iter();
        Ok(Usage {
            records: things.map(|one| Record { id: one.id, is_used: one.is_used, size: one.size, description: one.name }).collect(),
        })
    }

    async fn prune(&self, asked: Prune) -> Result<BoxStream<'static, Record>, ApiError> {
        if asked.filters.iter().any(|filter| !filter.is_empty()) {
            return Err(unsupported("this filter", "prune everything, or use the `until` filter"));
        }
        let [reserved, most, free] = [asked.reserved, asked.most, asked.free].map(|bytes| u64::try_from(bytes).unwrap_or_default());
        let until = (asked.younger_nanoseconds > 0).then(|| jiff::Timestamp::now().as_second() - asked.younger_nanoseconds / 1_000_000_000);
        let gone = prune::prune_build_cache(&self.engine, until, prune::CacheSizes { reserved, most, free }).await?;
        Ok(stream::iter(gone).map(|(id, size)| Record { id, size, ..Record::default() }).boxed())
    }
}

/// Describes the BuildKit worker. The description has no snapshotter label. Without that label,
/// buildx itself rejects multi-platform builds, attestations and archive outputs, and it pushes
/// images through the `/images` endpoints.
fn worker() -> Worker {
    let version = BuildkitVersion { package: "cluster".to_owned(), version: concat!("v", env!("CARGO_PKG_VERSION")).to_owned() };
    Worker { id: "cluster".to_owned(), platforms: vec![platform()], version: Some(version) }
}

pub(super) fn platform() -> Platform {
    Platform { architecture: ARCHITECTURE.to_owned(), os: "linux".to_owned() }
}

fn pong() -> Pong {
    Pong { abilities: CAPABILITIES.iter().map(|id| Capability { id: (*id).to_owned(), is_enabled: true }).collect() }
}

/// Handles a unary RPC.
async fn unary<Q, A, F>(request: Request, answer: impl FnOnce(Q) -> F) -> Reply
where
    Q: Message + Default + 'static,
    A: Message + 'static,
    F: Future<Output = Result<A, ApiError>>,
{
    server_streaming(request, |asked| async { Ok(stream::iter([answer(asked).await?]).boxed()) }).await
}

/// Handles a server-streaming RPC. On the wire, a unary response is a stream of one message.
async fn server_streaming<Q, A, F>(request: Request, answer: impl FnOnce(Q) -> F) -> Reply
where
    Q: Message + Default + 'static,
    A: Message + 'static,
    F: Future<Output = Result<BoxStream<'static, A>, ApiError>>,
{
    let mut answer = Some(answer);
    let service = tower::service_fn(move |asked: tonic::Request<Q>| {
        let answering = answer.take().map(|answer| answer(asked.into_inner()));
        async move {
            let answers = answering.ok_or_else(|| Status::internal("the RPC handler was called twice"))?.await;
            Ok(Response::new(answers.map_err(|fault| Status::unknown(fault.message))?.map(Ok)))
        }
    });
    Grpc::new(ProstCodec::<A, Q>::default()).server_streaming(service, request).await
}
