//! Handles build requests: receives the build context from the client, runs the build and streams
//! the progress.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use cluster_api::{ApiError, ApiErrorKind, FieldError, pb, status::code};
use cluster_archive as archive;
use cluster_build::{BuildError, BuildRequest, Builder, ProgressEvent, ProgressKind, RemoteContext, RunSettings};
use cluster_dockerfile::{Network, Options};
use cluster_image::Image;
use cluster_network::HostNetwork;
use cluster_types::{ImageRef, Limits, Ulimit};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Status, Streaming};

use crate::images;
use crate::registry::NodeRegistry;

/// The number of progress messages buffered for a slow client.
const CHANNEL_CAPACITY: usize = 64;
/// The maximum payload of one message.
const CHUNK_BYTES: usize = 512 << 10;
/// The maximum size of a file listing, enough for about 500,000 files.
const MAX_LISTING_BYTES: usize = 64 << 20;

/// Sends responses to the client.
type ResponseSender = mpsc::Sender<Result<pb::BuildImageResponse, Status>>;

/// The stream of responses to the client.
type BuildResponses = ReceiverStream<Result<pb::BuildImageResponse, Status>>;

/// The stream of requests from the client.
type BuildRequests = Streaming<pb::BuildImageRequest>;

/// The location of the build context on the client.
struct ContextSource {
    directory: PathBuf,
    mark: String,
    ignored: String,
    /// Whether the client supports sending only the changed files.
    compares: bool,
}

/// Reads the build parameters from the first message.
pub(crate) async fn read_order(incoming: &mut BuildRequests) -> Result<pb::BuildOrder, Status> {
    let first = incoming.message().await?.ok_or_else(|| Status::invalid_argument("the build request is empty"))?;
    first.order.ok_or_else(|| Status::invalid_argument("the first message has no build parameters"))
}

/// Starts a build in the background. With `sandbox`, the build has no access to the host.
pub(crate) fn start(
    builder: Builder,
    registry: Arc<NodeRegistry>,
    asked: pb::BuildOrder,
    incoming: BuildRequests,
    sandbox: Option<(HostNetwork, pb::Build)>,
) -> Result<BuildResponses, Status> {
    let (names, offered) = (parse_names(&asked.names)?, parse_names(&asked.offered)?);
    let (sandbox, pb::Build { cache, hidden_repositories, limits: token }) =
        sandbox.map_or_else(Default::default, |(network, limits)| (Some(network), limits));
    if let Some(name) = offered.iter().find(|name| hidden_repositories.contains(&name.cluster_repository())) {
        return Err(ApiError::denied(format!("the image {} belongs to another stack", name.familiar()))
            .hint("to share it, create the token with --image")
            .into());
    }
    let names: Vec<String> = names.iter().map(ToString::to_string).collect();
    let options = options_of(&asked, sandbox.is_some())?;
    let limits = Limits { nano_cpus: asked.nano_cpus, memory: asked.memory, ..Limits::default() };
    let secrets = asked.secrets.into_iter().map(|(name, content)| (name, content.into())).collect();
    let (no_cache, pull) = (asked.no_cache, asked.pull);
    let place = ContextSource { directory: asked.folder.into(), mark: asked.mark, ignored: asked.ignored, compares: asked.compares };
    let labels = asked.labels.into_iter().collect();
    let is_layer = asked.is_layer;
    let accepted = (is_layer || asked.options.is_some())
        .then(|| pb::BuildImageResponse { event: pb::BuildEvent::Accepted.into(), ..Default::default() });
    let pb::BuildOptions { hosts, shm_size, ulimits, contexts } = asked.options.unwrap_or_default();
    let ulimits = ulimits.into_iter().map(|pb::Ulimit { name, soft, hard }| Ulimit { name, soft, hard }).collect();
    let order = BuildRequest {
        containers: RunSettings { hosts, shm_size, ulimits },
        contexts: contexts.into_iter().collect(),
        recipe: asked.dockerfile,
        options,
        names: names.clone(),
        secrets,
        no_cache,
        pull,
        limits,
        labels,
        cluster_tags: (sandbox.is_some() || !offered.is_empty()).then(|| registry.tag_lookup(token.clone())),
        may_read: token.map(|limits| registry.image_check(limits)),
        sandbox,
        cache_owner: cache,
        hidden_repositories,
        ..BuildRequest::default()
    };
    let (tell, told) = mpsc::channel(CHANNEL_CAPACITY);
    cluster_async::spawn(async move {
        if let Some(accepted) = accepted {
            let _ = tell.send(Ok(accepted)).await;
        }
        // A series of builds can fill the disk between two periodic checks. If this fails, the build may still fit.
        let _ = builder.images.free_space().await;
        let built = if is_layer {
            store_layer(&builder, order.names, incoming).await
        } else {
            run_build(&builder, order, (place, incoming), &tell).await
        };
        let image = match built {
            // An existing image may have other names. Publish only the requested ones.
            Ok(image) if offered.is_empty() => registry.publish(&[Image { names, ..image.clone() }]).await.map(|()| image),
            Ok(image) => registry.publish_untagged(&image, &offered).await.map(|()| image),
            Err(status) => Err(status),
        };
        let _ = tell
            .send(image.map(|image| pb::BuildImageResponse { image: Some(images::image_to_proto(&image)), ..Default::default() }))
            .await;
    });
    Ok(ReceiverStream::new(told))
}

fn options_of(asked: &pb::BuildOrder, is_sandboxed: bool) -> Result<Options, Status> {
    Ok(Options {
        arguments: asked.arguments.clone().into_iter().collect(),
        target: Some(asked.target.clone()).filter(|target| !target.is_empty()),
        architecture: if cfg!(target_arch = "aarch64") { "arm64" } else { "amd64" }.to_owned(),
        network: match asked.network.as_str() {
            "" | "default" if is_sandboxed => Network::Isolated,
            "" => Network::default(),
            mode => mode.parse().map_err(Status::invalid_argument)?,
        },
    })
}

fn parse_names(names: &[String]) -> Result<Vec<ImageRef>, Status> {
    let names = names.iter().map(|name| name.parse::<ImageRef>()).collect::<Result<_, _>>();
    names.map_err(|error| ApiError::invalid(vec![FieldError::new("tag", error.to_string())]).into())
}

async fn store_layer(builder: &Builder, names: Vec<String>, incoming: BuildRequests) -> Result<Image, Status> {
    let (tar, feeding) = images::receive(Vec::new(), incoming, |message: pb::BuildImageRequest| message.piece);
    tokio::join!(builder.store_archive(tar, names), feeding).0.map_err(to_status)
}

async fn run_build(
    builder: &Builder,
    order: BuildRequest,
    (place, incoming): (ContextSource, BuildRequests),
    tell: &ResponseSender,
) -> Result<Image, Status> {
    let workshop = builder.images.build_dir().map_err(|error| Status::from(images::to_api_error(&error)))?;
    let built = run_build_in(workshop.path(), builder, order, (place, incoming), tell).await;
    // Deleting a large context takes too long for an async worker.
    cluster_async::spawn_blocking(move || drop(workshop));
    built
}

/// Runs a build, using the empty directory `scratch` for its context.
async fn run_build_in(
    scratch: &Path,
    builder: &Builder,
    order: BuildRequest,
    (place, incoming): (ContextSource, BuildRequests),
    tell: &ResponseSender,
) -> Result<Image, Status> {
    let whence = place.cache_key();
    let (context, _sent) = match place.local_view(scratch.join("hidden")).await {
        Some(context) => (context, None),
        None => {
            let sent = match whence {
                Some(whence) => Some(Arc::new(builder.remote_context(&whence).await.map_err(to_status)?)),
                None => None,
            };
            request_context(sent.as_deref(), tell).await;
            (vec![receive_context(incoming, scratch.join("files"), sent.clone()).await?], sent)
        }
    };
    let order = BuildRequest { context, ..order };
    let (say, mut said) = mpsc::channel(CHANNEL_CAPACITY);
    let passing = async {
        let all = async {
            while let Some(event) = said.recv().await {
                let _ = tell.send(Ok(response(event))).await;
            }
        };
        tokio::select! {
            () = all => {}
            // Cancel the build when the client disconnects, even during a step that produces no
            // output.
            () = tell.closed() => said.close(),
        }
    };
    tokio::join!(builder.build(&order, say), passing).0.map_err(to_status)
}

impl ContextSource {
    /// Returns the key under which the context is cached for the next build, or `None` if the
    /// client cannot send incremental changes. The key omits the last two parts of the directory
    /// fingerprint (`mark`), because they change with the directory's content.
    fn cache_key(&self) -> Option<String> {
        let disk = self.mark.rsplitn(3, '.').last().filter(|disk| self.compares && !disk.is_empty())?;
        Some(format!("{} {disk}", self.directory.display()))
    }

    /// Returns a view of the client's context directory if that directory is on this host, so that
    /// it need not be uploaded. Returns `None` if the same path is a different directory on this
    /// host, or if the kernel cannot use it as an overlay layer.
    async fn local_view(self, into: PathBuf) -> Option<Vec<PathBuf>> {
        let Self { directory, mark, ignored, .. } = self;
        let look = move || {
            let is_it = !mark.is_empty() && archive::directory_fingerprint(&directory).is_ok_and(|here| here == mark);
            is_it.then(|| std::fs::create_dir(&into).and_then(|()| cluster_build::view(&directory, &ignored, &into)).ok())?
        };
        cluster_async::spawn_blocking(look).await.ok()?
    }
}

/// Sends the listing of the cached context, if any, and then requests the files.
async fn request_context(sent: Option<&RemoteContext>, tell: &ResponseSender) {
    let listing = sent.map(RemoteContext::listing);
    // Send one chunk even for an empty listing, because receiving a chunk is what prompts the
    // client to send its own listing.
    let first = listing.iter().filter(|listing| listing.is_empty()).map(|_| Vec::new());
    let parts = first.chain(listing.iter().flat_map(|listing| listing.chunks(CHUNK_BYTES)).map(<[u8]>::to_vec));
    let kept = parts.map(|kept| pb::BuildImageResponse { event: pb::BuildEvent::Kept.into(), kept, ..Default::default() });
    let wanted = pb::BuildImageResponse { event: pb::BuildEvent::Files.into(), ..Default::default() };
    for message in kept.chain([wanted]) {
        let _ = tell.send(Ok(message)).await;
    }
}

/// Unpacks the uploaded context, or applies the uploaded changes to the cached one.
async fn receive_context(mut incoming: BuildRequests, into: PathBuf, sent: Option<Arc<RemoteContext>>) -> Result<PathBuf, Status> {
    let refuse = |error: String| {
        Status::from(ApiError::new(ApiErrorKind::Invalid, code::IMAGE, format!("failed to receive the build context: {error}")))
    };
    let (mut listing, mut first) = (Vec::new(), Vec::new());
    while sent.is_some() && first.is_empty() {
        let Some(message) = incoming.message().await? else { break };
        listing.extend(message.listing);
        first = message.piece;
        if listing.len() > MAX_LISTING_BYTES {
            return Err(refuse(format!(
                "the list of files in the build context exceeds {} MB: exclude some files with a .dockerignore",
                MAX_LISTING_BYTES >> 20
            )));
        }
    }
    let (pieces, feeding) = images::receive(first, incoming, |message: pb::BuildImageRequest| message.piece);
    let unpack = move || match sent {
        Some(sent) => sent.update(&listing, pieces),
        None => std::fs::create_dir(&into).and_then(|()| archive::unpack_volume(pieces, &into)).map(|()| into),
    };
    let (unpacked, ()) = tokio::join!(cluster_async::spawn_blocking(unpack), feeding);
    unpacked.map_err(|error| refuse(error.to_string()))?.map_err(|error| refuse(error.to_string()))
}

fn response(ProgressEvent { step, what }: ProgressEvent) -> pb::BuildImageResponse {
    let stderr = matches!(what, ProgressKind::ErrorLine(_));
    let failed_command = match &what {
        ProgressKind::Failed(Some(command)) => {
            Some(pb::FailedCommand { instruction: command.instruction.clone(), exit_code: command.exit_code })
        }
        _ => None,
    };
    let (event, line, took) = match what {
        ProgressKind::Started(title) => (pb::BuildEvent::Began, title, Duration::ZERO),
        ProgressKind::Line(line) | ProgressKind::ErrorLine(line) => (pb::BuildEvent::Line, line, Duration::ZERO),
        ProgressKind::Cached => (pb::BuildEvent::Cached, String::new(), Duration::ZERO),
        ProgressKind::Done(took) => (pb::BuildEvent::Done, String::new(), took),
        ProgressKind::Failed(_) => (pb::BuildEvent::Failed, String::new(), Duration::ZERO),
    };
    let milliseconds = u64::try_from(took.as_millis()).unwrap_or(u64::MAX);
    let step = u32::try_from(step).unwrap_or(u32::MAX);
    pb::BuildImageResponse { line, step, event: event.into(), milliseconds, stderr, failed_command, ..Default::default() }
}

pub(crate) fn to_status(error: BuildError) -> Status {
    match &error {
        BuildError::Store(error) => images::to_api_error(error).into(),
        BuildError::Fetch(_, cause) => ApiError { message: error.to_string(), ..images::to_api_error(cause) }.into(),
        BuildError::Dockerfile(_)
        | BuildError::Change(_)
        | BuildError::Step(_)
        | BuildError::InvalidEpoch(_)
        | BuildError::Image(..)
        | BuildError::NoImage => ApiError::new(ApiErrorKind::Invalid, code::IMAGE, error.to_string()).into(),
        BuildError::Canceled => Status::cancelled(error.to_string()),
        BuildError::Host(_) => ApiError::new(ApiErrorKind::Internal, code::IMAGE, error.to_string()).into(),
    }
}
