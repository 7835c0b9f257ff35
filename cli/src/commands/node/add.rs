//! `cluster node add`: machines become nodes of the cluster, over ssh. All are checked before any is changed.

use std::net::{IpAddr, SocketAddr};
use std::time::{Duration, Instant};

use clap::Args;
use cluster_api::pb;
use cluster_client::spec::value;
use cluster_client::{Client, Destination, Exit, Failure, NodeView, answer};
use cluster_types::{NodeState, Role};
use futures::future::join_all;

use crate::commands::each::Each;
use crate::print;
use crate::render::age::took;
use crate::render::paint::Paint;
use crate::render::plain::plain;
use crate::setup::{Access, Machine, Machines};
use cluster_client::setup::{Ask, Part, Standing};

/// How long a new node may take to be ready.
const READY: Duration = Duration::from_secs(300);
/// How often it is looked.
const LOOK: Duration = Duration::from_millis(200);

/// Flags of `node add`.
#[derive(Debug, Args)]
pub(crate) struct Add {
    /// Machines with Linux and an ssh server, each as USER@HOST[:PORT]
    #[arg(required = true, value_name = "USER@HOST")]
    machines: Vec<Destination>,
    /// Make them managers
    #[arg(long)]
    manager: bool,
    /// Set a label on each of them
    #[arg(long, value_name = "KEY=VALUE", value_parser = value::pair)]
    label: Vec<(String, String)>,
    /// Address or interface at which other nodes reach the machine; with several machines, an interface [default: the HOST of USER@HOST]
    #[arg(long, value_name = "ADDRESS|INTERFACE")]
    advertise_addr: Option<String>,
    #[command(flatten)]
    access: Access,
}

impl Add {
    /// Adds them; prints the ids of the nodes.
    pub(crate) async fn run(self, client: &Client) -> Result<(), Failure> {
        let part = self.part(client).await?;
        let machines = Machines::reach(&self.machines, &self.access).await?;
        let ready = machines.check(&part).await?;
        let (members, new): (Vec<_>, Vec<_>) = ready.into_iter().partition(|machine| machine.is_member);
        let mut added = join_all(new.into_iter().map(|machine| self.add(client, &part, machine))).await;
        // Their daemons may have to be started again, and managers must not be gone together.
        for machine in members {
            added.push(self.add(client, &part, machine).await);
        }
        let mut each = Each::default();
        for node in added {
            if let Some(node) = each.note(node) {
                print::data(&format!("{node}\n"))?;
            }
        }
        each.end()
    }

    /// What they are to be.
    async fn part(&self, client: &Client) -> Result<Part, Failure> {
        let advertise = self.advertise_addr.clone().unwrap_or_default();
        if self.machines.len() > 1 && (advertise.parse::<IpAddr>().is_ok() || advertise.parse::<SocketAddr>().is_ok()) {
            let failure = Failure::usage(format!("{} machines cannot all have the address {advertise}", self.machines.len()));
            return Err(failure.fix("name an interface, such as --advertise-addr eth1, or add the machines one at a time"));
        }
        let role = if self.manager { pb::Role::ManagerNode } else { pb::Role::WorkerNode };
        let request = pb::GetJoinTokenRequest { role: role.into(), ..Default::default() };
        let found = answer(client.control().get_join_token(request)).await?;
        let cluster = client.read(client.control().get_cluster(pb::GetClusterRequest {})).await?;
        let data_port = cluster.network.unwrap_or_default().data_port;
        let address = found.addresses.into_iter().next().ok_or_else(|| Failure::new("E0501", "no manager says its address"))?;
        Ok(Part::Further { cluster: cluster.id, token: found.token, address, advertise, data_port })
    }

    /// One machine, from its check to a ready node. Without a word to keep it, it undoes all itself.
    async fn add(&self, client: &Client, part: &Part, mut machine: Machine) -> Result<String, Failure> {
        let begun = Instant::now();
        let added = async {
            let standing = machine.ask(&Ask::Enter(part.clone(), machine.link.via())).await?;
            let is_changed = self.settle(client, &standing).await?;
            machine.ask(&Ask::Keep).await?;
            Ok((standing, is_changed))
        };
        match added.await {
            Ok((standing, is_changed)) => {
                let role = if self.manager { "a manager" } else { "a node" };
                let how = if standing.was_member && !is_changed { "was already" } else { "is now" };
                let line = format!("{} {how} {role} of the cluster ({})", standing.hostname, took(begun.elapsed()));
                print::raw_words(&format!("{}  {}", Paint::stderr().good("ok"), plain(&line)));
                Ok(standing.node)
            }
            Err(failure) => Err(machine.abandon(failure).await),
        }
    }

    /// Gives it its role and labels, and waits until the managers find it ready. Whether it had to be changed.
    async fn settle(&self, client: &Client, standing: &Standing) -> Result<bool, Failure> {
        let spec = client.one::<NodeView>(&standing.node).await?.node.spec;
        let is_changed =
            (self.manager && spec.role != Role::Manager) || self.label.iter().any(|(key, value)| spec.labels.get(key) != Some(value));
        if is_changed {
            let role = self.manager.then(|| pb::Role::ManagerNode.into());
            let request = pb::UpdateNodeRequest { role, labels_set: self.label.iter().cloned().collect(), ..Default::default() };
            super::update::send(client, &standing.node, request).await?;
        }
        let begun = Instant::now();
        let is_ready = |view: &NodeView| view.node.status.state == NodeState::Ready && (!self.manager || view.reachable);
        while !client.one::<NodeView>(&standing.node).await.is_ok_and(|view| is_ready(&view)) {
            if begun.elapsed() > READY {
                let failure = Failure::new("E0504", format!("not ready within {}", took(READY))).exit(Exit::Timeout);
                return Err(failure.fix("see why, on that host: cluster status     or: journalctl -u cluster"));
            }
            tokio::time::sleep(LOOK).await;
        }
        Ok(is_changed)
    }
}
