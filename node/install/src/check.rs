//! Preflight checks that determine whether this host can become a node. They change nothing on the
//! host. Each result is reported as soon as it is known, and the final error lists all failed
//! checks.

use std::path::Path;
use std::process::Stdio;

use cluster_api::status::code;
use cluster_api::{ApiError, Identity, pb};
use cluster_client::{Exit, Failure, call_with_timeout};
use cluster_host::config::DaemonConfig;
use cluster_host::{DaemonError, machine};
use cluster_membership::{IdentityStore, Keyring, preflight};
use cluster_types::{Protocol, REGISTRY_PORT, Scheme};
use nix::sys::statvfs::statvfs;

use crate::{Reporter, service};
use cluster_client::setup::{BINARY_PATH, HostState, NewCluster, ReportLine, SetupRole, StepStatus};

/// The minimum free space for images and logs.
const MIN_FREE_DISK_BYTES: u64 = 1 << 30;
/// The path whose file system is checked for free space.
const DISK_CHECK_PATH: &str = "/var/lib";

/// Runs all checks.
pub(crate) async fn check(part: &SetupRole, tell: Reporter<'_>) -> Result<HostState, Failure> {
    let host_state = host_state(part).await?;
    if !host_state.node.is_empty() {
        tell(ReportLine::new(StepStatus::Ok, "cluster", "this host is already a member"));
        return Ok(host_state);
    }
    let config = service::config()?;
    let mut found = Findings { tell, failures: Vec::new() };
    found.record("program", check_binary().await);
    found.record("kernel", kernel().await);
    found.record("disk", disk());
    found.record("manager port", preflight::port(&config).await.map_err(to_failure));
    let commands = firewall(&config, part, tell).await;
    let network = network(&config, part, tell).await.map_err(|failure| commands.into_iter().fold(failure, Failure::fix));
    found.failures.extend(network.err().inspect(|failure| tell(ReportLine::new(StepStatus::Fail, "network", failure.what.clone()))));
    found.finish().map(|()| host_state)
}

/// Reports check results and collects the failures.
struct Findings<'a> {
    tell: Reporter<'a>,
    failures: Vec<Failure>,
}

impl Findings<'_> {
    fn record(&mut self, check: &str, result: Result<String, Failure>) {
        match result {
            Ok(result) => (self.tell)(ReportLine::new(StepStatus::Ok, check, result)),
            Err(failure) => {
                (self.tell)(ReportLine::new(StepStatus::Fail, check, failure.what.clone()));
                self.failures.push(failure);
            }
        }
    }

    /// Returns a single failure unchanged, or combines several into one with all their fixes.
    fn finish(mut self) -> Result<(), Failure> {
        let Some(first) = self.failures.pop() else { return Ok(()) };
        if self.failures.is_empty() {
            return Err(first);
        }
        self.failures.push(first);
        let all = Failure::new("E0207", format!("{} checks failed", self.failures.len()));
        Err(self.failures.into_iter().fold(all, |all, failure| {
            let all = all.cause(failure.what);
            failure.fixes.into_iter().fold(all, Failure::fix)
        }))
    }
}

/// Returns this host's membership in the requested cluster.
///
/// Fails if the host belongs to another cluster.
pub(crate) async fn host_state(part: &SetupRole) -> Result<HostState, Failure> {
    let hostname = machine::hostname();
    let (ids, is_locked) = match membership_of_daemon().await {
        Some(Ok(ids)) => (ids, false),
        Some(Err(failure)) if failure.code.as_deref() == Some(code::LOCKED) && matches!(part, SetupRole::Further { .. }) => {
            (membership_on_disk()?, true)
        }
        // A manager that has missed an upgrade exits soon after each start.
        Some(Err(failure)) if failure.exit != Exit::Unavailable => return Err(failure),
        Some(Err(_)) | None => (membership_on_disk()?, false),
    };
    let Some((cluster, node)) = ids else { return Ok(HostState { hostname, ..HostState::default() }) };
    let member = HostState { hostname, node, was_member: true, is_locked, ..HostState::default() };
    let found = match part {
        SetupRole::Further { cluster: wanted, .. } => (*wanted == cluster).then_some(member),
        SetupRole::First(wanted) => local_cluster_name()
            .await
            .filter(|name| wanted.name.is_empty() || wanted.name == *name)
            .map(|cluster| HostState { cluster, ..member }),
    };
    found.ok_or_else(|| {
        let failure = Failure::new("E0103", "this host already belongs to another cluster");
        failure.fix("leave that cluster first by running this on the host: cluster leave").note("Nothing was changed.")
    })
}

/// Returns the name of the cluster, if this host is one of its managers.
async fn local_cluster_name() -> Option<String> {
    let client = service::client().await.ok()?;
    Some(call_with_timeout(client.control().get_cluster(pb::GetClusterRequest {})).await.ok()?.name)
}

/// The IDs of the cluster and of the node, if the host is a member.
type Membership = Option<(String, String)>;

/// Asks the daemon, if it is running.
async fn membership_of_daemon() -> Option<Result<Membership, Failure>> {
    service::daemon_pid().await?;
    let status = async { call_with_timeout(service::client().await?.local()?.status(pb::StatusRequest {})).await };
    Some(status.await.map(|status| Some((status.cluster_id, status.node_id)).filter(|(_, node)| !node.is_empty())))
}

fn membership_on_disk() -> Result<Membership, Failure> {
    let directory = service::config()?.data_dir;
    let Some(certificate) = IdentityStore::new(&directory, &Keyring::open(&directory)?).certificate()? else { return Ok(None) };
    let identity = Identity::from_pem(&certificate).map_err(|error| Failure::new("E0107", error.to_string()))?;
    Ok(Some((identity.cluster.to_string(), identity.node.to_string())))
}

/// Checks that no daemon is running from another path, because setup does not replace such an
/// installation.
async fn check_binary() -> Result<String, Failure> {
    let Some(pid) = service::daemon_pid().await else { return Ok(format!("will be installed as {BINARY_PATH}")) };
    let runs = std::fs::read_link(format!("/proc/{pid}/exe"))?.display().to_string();
    if runs.trim_end_matches(" (deleted)") == BINARY_PATH {
        return Ok(format!("{BINARY_PATH} is already running, and this host is not in a cluster"));
    }
    Err(Failure::new("E0208", format!("another daemon is already running, from {runs}")).fix(format!("stop it first: kill {pid}")))
}

async fn kernel() -> Result<String, Failure> {
    if lacks_nft() {
        preflight::runtime().map_err(to_failure)?;
        let missing = Failure::new("E0205", "`nft` is not installed, and apt-get is not available to install it");
        return if Path::new("/usr/bin/apt-get").exists() {
            Ok("nftables is missing: apt-get will install it".to_owned())
        } else {
            Err(missing.fix("install the nftables package on the host"))
        };
    }
    preflight::host().await.map_err(to_failure)?;
    Ok("overlay, veth, vxlan and nftables".to_owned())
}

/// Returns the Debian packages that the host lacks and that setup will install.
pub(crate) fn missing_packages() -> Vec<&'static str> {
    let lacks_roots = Path::new("/usr/bin/apt-get").exists() && !Path::new("/etc/ssl/certs/ca-certificates.crt").exists();
    [("nftables", lacks_nft()), ("ca-certificates", lacks_roots)].into_iter().filter_map(|(name, lacks)| lacks.then_some(name)).collect()
}

/// Returns whether `nft` is missing.
pub(crate) fn lacks_nft() -> bool {
    let tried = std::process::Command::new("nft").arg("--version").stdout(Stdio::null()).stderr(Stdio::null()).status();
    tried.is_err()
}

fn disk() -> Result<String, Failure> {
    let disk = statvfs(DISK_CHECK_PATH).map_err(|error| Failure::new("E0206", format!("{DISK_CHECK_PATH}: {error}")))?;
    let free = disk.blocks_available() * disk.fragment_size();
    let words = format!("{:.1} GiB free in {DISK_CHECK_PATH}", free as f64 / f64::from(1 << 30));
    if free >= MIN_FREE_DISK_BYTES {
        Ok(words)
    } else {
        Err(Failure::new("E0209", format!("only {words}")).fix("make at least 1 GiB available"))
    }
}

/// Reports a warning for each firewall that blocks ports by default, with the commands that open
/// the cluster's ports. Also returns those warnings, to be suggested as fixes if the network check
/// fails.
async fn firewall(config: &DaemonConfig, part: &SetupRole, tell: Reporter<'_>) -> Vec<String> {
    let (SetupRole::First(NewCluster { data_port, .. }) | SetupRole::Further { data_port, .. }) = part;
    let data_port = u16::try_from(*data_port).ok().filter(|port| *port != 0).unwrap_or_else(preflight::default_data_port);
    let tcp = [config.listen.port(), REGISTRY_PORT, Scheme::Http.port(), Scheme::Https.port()].map(|port| (port, Protocol::Tcp));
    // Ignore errors, because firewall rules cannot be listed until nftables is installed. The
    // daemon's own checks will detect a blocked port later.
    let firewalls = preflight::port_commands(
        &[&tcp[..], &cluster_types::overlay::OverlayPorts::around(data_port).map(|port| (port, Protocol::Udp))].concat(),
    )
    .await
    .unwrap_or_default();
    let fix = |found: preflight::PortCommands| {
        let save = if found.persistent { "" } else { ", then save the rules" };
        let fix =
            format!("{} is active; unless you have opened the cluster's ports, run: {}{save}", found.firewall, found.commands.join(" && "));
        tell(ReportLine::new(StepStatus::Warn, "firewall", &fix));
        fix
    };
    firewalls.into_iter().map(fix).collect()
}

async fn network(config: &DaemonConfig, part: &SetupRole, tell: Reporter<'_>) -> Result<(), Failure> {
    let told = |told: pb::JoinResponse| tell(told.into());
    let checked = match part.clone() {
        SetupRole::First(first) => preflight::init(config, &first.into(), &told).await,
        SetupRole::Further { token, address, advertise, .. } => {
            preflight::join(config, &pb::JoinRequest { token, address, advertise_address: advertise }, &told).await
        }
    };
    checked.map_err(to_failure)
}

fn to_failure(error: DaemonError) -> Failure {
    match error {
        DaemonError::MissingRequirement { fix, .. } => Failure::new("E0205", error.to_string()).fix(fix),
        error => ApiError::from(error).into(),
    }
}
