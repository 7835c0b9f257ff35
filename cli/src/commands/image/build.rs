//! `cluster image build`: builds an image from a directory, on the local daemon or on another node.

mod context;
mod progress;
mod secret;
mod stdin;

use std::path::{Path, PathBuf};

use clap::Args;
use cluster_api::pb;
use cluster_api::pb::local_client::LocalClient;
use cluster_client::spec::value;
use cluster_client::{Client, Connection, Failure};
use cluster_types::ImageRef;
use tokio::sync::mpsc;
use tokio::task::JoinHandle;
use tokio_stream::wrappers::ReceiverStream;

use super::publish;
use crate::print;
pub(crate) use progress::{Progress, ProgressPrinter};

/// The number of messages that can be queued for the daemon.
const MAX_QUEUED_MESSAGES: usize = 4;

/// The environment variable that sets the timestamps in an image.
const SOURCE_DATE_EPOCH: &str = "SOURCE_DATE_EPOCH";

/// Arguments of `cluster image build`.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  # Build the current directory
  cluster image build -t web:2 .

  # Build one stage, with a build argument
  cluster image build --target test --build-arg VERSION=2 .

  # Build on another node
  cluster image build --node worker1 -t web:2 .")]
pub(crate) struct Build {
    /// Build context directory, or - to read a Dockerfile or a tar archive of the context from
    /// standard input
    #[arg(value_name = "DIR|-", default_value = ".")]
    folder: PathBuf,
    /// Name and optional tag for the image
    #[arg(short, long = "tag", value_name = "NAME[:TAG]")]
    tags: Vec<String>,
    /// Path to the Dockerfile [default: DIR/Dockerfile]
    #[arg(short, long, value_name = "FILE")]
    file: Option<PathBuf>,
    /// Stage to build [default: the last stage]
    #[arg(long, value_name = "STAGE")]
    target: Option<String>,
    /// Set a build argument; NAME alone copies the value from the environment
    #[arg(long = "build-arg", value_name = "NAME[=VALUE]")]
    arguments: Vec<String>,
    /// Expose a secret to RUN --mount=type=secret; it is not stored in the image
    #[arg(long = "secret", value_name = "id=NAME,src=FILE|env=NAME", value_parser = secret::BuildSecret::parse)]
    secrets: Vec<secret::BuildSecret>,
    /// Network mode for RUN instructions: default and host use the host's network, none disables
    /// networking
    #[arg(long, value_name = "MODE", default_value = "default")]
    network: String,
    /// Build on another node, by hostname or ID, using its CPUs and build cache. Only changed files
    /// are uploaded
    #[arg(long, value_name = "NODE", conflicts_with = "platform")]
    node: Option<String>,
    /// Do not use the build cache
    #[arg(long)]
    no_cache: bool,
    /// Always pull the base images
    #[arg(long)]
    pull: bool,
    /// Target platform; must match this host, because cross-platform builds are not supported
    #[arg(long, value_name = "PLATFORM")]
    platform: Option<String>,
    /// Total memory limit for RUN instructions, such as 512M
    #[arg(short, long, value_name = "BYTES", value_parser = value::bytes)]
    memory: Option<u64>,
    /// Total CPU limit for RUN instructions, such as 0.5
    #[arg(long, value_name = "CPUS", value_parser = value::cpus)]
    cpus: Option<u64>,
    /// Set a label on the image
    #[arg(long = "label", value_name = "KEY=VALUE", value_parser = value::pair)]
    labels: Vec<(String, String)>,
    /// Write the image ID to a file
    #[arg(long, value_name = "FILE")]
    iidfile: Option<PathBuf>,
    /// Type of progress output
    #[arg(long, value_enum, default_value_t, value_name = "TYPE")]
    progress: Progress,
    /// Suppress the build output and print only the image ID
    #[arg(short, long)]
    quiet: bool,
}

/// A build request and the local paths of its files.
#[derive(Debug, Clone, Default)]
pub(crate) struct BuildInput {
    pub(crate) folder: PathBuf,
    /// The path of the Dockerfile, which may have its own `.dockerignore` next to it.
    pub(crate) file: PathBuf,
    /// The request, without the contents of these files.
    pub(crate) order: pb::BuildOrder,
}

impl Build {
    /// Builds the image and prints its ID to stdout.
    pub(crate) async fn run(self, client: &Client) -> Result<(), Failure> {
        let input = if self.folder.as_os_str() == "-" { Some(stdin::read_context()?) } else { None };
        let folder = input.as_ref().map_or(self.folder.as_path(), |folder| folder.path());
        let file = match &self.file {
            Some(file) if input.is_some() => folder.join(file),
            Some(file) => file.clone(),
            None => folder.join("Dockerfile"),
        };
        self.platform.iter().try_for_each(|platform| check_platform(platform))?;
        let mut order = self.build_request()?;
        let mut show = ProgressPrinter::new(self.progress, self.quiet);
        let image = match &self.node {
            None => build(client.local()?, BuildInput { folder: folder.to_owned(), file, order }, &mut show).await?,
            Some(node) => {
                order.offered = std::mem::take(&mut order.names);
                let names = order.offered.iter().map(|name| name.parse::<ImageRef>()).collect::<Result<Vec<_>, _>>();
                let names = names.map_err(|error| Failure::usage(error.to_string()))?;
                let image = build(client.daemon_of(node).await?, BuildInput { folder: folder.to_owned(), file, order }, &mut show).await?;
                for name in &names {
                    publish(client, name, &image.digest).await?;
                }
                image
            }
        };
        if let Some(file) = &self.iidfile {
            std::fs::write(file, &image.id).map_err(|error| Failure::usage(format!("cannot write {}: {error}", file.display())))?;
        }
        show.print_result(&image)
    }

    fn build_request(&self) -> Result<pb::BuildOrder, Failure> {
        let argument = |text: &String| match text.split_once('=') {
            Some((name, value)) => Some((name.to_owned(), value.to_owned())),
            None => std::env::var(text).ok().map(|value| (text.clone(), value)),
        };
        Ok(pb::BuildOrder {
            names: self.tags.clone(),
            arguments: self.arguments.iter().filter_map(argument).collect(),
            nano_cpus: self.cpus.unwrap_or_default(),
            memory: self.memory.unwrap_or_default(),
            labels: self.labels.iter().cloned().collect(),
            target: self.target.clone().unwrap_or_default(),
            secrets: self.secrets.iter().map(secret::BuildSecret::read).collect::<Result<_, _>>()?,
            network: self.network.clone(),
            no_cache: self.no_cache,
            pull: self.pull,
            ..pb::BuildOrder::default()
        })
    }
}

/// Runs a build on a daemon, uploads the context when the daemon requests it, and displays the
/// progress.
pub(crate) async fn build(mut daemon: LocalClient<Connection>, plan: BuildInput, show: &mut ProgressPrinter) -> Result<pb::Image, Failure> {
    let BuildInput { folder, file, mut order } = plan;
    // With a fixed timestamp, the same files produce the same digest, as in BuildKit.
    if let Ok(time) = std::env::var(SOURCE_DATE_EPOCH) {
        order.arguments.entry(SOURCE_DATE_EPOCH.to_owned()).or_insert(time);
    }
    let order = context::complete_request(order, &folder, &file)?;
    let ignored = order.ignored.clone();
    let (sender, pieces) = mpsc::channel(MAX_QUEUED_MESSAGES);
    let _ = sender.send(pb::BuildImageRequest { order: Some(order), ..Default::default() }).await;
    let mut said = daemon.build_image(ReceiverStream::new(pieces)).await.map_err(Failure::from)?.into_inner();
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
            let (folder, ignored, sender, kept) = (folder.clone(), ignored.clone(), sender.take(), kept.take());
            sending = sender.map(|to| tokio::task::spawn_blocking(move || context::send(&folder, &ignored, kept.as_deref(), &to)));
        } else if let Some(image) = message.image {
            return Ok(image);
        } else {
            show.event(&message)?;
        }
    }
}

/// Checks that `platform` matches this host, on which the RUN instructions execute.
pub(crate) fn check_platform(platform: &str) -> Result<(), Failure> {
    let here = if cfg!(target_arch = "aarch64") { "arm64" } else { "amd64" };
    if cluster_dockerfile::is_platform(platform, here) {
        return Ok(());
    }
    let what = format!("cannot build for {platform} on this linux/{here} host: cross-platform builds are not supported");
    Err(Failure::usage(what).fix(format!("build the image on a {platform} host")))
}

fn unreadable_dockerfile(path: &Path, error: &std::io::Error) -> Failure {
    Failure::usage(format!("cannot read {}: {error}", path.display())).fix("specify the Dockerfile: cluster image build -f FILE DIR")
}

impl ProgressPrinter {
    /// Clears the progress display and prints the image ID.
    fn print_result(&self, image: &pb::Image) -> Result<(), Failure> {
        self.close();
        match self.is_json() {
            true => print::data(&format!("{}\n", serde_json::json!({ "image": image.id, "names": image.names }))),
            false => print::data(&format!("{}\n", image.id)),
        }
    }
}
