//! Builds an image on a daemon: sends the request, uploads the build context, and passes on the
//! builder's events.

mod builder;
mod context;
mod git;
mod layer;
mod publish;

use std::path::{Path, PathBuf};

use cluster_api::pb;
use cluster_api::pb::local_client::LocalClient;
use cluster_types::limits::MAX_MESSAGE_BYTES;
use tokio::sync::mpsc;
use tokio::task::JoinHandle;
use tokio_stream::wrappers::ReceiverStream;

use crate::{Connection, Failure};
use builder::BuildService;
pub use builder::ImageBuilder;
pub use cluster_dockerfile::limits::MAX_FILE_BYTES;
pub use git::ContextDirectory;
pub use publish::publish;

/// The number of messages that can be queued for the daemon.
const MAX_QUEUED_MESSAGES: usize = 4;

/// The environment variable that sets the timestamps in an image.
const SOURCE_DATE_EPOCH: &str = "SOURCE_DATE_EPOCH";

/// A build request and the local paths of its files.
#[derive(Debug, Clone, Default)]
pub struct BuildInput {
    /// The directory of the build context.
    pub directory: PathBuf,
    /// The path of the Dockerfile, which may have its own `.dockerignore` next to it.
    pub file: PathBuf,
    /// The request, without the contents of these files.
    pub order: pb::BuildOrder,
}

/// Runs a build on a daemon and uploads the context when the daemon requests it. An error from
/// `on_event` cancels the build.
pub async fn build(
    daemon: LocalClient<Connection>,
    input: BuildInput,
    on_event: impl FnMut(&pb::BuildImageResponse) -> Result<(), Failure>,
) -> Result<pb::Image, Failure> {
    run(BuildService::Daemon(daemon), input, on_event).await
}

async fn run(
    service: BuildService,
    plan: BuildInput,
    mut on_event: impl FnMut(&pb::BuildImageResponse) -> Result<(), Failure>,
) -> Result<pb::Image, Failure> {
    let BuildInput { directory, file, mut order } = plan;
    // With a fixed timestamp, the same files produce the same digest, as in BuildKit.
    if let Ok(time) = std::env::var(SOURCE_DATE_EPOCH) {
        order.arguments.entry(SOURCE_DATE_EPOCH.to_owned()).or_insert(time);
    }
    let mut order = context::complete_request(order, &directory, &file)?;
    order.options.take_if(|options| *options == pb::BuildOptions::default());
    let ignored = order.ignored.clone();
    let (sender, pieces) = mpsc::channel(MAX_QUEUED_MESSAGES);
    let _ = sender.send(pb::BuildImageRequest { order: Some(order), ..Default::default() }).await;
    let mut said = service.start(ReceiverStream::new(pieces)).await.map_err(explain_rejection)?;
    let (mut sender, mut kept) = (Some(sender), None);
    let mut sending: Option<JoinHandle<Result<(), Failure>>> = None;
    loop {
        let message = tokio::select! {
            message = said.message() => message.map_err(Failure::from)?,
            failure = async { sending.as_mut()?.await.ok()?.err() }, if sending.is_some() => match failure {
                Some(failure) => return Err(failure),
                None => {
                    sending = None;
                    continue;
                }
            },
        };
        let Some(message) = message else { return Err(Failure::new("E0503", "the daemon closed the build stream without a result")) };
        if message.event() == pb::BuildEvent::Kept {
            kept.get_or_insert_with(Vec::new).extend(message.kept);
        } else if message.event() == pb::BuildEvent::Files {
            let (directory, ignored, sender, kept) = (directory.clone(), ignored.clone(), sender.take(), kept.take());
            sending = sender.map(|to| cluster_async::spawn_blocking(move || context::send(&directory, &ignored, kept.as_deref(), &to)));
        } else if let Some(image) = message.image {
            return Ok(image);
        } else {
            on_event(&message)?;
        }
    }
}

/// Returns the reason for a rejected build request if the request was too large for the daemon.
#[must_use]
pub fn oversized_request(status: &tonic::Status) -> Option<String> {
    let limit = MAX_MESSAGE_BYTES >> 20;
    (status.code() == tonic::Code::OutOfRange)
        .then(|| format!("the Dockerfile, .dockerignore, build arguments and secrets together are larger than the limit of {limit} MiB"))
}

fn explain_rejection(status: tonic::Status) -> Failure {
    oversized_request(&status).map_or_else(|| status.into(), Failure::usage)
}

/// Checks that `platform` matches this host, on which the RUN instructions execute.
pub fn check_platform(platform: &str) -> Result<(), Failure> {
    check_architecture(platform, std::env::consts::ARCH, "this")
}

/// Checks `platform` against a host's architecture. `which` introduces that host in the message.
fn check_architecture(platform: &str, architecture: &str, which: &str) -> Result<(), Failure> {
    let here = if cluster_dockerfile::is_platform(architecture, "arm64") { "arm64" } else { "amd64" };
    if cluster_dockerfile::is_platform(platform, here) {
        return Ok(());
    }
    let what = format!("cannot build for {platform} on {which} linux/{here} host: cross-platform builds are not supported");
    Err(Failure::usage(what).fix(format!("build the image on a {platform} host")))
}

fn unreadable_dockerfile(path: &Path, error: &std::io::Error) -> Failure {
    Failure::usage(format!("cannot read {}: {error}", path.display())).fix("specify the Dockerfile: cluster image build -f FILE DIR")
}
