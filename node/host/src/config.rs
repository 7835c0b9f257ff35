//! The daemon's configuration. Flags and environment variables override the configuration file,
//! which overrides the defaults.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use cluster_api::{DEFAULT_DATA_DIR, DEFAULT_PORT, DEFAULT_SOCKET};
use cluster_image::Mirror;
use cluster_types::{GenericPools, limits};
use serde::{Deserialize, Serialize};

use crate::generic_resources;

/// The default path of the configuration file. The file is optional.
pub const DEFAULT_FILE: &str = "/etc/cluster/config.toml";
/// The directories that hold registry certificates, with one subdirectory per registry. Docker's
/// directory is included.
pub const CERTIFICATE_DIRS: [&str; 2] = ["/etc/cluster/certs.d", "/etc/docker/certs.d"];

/// The format of the daemon's log.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum LogFormat {
    /// Human-readable text.
    #[default]
    Text,
    /// One JSON object per line.
    Json,
}

/// The settings of the configuration file. The keys have the same names as the flags.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "kebab-case")]
pub struct Settings {
    /// Directory of the daemon's state.
    pub data_dir: Option<PathBuf>,
    /// Path of the unix socket.
    pub socket: Option<PathBuf>,
    /// Address and port that a manager listens on.
    pub listen_addr: Option<SocketAddr>,
    /// The `HOST[:PORT]` at which other nodes reach this node.
    pub advertise_addr: Option<String>,
    /// Address and port on which to serve `/metrics` and `/healthz`.
    pub metrics_addr: Option<SocketAddr>,
    /// Address and port on which to serve the Docker API over TLS.
    pub docker_addr: Option<SocketAddr>,
    /// The log format.
    pub log_format: Option<LogFormat>,
    /// Registries, as `host[:port]` or subnets, whose certificates are not verified and that may
    /// use plain HTTP.
    #[serde(alias = "insecure-registry")]
    pub insecure_registries: Option<Vec<String>>,
    /// Mirrors, each as `URL` for Docker Hub or as `REGISTRY=URL`.
    #[serde(alias = "registry-mirror")]
    pub registry_mirrors: Option<Vec<String>>,
    /// Token servers that may receive a registry's password, each as `REGISTRY=HOST[:PORT]`.
    #[serde(alias = "registry-token-server")]
    pub registry_token_servers: Option<Vec<String>>,
    /// Generic resources of the machine, each as `KIND=NAME` or `KIND=NUMBER`.
    #[serde(alias = "generic-resource")]
    pub generic_resources: Option<Vec<String>>,
    /// The lifetime of node certificates, in seconds. Defaults to 90 days; tests use short
    /// lifetimes.
    pub certificate_seconds: Option<u64>,
}

/// The validated configuration of a daemon, with defaults applied.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DaemonConfig {
    /// Directory of the daemon's state.
    pub data_dir: PathBuf,
    /// Path of the unix socket.
    pub socket: PathBuf,
    /// Address and port that a manager listens on.
    pub listen: SocketAddr,
    /// The `HOST[:PORT]` at which other nodes reach this node. Detected automatically if `None`.
    pub advertise: Option<String>,
    /// The address of the metrics endpoint, or `None` to disable it.
    pub metrics: Option<SocketAddr>,
    /// The address of the Docker API's TLS listener, or `None` to disable it.
    pub docker: Option<SocketAddr>,
    /// The log format.
    pub log_format: LogFormat,
    /// Registries whose certificates are not verified and that may use plain HTTP.
    pub insecure_registries: Vec<String>,
    /// Mirrors of registries, in the order in which they are tried.
    pub registry_mirrors: Vec<Mirror>,
    /// Pairs of a registry and a token server that may receive its password.
    pub registry_token_servers: Vec<(String, String)>,
    /// Generic resources of the machine.
    pub generic: GenericPools,
    /// The lifetime of node certificates.
    pub certificate_life: std::time::Duration,
}

/// An error in loading the configuration.
#[derive(Debug, thiserror::Error)]
pub enum ConfigError {
    /// The file cannot be read. A missing default file is not an error.
    #[error("cannot read the configuration file {path}: {source}")]
    Read {
        /// The file.
        path: PathBuf,
        /// The I/O error.
        source: std::io::Error,
    },
    /// The file cannot be parsed.
    #[error("invalid configuration file {path}: {reason}")]
    Parse {
        /// The file.
        path: PathBuf,
        /// The parse error, with its line and column.
        reason: String,
    },
    /// A setting has an invalid value.
    #[error("{setting}: {reason}")]
    Value {
        /// The name of the setting.
        setting: &'static str,
        /// The reason the value is invalid.
        reason: String,
    },
}

impl Settings {
    /// Reads a configuration file. A missing default file is treated as empty.
    ///
    /// # Errors
    /// The file cannot be read or parsed.
    pub fn read(path: Option<&Path>) -> Result<Self, ConfigError> {
        let (file, asked) = path.map_or((Path::new(DEFAULT_FILE), false), |path| (path, true));
        match std::fs::read_to_string(file) {
            Ok(text) => toml::from_str(&text).map_err(|error| ConfigError::Parse { path: file.to_owned(), reason: error.to_string() }),
            Err(error) if error.kind() == std::io::ErrorKind::NotFound && !asked => Ok(Self::default()),
            Err(source) => Err(ConfigError::Read { path: file.to_owned(), source }),
        }
    }

    /// Merges these settings with those of `file`. Values set in `self` take precedence.
    #[must_use]
    pub fn merge(self, file: Self) -> Self {
        Self {
            data_dir: self.data_dir.or(file.data_dir),
            socket: self.socket.or(file.socket),
            listen_addr: self.listen_addr.or(file.listen_addr),
            advertise_addr: self.advertise_addr.or(file.advertise_addr),
            metrics_addr: self.metrics_addr.or(file.metrics_addr),
            docker_addr: self.docker_addr.or(file.docker_addr),
            log_format: self.log_format.or(file.log_format),
            insecure_registries: self.insecure_registries.or(file.insecure_registries),
            registry_mirrors: self.registry_mirrors.or(file.registry_mirrors),
            registry_token_servers: self.registry_token_servers.or(file.registry_token_servers),
            generic_resources: self.generic_resources.or(file.generic_resources),
            certificate_seconds: self.certificate_seconds.or(file.certificate_seconds),
        }
    }

    /// Validates the settings and applies the defaults.
    ///
    /// # Errors
    /// A setting has an invalid value.
    pub fn into_config(self) -> Result<DaemonConfig, ConfigError> {
        /// Certificates with a shorter lifetime would be renewed constantly.
        const MIN_CERTIFICATE_SECONDS: u64 = 10;
        const NINETY_DAYS: u64 = 90 * 24 * 3600;
        let longest = limits::MAX_CERTIFICATE_LIFETIME.as_secs();
        let seconds = self.certificate_seconds.unwrap_or(NINETY_DAYS);
        if seconds > longest {
            // The managers remember a removed node only for this long. A certificate with a longer
            // lifetime would still be valid after its node's removal had been forgotten.
            let reason = format!("{seconds} s exceeds the maximum of {longest} s (a year)");
            return Err(ConfigError::Value { setting: "certificate-seconds", reason });
        }
        if seconds < MIN_CERTIFICATE_SECONDS {
            let reason = format!("{seconds} s is below the minimum of {MIN_CERTIFICATE_SECONDS} s");
            return Err(ConfigError::Value { setting: "certificate-seconds", reason });
        }
        for (setting, path) in [("data-dir", &self.data_dir), ("socket", &self.socket)] {
            if let Some(path) = path.as_ref().filter(|path| !path.is_absolute()) {
                // A relative path would depend on the working directory of the service manager or
                // shell that starts the daemon.
                let reason = format!("`{}` must be an absolute path", path.display());
                return Err(ConfigError::Value { setting, reason });
            }
        }
        let generic = generic_resources::parse_pools(&self.generic_resources.unwrap_or_default())
            .map_err(|reason| ConfigError::Value { setting: "generic-resources", reason })?;
        let mirrors: Result<_, _> = self.registry_mirrors.iter().flatten().map(|mirror| mirror.parse()).collect();
        let registry_mirrors = mirrors.map_err(|reason| ConfigError::Value { setting: "registry-mirrors", reason })?;
        Ok(DaemonConfig {
            data_dir: self.data_dir.unwrap_or_else(|| DEFAULT_DATA_DIR.into()),
            socket: self.socket.unwrap_or_else(|| DEFAULT_SOCKET.into()),
            listen: self.listen_addr.unwrap_or_else(|| SocketAddr::from(([0, 0, 0, 0], DEFAULT_PORT))),
            advertise: self.advertise_addr,
            metrics: self.metrics_addr,
            docker: self.docker_addr,
            log_format: self.log_format.unwrap_or_default(),
            insecure_registries: self.insecure_registries.unwrap_or_default(),
            registry_mirrors,
            registry_token_servers: self
                .registry_token_servers
                .iter()
                .flatten()
                .map(|pair| parse_token_server(pair))
                .collect::<Result<_, _>>()?,
            generic,
            certificate_life: std::time::Duration::from_secs(seconds),
        })
    }
}

fn parse_token_server(text: &str) -> Result<(String, String), ConfigError> {
    let is_host = |host: &str| !host.is_empty() && !host.contains(['/', '=', ' ']);
    match text.split_once('=') {
        Some((registry, server)) if is_host(registry) && is_host(server) => Ok((registry.to_owned(), server.to_owned())),
        _ => Err(ConfigError::Value {
            setting: "registry-token-servers",
            reason: format!("invalid value `{text}`: expected REGISTRY=HOST[:PORT]"),
        }),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn flags_win_over_the_file_and_the_file_over_defaults() {
        let file: Settings = toml::from_str("socket = \"/a\"\nlisten-addr = \"127.0.0.1:1\"").unwrap();
        let flags = Settings { socket: Some("/b".into()), ..Settings::default() };
        let config = flags.merge(file).into_config().unwrap();
        assert_eq!(config.socket, PathBuf::from("/b"));
        assert_eq!(config.listen.port(), 1);
        assert_eq!(config.data_dir, PathBuf::from(DEFAULT_DATA_DIR));
    }

    #[test]
    fn errors_name_the_line_or_the_setting() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("config.toml");
        std::fs::write(&path, "sokcet = \"/a\"\n").unwrap();
        let error = Settings::read(Some(&path)).unwrap_err().to_string();
        assert!(error.contains("line 1") && error.contains("sokcet"), "{error}");
        assert!(Settings::read(Some(&dir.path().join("none"))).is_err());
        let wrong = Settings { certificate_seconds: Some(9), ..Settings::default() };
        assert!(wrong.into_config().unwrap_err().to_string().starts_with("certificate-seconds"));
        let wrong = Settings { certificate_seconds: Some(400 * 86_400), ..Settings::default() };
        assert!(wrong.into_config().unwrap_err().to_string().contains("a year"));
        let wrong: Settings = toml::from_str("registry-mirrors = [\"mirror.example\"]").unwrap();
        assert!(wrong.into_config().unwrap_err().to_string().starts_with("registry-mirrors: invalid mirror `mirror.example`"));
        let relative: Settings = toml::from_str("data-dir = \"state\"").unwrap();
        let error = relative.into_config().unwrap_err().to_string();
        assert!(error.starts_with("data-dir: `state`"), "{error}");
    }
}
