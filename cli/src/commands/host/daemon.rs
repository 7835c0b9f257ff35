//! `cluster daemon`: parses the daemon's flags and starts it. The daemon itself is in the
//! `cluster-daemon` crate.

use std::net::SocketAddr;
use std::path::PathBuf;

use clap::{Args, ValueEnum};
use cluster_client::Failure;
use cluster_host::DaemonError;
use cluster_host::config::{LogFormat, Settings};

/// Arguments of `cluster daemon`. Flags override the configuration file, which overrides the
/// defaults.
#[derive(Debug, Args)]
pub(crate) struct Daemon {
    /// Configuration file in TOML, with the flag names as keys [default: /etc/cluster/config.toml]
    #[arg(long, value_name = "FILE", env = "CLUSTER_CONFIG")]
    config: Option<PathBuf>,
    /// Directory for the daemon's state [default: /var/lib/cluster]
    #[arg(long, value_name = "DIR", env = "CLUSTER_DATA_DIR")]
    data_dir: Option<PathBuf>,
    /// Path of the API socket [default: /run/cluster/api.sock]
    #[arg(long, value_name = "PATH", env = "CLUSTER_SOCKET")]
    socket: Option<PathBuf>,
    /// Address on which a manager listens [default: 0.0.0.0:4740]
    #[arg(long, value_name = "ADDRESS:PORT", env = "CLUSTER_LISTEN_ADDR")]
    listen_addr: Option<SocketAddr>,
    /// Address at which other nodes reach this node [default: auto-detected]
    #[arg(long, value_name = "HOST[:PORT]", env = "CLUSTER_ADVERTISE_ADDR")]
    advertise_addr: Option<String>,
    /// Serve /metrics (Prometheus) and /healthz on this address, without authentication [default:
    /// disabled]
    #[arg(long, value_name = "ADDRESS:PORT", env = "CLUSTER_METRICS_ADDR")]
    metrics_addr: Option<SocketAddr>,
    /// Serve the Docker API over TLS on this address. Clients need a certificate from
    /// `cluster context docker create` [default: disabled]
    #[arg(long, value_name = "ADDRESS:PORT", env = "CLUSTER_DOCKER_ADDR")]
    docker_addr: Option<SocketAddr>,
    /// Format of the daemon's log
    #[arg(long, value_enum, env = "CLUSTER_LOG_FORMAT")]
    log_format: Option<Format>,
    /// Skip TLS verification and allow plain HTTP for this registry (HOST[:PORT] or CIDR)
    #[arg(long, value_name = "REGISTRY", env = "CLUSTER_INSECURE_REGISTRIES", value_delimiter = ',')]
    insecure_registry: Vec<String>,
    /// Registry mirror to try first: URL for Docker Hub, or REGISTRY=URL for another registry
    #[arg(long, value_name = "URL", env = "CLUSTER_REGISTRY_MIRRORS", value_delimiter = ',')]
    registry_mirror: Vec<String>,
    /// Allow a registry's password to be sent to a token server on another host
    #[arg(long, value_name = "REGISTRY=HOST", env = "CLUSTER_REGISTRY_TOKEN_SERVERS", value_delimiter = ',')]
    registry_token_server: Vec<String>,
    /// Advertise a generic resource, such as a GPU: KIND=NAME for each instance, or KIND=COUNT
    #[arg(long, value_name = "KIND=NAME", env = "CLUSTER_GENERIC_RESOURCES", value_delimiter = ',')]
    generic_resource: Vec<String>,
    /// Lifetime of node certificates, in seconds
    #[arg(long, value_name = "SECONDS", env = "CLUSTER_CERTIFICATE_SECONDS", hide = true)]
    certificate_seconds: Option<u64>,
}

#[derive(Debug, Clone, Copy, ValueEnum)]
enum Format {
    /// Human-readable text
    Text,
    /// One JSON object per line
    Json,
}

impl Daemon {
    /// Runs the daemon until it is stopped.
    pub(crate) fn run(self) -> Result<(), Failure> {
        let file = Settings::read(self.config.as_deref()).map_err(config_failure)?;
        let config = self.settings().merge(file).into_config().map_err(config_failure)?;
        cluster_daemon::run(config).map_err(|error| match error {
            DaemonError::MissingRequirement { fix, .. } => {
                Failure::new("E0205", error.to_string()).fix(fix).note("The daemon was not started.")
            }
            error => Failure::new("E0204", format!("the daemon exited with an error: {error}")),
        })
    }

    fn settings(self) -> Settings {
        let format = |format| match format {
            Format::Text => LogFormat::Text,
            Format::Json => LogFormat::Json,
        };
        Settings {
            data_dir: self.data_dir.map(absolute_path),
            socket: self.socket.map(absolute_path),
            listen_addr: self.listen_addr,
            advertise_addr: self.advertise_addr,
            metrics_addr: self.metrics_addr,
            docker_addr: self.docker_addr,
            log_format: self.log_format.map(format),
            insecure_registries: Some(self.insecure_registry).filter(|registries| !registries.is_empty()),
            registry_mirrors: Some(self.registry_mirror).filter(|mirrors| !mirrors.is_empty()),
            registry_token_servers: Some(self.registry_token_server).filter(|servers| !servers.is_empty()),
            generic_resources: Some(self.generic_resource).filter(|resources| !resources.is_empty()),
            certificate_seconds: self.certificate_seconds,
        }
    }
}

/// Makes a path absolute, because the daemon's child processes may have a different working
/// directory.
fn absolute_path(path: PathBuf) -> PathBuf {
    std::path::absolute(&path).unwrap_or(path)
}

fn config_failure(error: cluster_host::config::ConfigError) -> Failure {
    Failure::new("E0203", error.to_string().trim_end()).note("The daemon was not started.")
}
