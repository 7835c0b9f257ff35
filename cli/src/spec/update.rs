//! The flags of `service update`.

use clap::Args;
use cluster_api::pb::Resolve;
use cluster_client::Failure;
use cluster_client::spec::given::given;
use cluster_client::spec::publish::{Publish, Unpublish, publish, unpublish};
use cluster_client::spec::value;
use cluster_types::{Mount, Route, Ulimit, ValueKind, ValueMount};

use super::isolation::OtherDevices;
use super::mount;
use super::network::{NetworkFlag, network};
use super::placement::Replaces;
use super::shared::Shared;

/// Flags of `service update`. `-add` replaces what has the same key.
#[derive(Debug, Clone, Default, Args)]
pub(crate) struct UpdateFlags {
    /// Image
    #[arg(long)]
    pub(super) image: Option<String>,
    /// Arguments of the command (words are split as a shell does)
    #[arg(long, value_name = "ARGS", allow_hyphen_values = true)]
    pub(super) args: Option<String>,
    /// Number of tasks; of a job: how many complete
    #[arg(long, value_name = "N")]
    pub(super) replicas: Option<u64>,
    /// Replace the tasks even if nothing else changed
    #[arg(long)]
    pub(super) force: bool,
    /// Go back to the spec before, as service rollback does; no other change goes with it
    #[arg(long)]
    pub(super) rollback: bool,
    /// Publish another port
    #[arg(long, value_name = "PORT", value_parser = publish)]
    pub(super) publish_add: Vec<Publish>,
    /// Stop publishing the container's port
    #[arg(long, value_name = "TARGET", value_parser = unpublish)]
    pub(super) publish_rm: Vec<Unpublish>,
    /// Add a route, or give one other options: https://HOST[/PATH][,port=PORT][,OPTION…]
    #[arg(long, value_name = "URL")]
    pub(super) route_add: Vec<Route>,
    /// Take a route away
    #[arg(long, value_name = "URL")]
    pub(super) route_rm: Vec<Route>,
    /// Take part in another network: its name, or name=back,alias=db,ip=ADDRESS
    #[arg(long, value_name = "NETWORK", value_parser = network)]
    pub(super) network_add: Vec<NetworkFlag>,
    /// Leave a network
    #[arg(long, value_name = "NETWORK", value_parser = network)]
    pub(super) network_rm: Vec<NetworkFlag>,
    /// Set an environment variable
    #[arg(long, value_name = "KEY=VALUE")]
    pub(super) env_add: Vec<String>,
    /// Take an environment variable away
    #[arg(long, value_name = "KEY")]
    pub(super) env_rm: Vec<String>,
    /// Give its containers a secret, or another version, target or owner of one
    #[arg(long, value_name = "SECRET", value_parser = |text: &str| given(ValueKind::Secret, text))]
    pub(super) secret_add: Vec<ValueMount>,
    /// Take a secret away
    #[arg(long, value_name = "SECRET")]
    pub(super) secret_rm: Vec<String>,
    /// Give its containers a config, or another version, target or owner of one
    #[arg(long, value_name = "CONFIG", value_parser = |text: &str| given(ValueKind::Config, text))]
    pub(super) config_add: Vec<ValueMount>,
    /// Take a config away
    #[arg(long, value_name = "CONFIG")]
    pub(super) config_rm: Vec<String>,
    /// Add a mount
    #[arg(long, value_name = "MOUNT", value_parser = mount::mount)]
    pub(super) mount_add: Vec<Mount>,
    /// Take the mount at this path of the container away
    #[arg(long, value_name = "TARGET")]
    pub(super) mount_rm: Vec<String>,
    /// Set a label of the service
    #[arg(long, value_name = "KEY=VALUE", value_parser = value::pair)]
    pub(super) label_add: Vec<(String, String)>,
    /// Take a label of the service away
    #[arg(long, value_name = "KEY")]
    pub(super) label_rm: Vec<String>,
    /// Set a label of the containers
    #[arg(long, value_name = "KEY=VALUE", value_parser = value::pair)]
    pub(super) container_label_add: Vec<(String, String)>,
    /// Take a label of the containers away
    #[arg(long, value_name = "KEY")]
    pub(super) container_label_rm: Vec<String>,
    /// Add a line of /etc/hosts
    #[arg(long, value_name = "NAME:ADDRESS", value_parser = value::host)]
    pub(super) host_add: Vec<String>,
    /// Take a line of /etc/hosts away
    #[arg(long, value_name = "NAME[:ADDRESS]")]
    pub(super) host_rm: Vec<String>,
    /// Add a name server
    #[arg(long, value_name = "ADDRESS")]
    pub(super) dns_add: Vec<String>,
    /// Take a name server away
    #[arg(long, value_name = "ADDRESS")]
    pub(super) dns_rm: Vec<String>,
    /// Add a domain in which names are looked for
    #[arg(long, value_name = "DOMAIN")]
    pub(super) dns_search_add: Vec<String>,
    /// Take such a domain away
    #[arg(long, value_name = "DOMAIN")]
    pub(super) dns_search_rm: Vec<String>,
    /// Add an option of the name resolver
    #[arg(long, value_name = "OPTION")]
    pub(super) dns_option_add: Vec<String>,
    /// Take an option of the name resolver away
    #[arg(long, value_name = "OPTION")]
    pub(super) dns_option_rm: Vec<String>,
    /// Add a supplementary group
    #[arg(long, value_name = "GROUP")]
    pub(super) group_add: Vec<String>,
    /// Take a supplementary group away
    #[arg(long, value_name = "GROUP")]
    pub(super) group_rm: Vec<String>,
    /// Add a capability beyond the default set
    #[arg(long, value_name = "CAPABILITY", value_parser = value::capability)]
    pub(super) cap_add: Vec<String>,
    /// Take a capability from the default set
    #[arg(long, value_name = "CAPABILITY", value_parser = value::capability)]
    pub(super) cap_drop: Vec<String>,
    /// Set a kernel parameter
    #[arg(long, value_name = "KEY=VALUE", value_parser = value::pair)]
    pub(super) sysctl_add: Vec<(String, String)>,
    /// Take a kernel parameter away
    #[arg(long, value_name = "KEY")]
    pub(super) sysctl_rm: Vec<String>,
    /// Set a limit of the process
    #[arg(long, value_name = "LIMIT", value_parser = value::ulimit)]
    pub(super) ulimit_add: Vec<Ulimit>,
    /// Take a limit of the process away
    #[arg(long, value_name = "NAME")]
    pub(super) ulimit_rm: Vec<String>,
    #[command(flatten)]
    pub(super) devices: OtherDevices,
    #[command(flatten)]
    pub(super) places: Replaces,
    #[command(flatten)]
    pub(super) shared: Shared,
}

impl UpdateFlags {
    /// Fails when a flag was given that is not honoured yet.
    pub(crate) fn check(&self) -> Result<(), Failure> {
        self.shared.check()
    }

    /// Whether the service goes back to the spec before.
    pub(crate) fn rolls_back(&self) -> bool {
        self.rollback
    }

    /// Whether the image's tag is looked up.
    pub(crate) fn resolve(&self) -> Resolve {
        self.shared.resolve(self.image.is_some())
    }

    /// Whether the service is to leave a network.
    pub(crate) fn leaves_networks(&self) -> bool {
        !self.network_rm.is_empty()
    }

    /// The networks that are named.
    pub(crate) fn networks(&self) -> impl Iterator<Item = &str> {
        self.network_add.iter().chain(&self.network_rm).filter_map(NetworkFlag::reference)
    }
}
