//! `cluster node add`: sets up remote hosts over ssh and joins them to the cluster. Every host is
//! checked before any is changed.

use std::net::{IpAddr, SocketAddr};
use std::time::{Duration, Instant};

use clap::Args;
use cluster_api::pb;
use cluster_api::status::code;
use cluster_client::spec::value;
use cluster_client::{Client, Destination, Exit, Failure, NodeView, call_with_timeout, request_id};
use cluster_types::{NodeState, Role};
use futures::future::join_all;

use crate::commands::batch::BatchResults;
use crate::print;
use crate::render::age::format_elapsed;
use crate::render::color::Colors;
use crate::render::sanitize::sanitize;
use crate::setup::{Machine, Machines, SshFlags};
use cluster_client::setup::{HostState, SetupRequest, SetupRole};

/// The timeout for a new node to become ready.
const READY_TIMEOUT: Duration = Duration::from_secs(300);
/// How long the hosts' join token is valid. It includes the upload of the binary.
const TOKEN_TTL_MS: u64 = 3_600_000;
/// The interval between readiness checks.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// Arguments of `cluster node add`.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  # Add two workers
  cluster node add root@10.0.0.4 root@10.0.0.5

  # Add two managers
  cluster node add --manager root@10.0.0.2 root@10.0.0.3

  # Add a labeled worker, using a specific ssh key
  cluster node add -i ~/.ssh/prod --label zone=b root@10.0.0.6")]
pub(crate) struct Add {
    /// Linux hosts to add over ssh, each as USER@HOST[:PORT]
    #[arg(required = true, value_name = "USER@HOST")]
    machines: Vec<Destination>,
    /// Add the hosts as managers instead of workers
    #[arg(long)]
    manager: bool,
    /// Set a label on each new node
    #[arg(long, value_name = "KEY=VALUE", value_parser = value::pair)]
    label: Vec<(String, String)>,
    /// Address or interface at which other nodes reach the host; must be an interface when adding
    /// several hosts [default: the HOST of USER@HOST]
    #[arg(long, value_name = "ADDRESS|INTERFACE")]
    advertise_addr: Option<String>,
    #[command(flatten)]
    access: SshFlags,
}

impl Add {
    /// Adds the hosts and prints their node IDs.
    pub(crate) async fn run(self, client: &Client) -> Result<(), Failure> {
        let part = self.join_parameters(client).await?;
        let machines = Machines::connect(&self.machines, &self.access).await?;
        let ready = machines.check(&part).await?;
        let (members, new): (Vec<_>, Vec<_>) = ready.into_iter().partition(|machine| machine.is_member);
        let mut added = join_all(new.into_iter().map(|machine| self.add(client, &part, machine))).await;
        // Handle hosts that are already members one at a time. Their daemons may need a restart,
        // and several managers must not be down at once.
        let mut members = members.into_iter();
        for machine in members.by_ref() {
            let node = self.add(client, &part, machine).await;
            let is_locked = node.as_ref().is_err_and(|failure| failure.code.as_deref() == Some(code::LOCKED));
            added.push(node);
            if is_locked {
                break;
            }
        }
        join_all(members.map(|machine| machine.link.close())).await;
        let mut each = BatchResults::default();
        for node in added {
            if let Some(node) = each.record(node) {
                print::data(&format!("{node}\n"))?;
            }
        }
        each.finish()
    }

    /// Fetches the join token and the other parameters that the hosts need to join.
    async fn join_parameters(&self, client: &Client) -> Result<SetupRole, Failure> {
        let advertise = self.advertise_addr.clone().unwrap_or_default();
        if self.machines.len() > 1 && (advertise.parse::<IpAddr>().is_ok() || advertise.parse::<SocketAddr>().is_ok()) {
            let failure = Failure::usage(format!("{} hosts cannot share the address {advertise}", self.machines.len()));
            return Err(failure.fix("specify an interface, such as --advertise-addr eth1, or add the hosts one at a time"));
        }
        let found = self.join_token(client).await?;
        let cluster = client.read(client.control().get_cluster(pb::GetClusterRequest {})).await?;
        let data_port = cluster.network.unwrap_or_default().data_port;
        let address = found.addresses.into_iter().next().ok_or_else(|| Failure::new("E0501", "no manager has reported its address"))?;
        Ok(SetupRole::Further { cluster: cluster.id, token: found.token, address, advertise, data_port })
    }

    /// Creates a token for these hosts alone.
    async fn join_token(&self, client: &Client) -> Result<pb::GetJoinTokenResponse, Failure> {
        let role = if self.manager { pb::Role::ManagerNode } else { pb::Role::WorkerNode };
        let (ttl_ms, uses) = (Some(TOKEN_TTL_MS), u32::try_from(self.machines.len()).ok());
        let request = pb::GetJoinTokenRequest { role: role.into(), request_id: request_id(), ttl_ms, uses, ..Default::default() };
        call_with_timeout(client.control().get_join_token(request)).await
    }

    /// Joins one checked host and waits until it is ready. The host rolls back its changes unless
    /// it receives the final confirmation.
    async fn add(&self, client: &Client, part: &SetupRole, mut machine: Machine) -> Result<String, Failure> {
        let begun = Instant::now();
        let added = async {
            let host_state = machine.request(&SetupRequest::Enter(part.clone(), machine.link.via())).await?;
            let is_changed = !host_state.is_locked && self.configure_and_wait(client, &host_state).await?;
            machine.request(&SetupRequest::Keep).await?;
            Ok((host_state, is_changed))
        };
        match added.await {
            Ok((HostState { hostname, is_locked: true, .. }, _)) => {
                Err(Failure::new(code::LOCKED, format!("{hostname} now runs this version, and waits for the unlock key"))
                    .fix(format!("run `cluster unlock` on {hostname}, then run this command again"))
                    .note("The members that follow it in the command were not changed."))
            }
            Ok((host_state, is_changed)) => {
                let role = if self.manager { "a manager" } else { "a node" };
                let how = if host_state.was_member && !is_changed { "is already" } else { "is now" };
                let line = format!("{} {how} {role} of the cluster ({})", host_state.hostname, format_elapsed(begun.elapsed()));
                print::raw_status(&format!("{}  {}", Colors::stderr().success("ok"), sanitize(&line)));
                Ok(host_state.node)
            }
            Err(failure) => Err(machine.abandon(failure).await),
        }
    }

    /// Applies the role and labels, then waits until the node is ready. Returns true if the node
    /// had to be updated.
    async fn configure_and_wait(&self, client: &Client, host_state: &HostState) -> Result<bool, Failure> {
        let spec = client.one::<NodeView>(&host_state.node).await?.node.spec;
        let is_changed =
            (self.manager && spec.role != Role::Manager) || self.label.iter().any(|(key, value)| spec.labels.get(key) != Some(value));
        if is_changed {
            let role = self.manager.then(|| pb::Role::ManagerNode.into());
            let request = pb::UpdateNodeRequest { role, labels_set: self.label.iter().cloned().collect(), ..Default::default() };
            super::update::send_update(client, &host_state.node, request).await?;
        }
        let begun = Instant::now();
        let is_ready = |view: &NodeView| view.node.status.state == NodeState::Ready && (!self.manager || view.reachable);
        while !client.one::<NodeView>(&host_state.node).await.is_ok_and(|view| is_ready(&view)) {
            if begun.elapsed() > READY_TIMEOUT {
                let failure = Failure::new("E0504", format!("the node did not become ready within {}", format_elapsed(READY_TIMEOUT)))
                    .exit(Exit::Timeout);
                return Err(failure.fix("on that host, check `cluster status` and `journalctl -u cluster`"));
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        Ok(is_changed)
    }
}
