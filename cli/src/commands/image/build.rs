//! `cluster image build`: builds an image from a directory, on the local daemon or on another node.

mod progress;
mod secret;
mod stdin;

use std::path::PathBuf;

use clap::Args;
use cluster_api::pb;
use cluster_client::build::{BuildInput, ContextDirectory, ImageBuilder};
use cluster_client::spec::value;
use cluster_client::{Client, Failure};
use cluster_types::Ulimit;

use crate::print;
pub(crate) use progress::{Progress, ProgressPrinter};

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
    /// Build context directory or Git URL, or - to read a Dockerfile or a tar archive of the context
    /// from standard input
    #[arg(value_name = "DIR|-", default_value = ".")]
    directory: PathBuf,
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
    /// Add an entry to /etc/hosts for RUN instructions
    #[arg(long, value_name = "NAME:ADDRESS", value_parser = value::host)]
    add_host: Vec<String>,
    /// Size of /dev/shm for RUN instructions, such as 256M
    #[arg(long, value_name = "BYTES", value_parser = value::bytes)]
    shm_size: Option<u64>,
    /// Set a ulimit for RUN instructions, such as nofile=1024:4096
    #[arg(long, value_name = "LIMIT", value_parser = value::ulimit)]
    ulimit: Vec<Ulimit>,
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

impl Build {
    /// Builds the image and prints its ID to stdout.
    pub(crate) async fn run(self, client: &Client) -> Result<(), Failure> {
        let input = if self.directory.as_os_str() == "-" { Some(stdin::read_context()?) } else { None };
        let context = ContextDirectory::open(input.as_ref().map_or(self.directory.as_path(), |directory| directory.path())).await?;
        let directory = context.path.as_path();
        let file = match &self.file {
            Some(file) if input.is_some() || context.is_checkout() => directory.join(file),
            Some(file) => file.clone(),
            None => directory.join("Dockerfile"),
        };
        let builder = match &self.node {
            None => ImageBuilder::connect(client).await?,
            Some(node) => ImageBuilder::connect_to(client, node).await?,
        };
        self.platform.iter().try_for_each(|platform| builder.check_platform(platform))?;
        let input = BuildInput { directory: directory.to_owned(), file, order: self.build_request()? };
        let mut show = ProgressPrinter::new(self.progress, self.quiet);
        let image = builder.build(input, |event| show.event(event)).await?;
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
            options: Some(pb::BuildOptions {
                hosts: self.add_host.clone(),
                shm_size: self.shm_size.unwrap_or_default(),
                ulimits: self.ulimit.iter().map(Into::into).collect(),
                ..pb::BuildOptions::default()
            }),
            ..pb::BuildOrder::default()
        })
    }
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
