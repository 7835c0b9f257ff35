//! The flags of `service update`.

use clap::Args;
use cluster_api::pb::Resolve;
use cluster_client::Failure;
use cluster_client::spec::publish::{Publish, Unpublish, publish, unpublish};
use cluster_client::spec::secret_flag::parse_mount;
use cluster_client::spec::value;
use cluster_types::{FileKind, FileMount, Mount, Route, Ulimit};

use super::host_access::DeviceUpdateFlags;
use super::mount;
use super::network::{NetworkFlag, network};
use super::placement::PlacementUpdateFlags;
use super::shared::SharedFlags;

/// Flags of `service update`. An `-add` flag replaces an existing entry with the same key.
#[derive(Debug, Clone, Default, Args)]
pub(crate) struct UpdateFlags {
    /// Set the image
    #[arg(long)]
    pub(super) image: Option<String>,
    /// Set the command's arguments (split into words like a shell command)
    #[arg(long, value_name = "ARGS", allow_hyphen_values = true)]
    pub(super) args: Option<String>,
    /// Number of tasks; for a job, the number that must complete
    #[arg(long, value_name = "N")]
    pub(super) replicas: Option<u64>,
    /// Replace the tasks even if nothing else changed
    #[arg(long)]
    pub(super) force: bool,
    /// Roll back to the previous spec, like `cluster service rollback`; cannot be combined with
    /// other changes
    #[arg(long)]
    pub(super) rollback: bool,
    /// Add or update a published port
    #[arg(long, value_name = "PORT", value_parser = publish)]
    pub(super) publish_add: Vec<Publish>,
    /// Remove a published port by its target (container) port
    #[arg(long, value_name = "TARGET", value_parser = unpublish)]
    pub(super) publish_rm: Vec<Unpublish>,
    /// Add or update an HTTP route: https://HOST[/PATH][,port=PORT][,OPTION…]
    #[arg(long, value_name = "URL")]
    pub(super) route_add: Vec<Route>,
    /// Remove an HTTP route
    #[arg(long, value_name = "URL")]
    pub(super) route_rm: Vec<Route>,
    /// Attach to a network: NAME, or name=back,alias=db,ip=ADDRESS
    #[arg(long, value_name = "NETWORK", value_parser = network)]
    pub(super) network_add: Vec<NetworkFlag>,
    /// Detach from a network
    #[arg(long, value_name = "NETWORK", value_parser = network)]
    pub(super) network_rm: Vec<NetworkFlag>,
    /// Add or update an environment variable
    #[arg(long, value_name = "KEY=VALUE")]
    pub(super) env_add: Vec<String>,
    /// Remove an environment variable
    #[arg(long, value_name = "KEY")]
    pub(super) env_rm: Vec<String>,
    /// Add a secret, or update its version, target or owner
    #[arg(long, value_name = "SECRET", value_parser = |text: &str| parse_mount(FileKind::Secret, text))]
    pub(super) secret_add: Vec<FileMount>,
    /// Remove a secret
    #[arg(long, value_name = "SECRET")]
    pub(super) secret_rm: Vec<String>,
    /// Add a config, or update its version, target or owner
    #[arg(long, value_name = "CONFIG", value_parser = |text: &str| parse_mount(FileKind::Config, text))]
    pub(super) config_add: Vec<FileMount>,
    /// Remove a config
    #[arg(long, value_name = "CONFIG")]
    pub(super) config_rm: Vec<String>,
    /// Add or update a mount
    #[arg(long, value_name = "MOUNT", value_parser = mount::mount)]
    pub(super) mount_add: Vec<Mount>,
    /// Remove a mount by its target path
    #[arg(long, value_name = "TARGET")]
    pub(super) mount_rm: Vec<String>,
    /// Add or update a service label
    #[arg(long, value_name = "KEY=VALUE", value_parser = value::pair)]
    pub(super) label_add: Vec<(String, String)>,
    /// Remove a service label
    #[arg(long, value_name = "KEY")]
    pub(super) label_rm: Vec<String>,
    /// Add or update a container label
    #[arg(long, value_name = "KEY=VALUE", value_parser = value::pair)]
    pub(super) container_label_add: Vec<(String, String)>,
    /// Remove a container label
    #[arg(long, value_name = "KEY")]
    pub(super) container_label_rm: Vec<String>,
    /// Add an entry to /etc/hosts
    #[arg(long, value_name = "NAME:ADDRESS", value_parser = value::host)]
    pub(super) host_add: Vec<String>,
    /// Remove an entry from /etc/hosts
    #[arg(long, value_name = "NAME[:ADDRESS]")]
    pub(super) host_rm: Vec<String>,
    /// Add a custom DNS server
    #[arg(long, value_name = "ADDRESS")]
    pub(super) dns_add: Vec<String>,
    /// Remove a custom DNS server
    #[arg(long, value_name = "ADDRESS")]
    pub(super) dns_rm: Vec<String>,
    /// Add a DNS search domain
    #[arg(long, value_name = "DOMAIN")]
    pub(super) dns_search_add: Vec<String>,
    /// Remove a DNS search domain
    #[arg(long, value_name = "DOMAIN")]
    pub(super) dns_search_rm: Vec<String>,
    /// Add a DNS resolver option
    #[arg(long, value_name = "OPTION")]
    pub(super) dns_option_add: Vec<String>,
    /// Remove a DNS resolver option
    #[arg(long, value_name = "OPTION")]
    pub(super) dns_option_rm: Vec<String>,
    /// Add a supplementary group
    #[arg(long, value_name = "GROUP")]
    pub(super) group_add: Vec<String>,
    /// Remove a supplementary group
    #[arg(long, value_name = "GROUP")]
    pub(super) group_rm: Vec<String>,
    /// Add a Linux capability
    #[arg(long, value_name = "CAPABILITY", value_parser = value::capability)]
    pub(super) cap_add: Vec<String>,
    /// Drop a Linux capability
    #[arg(long, value_name = "CAPABILITY", value_parser = value::capability)]
    pub(super) cap_drop: Vec<String>,
    /// Add or update a kernel parameter
    #[arg(long, value_name = "KEY=VALUE", value_parser = value::pair)]
    pub(super) sysctl_add: Vec<(String, String)>,
    /// Remove a kernel parameter
    #[arg(long, value_name = "KEY")]
    pub(super) sysctl_rm: Vec<String>,
    /// Add or update a ulimit
    #[arg(long, value_name = "LIMIT", value_parser = value::ulimit)]
    pub(super) ulimit_add: Vec<Ulimit>,
    /// Remove a ulimit
    #[arg(long, value_name = "NAME")]
    pub(super) ulimit_rm: Vec<String>,
    #[command(flatten)]
    pub(super) devices: DeviceUpdateFlags,
    #[command(flatten)]
    pub(super) places: PlacementUpdateFlags,
    #[command(flatten)]
    pub(super) shared: SharedFlags,
}

impl UpdateFlags {
    /// Fails if an unsupported flag was given.
    pub(crate) fn check(&self) -> Result<(), Failure> {
        self.shared.check()
    }

    /// Returns whether `--rollback` was given.
    pub(crate) fn rolls_back(&self) -> bool {
        self.rollback
    }

    /// Returns whether the image tag is resolved to a digest.
    pub(crate) fn resolve(&self) -> Resolve {
        self.shared.resolve(self.image.is_some())
    }

    /// Returns whether any network is removed.
    pub(crate) fn removes_networks(&self) -> bool {
        !self.network_rm.is_empty()
    }

    /// Returns the names of the networks that are added or removed.
    pub(crate) fn networks(&self) -> impl Iterator<Item = &str> {
        self.network_add.iter().chain(&self.network_rm).filter_map(NetworkFlag::reference)
    }
}
