//! The flags of `service create`, and their conversion to a service spec.

use std::path::PathBuf;

use clap::Args;
use cluster_api::pb::Resolve;
use cluster_client::Failure;
use cluster_client::spec::publish::{Publish, publish};
use cluster_client::spec::secret_flag::parse_mount;
use cluster_client::spec::value;
use cluster_types::{ContainerSpec, FileKind, FileMount, Mount, Route, ServiceSpec, TaskSpec, Ulimit};

use super::host_access::DeviceFlags;
use super::job::{Mode, mode};
use super::network::{NetworkFlag, NetworkIds, attach, network};
use super::placement::PlacementCreateFlags;
use super::shared::SharedFlags;
use super::{env, mount};

/// Flags of `service create`.
#[derive(Debug, Clone, Args)]
pub(crate) struct CreateFlags {
    /// Service name [default: generated from the image name]
    #[arg(long)]
    name: Option<String>,
    /// Number of tasks; for a job, the number that must complete
    #[arg(long, value_name = "N")]
    replicas: Option<u64>,
    /// Service mode: replicated (a fixed number of tasks), global (one task per node), or
    /// replicated-job or global-job (tasks that run to completion)
    #[arg(long, value_name = "MODE", value_parser = mode, default_value = "replicated", hide_default_value = true)]
    mode: Mode,
    /// Publish a port or port range on every node: [PUBLISHED:]TARGET[/udp]. To publish only on the
    /// tasks' nodes: mode=host,target=80,published=8080
    #[arg(short, long, value_name = "PORT", value_parser = publish)]
    publish: Vec<Publish>,
    /// Route HTTP requests from every host to the service:
    /// https://HOST[/PATH][,port=PORT][,OPTION…]. An https:// route gets a certificate; use http://
    /// for no TLS
    #[arg(long, value_name = "URL")]
    route: Vec<Route>,
    /// Set an environment variable; KEY alone copies the value from your environment
    #[arg(short, long, value_name = "KEY=VALUE")]
    env: Vec<String>,
    /// Read environment variables from a file
    #[arg(long, value_name = "FILE")]
    env_file: Vec<PathBuf>,
    /// Add a mount, such as type=bind,source=/data,target=/data,readonly
    #[arg(long, value_name = "MOUNT", value_parser = mount::mount)]
    mount: Vec<Mount>,
    /// Mount a secret: NAME, or source=db,target=/etc/db,uid=100,gid=100,mode=0400
    #[arg(long, value_name = "SECRET", value_parser = |text: &str| parse_mount(FileKind::Secret, text))]
    secret: Vec<FileMount>,
    /// Mount a config: NAME, or source=web,target=/etc/nginx/nginx.conf
    #[arg(long, value_name = "CONFIG", value_parser = |text: &str| parse_mount(FileKind::Config, text))]
    config: Vec<FileMount>,
    /// Attach to a network instead of the default one: NAME, or name=back,alias=db,ip=ADDRESS. Use
    /// host for the host's network, none for no network, or service:NAME to share the network of
    /// another service's containers
    #[arg(long, alias = "net", value_name = "NETWORK", value_parser = network)]
    network: Vec<NetworkFlag>,
    /// Set a service label
    #[arg(short, long, value_name = "KEY=VALUE", value_parser = value::pair)]
    label: Vec<(String, String)>,
    /// Set a container label
    #[arg(long, value_name = "KEY=VALUE", value_parser = value::pair)]
    container_label: Vec<(String, String)>,
    /// Add an entry to /etc/hosts
    #[arg(long = "host", id = "extra_host", value_name = "NAME:ADDRESS", value_parser = value::host)]
    host: Vec<String>,
    /// Set a custom DNS server
    #[arg(long, value_name = "ADDRESS")]
    dns: Vec<String>,
    /// Set a DNS search domain
    #[arg(long, value_name = "DOMAIN")]
    dns_search: Vec<String>,
    /// Set a DNS resolver option, such as timeout:2
    #[arg(long, value_name = "OPTION")]
    dns_option: Vec<String>,
    /// Add a supplementary group
    #[arg(long, value_name = "GROUP")]
    group: Vec<String>,
    /// Add a Linux capability
    #[arg(long, value_name = "CAPABILITY", value_parser = value::capability)]
    cap_add: Vec<String>,
    /// Drop a Linux capability
    #[arg(long, value_name = "CAPABILITY", value_parser = value::capability)]
    cap_drop: Vec<String>,
    /// Set a kernel parameter
    #[arg(long, value_name = "KEY=VALUE", value_parser = value::pair)]
    sysctl: Vec<(String, String)>,
    /// Set a ulimit, such as nofile=1024:4096
    #[arg(long, value_name = "LIMIT", value_parser = value::ulimit)]
    ulimit: Vec<Ulimit>,
    #[command(flatten)]
    devices: DeviceFlags,
    #[command(flatten)]
    places: PlacementCreateFlags,
    #[command(flatten)]
    shared: SharedFlags,
    /// Image to run, followed by the arguments for its command
    #[arg(value_name = "IMAGE", required = true, num_args = 1.., trailing_var_arg = true)]
    image: Vec<String>,
}

impl CreateFlags {
    /// Returns the names of the variables that are set with `--env`, rather than in a file.
    pub(crate) fn inline_variables(&self) -> Vec<String> {
        self.env.iter().map(|variable| env::key(variable).to_owned()).collect()
    }

    /// Fails if an unsupported flag was given.
    pub(crate) fn check(&self) -> Result<(), Failure> {
        self.shared.check()
    }

    /// Returns whether the image tag is resolved to a digest.
    pub(crate) fn resolve(&self) -> Resolve {
        self.shared.resolve(true)
    }

    /// Returns the names of the networks given with `--network`.
    pub(crate) fn networks(&self) -> impl Iterator<Item = &str> {
        self.network.iter().filter_map(NetworkFlag::reference)
    }

    /// Builds the spec. `made_up` is the suffix of the generated name if `--name` was not given.
    pub(crate) fn spec(self, made_up: &str, networks: &NetworkIds) -> Result<ServiceSpec, Failure> {
        let (image, args) = self.image.split_first().ok_or_else(|| Failure::usage("an image is required"))?;
        let mode = self.mode.with_replicas(self.replicas).map_err(Failure::usage)?;
        let (placement, generic) = self.places.into_parts();
        let mut container = ContainerSpec {
            image: image.clone(),
            args: args.to_vec(),
            env: env::variables(&self.env_file, &self.env)?,
            groups: self.group,
            labels: self.container_label.into_iter().collect(),
            mounts: self.mount,
            values: [self.secret, self.config].concat(),
            hosts: self.host,
            dns: self.dns,
            dns_search: self.dns_search,
            dns_options: self.dns_option,
            cap_add: self.cap_add,
            cap_drop: self.cap_drop,
            ulimits: self.ulimit,
            sysctls: self.sysctl.into_iter().collect(),
            ..ContainerSpec::default()
        };
        self.devices.apply(&mut container);
        let mut spec = ServiceSpec {
            name: self.name.unwrap_or_else(|| generated_name(image, made_up)),
            labels: self.label.into_iter().collect(),
            task: TaskSpec { container, placement, generic, ..TaskSpec::default() },
            mode,
            ports: self.publish.into_iter().flat_map(|publish| publish.0).collect(),
            routes: self.route,
            ..ServiceSpec::default()
        };
        attach(&mut spec.task, &self.network, networks)?;
        self.shared.apply(&mut spec).map_err(Failure::usage)?;
        Ok(spec)
    }
}

/// Generates a name such as `nginx-x7k2` from `docker.io/library/nginx:1.27`.
fn generated_name(image: &str, made_up: &str) -> String {
    let last = image.split('@').next().unwrap_or(image).rsplit('/').next().unwrap_or(image);
    let word: String = last.split(':').next().unwrap_or(last).chars().filter(|c| c.is_ascii_alphanumeric() || *c == '-').take(40).collect();
    let word = word.trim_matches('-').to_ascii_lowercase();
    if word.is_empty() { format!("service-{made_up}") } else { format!("{word}-{made_up}") }
}
