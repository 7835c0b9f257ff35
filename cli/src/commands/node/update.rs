//! `cluster node update`, `promote` and `demote`: change a node's availability, labels or role.

use clap::{Args, ValueEnum};
use cluster_api::pb;
use cluster_client::spec::value;
use cluster_client::{Client, Failure, NodeView, call_with_timeout, request_id};

use crate::commands::batch::BatchResults;
use crate::print;
use crate::spec::removals::remove_keys;

/// Arguments of `cluster node update`.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  # Add a label for placement constraints
  cluster node update --label-add disk=ssd worker1

  # Stop scheduling new tasks on a node
  cluster node update --availability pause worker1")]
pub(crate) struct Update {
    /// Node hostname or ID
    #[arg(value_name = "NODE")]
    node: String,
    /// Availability of the node for scheduling
    #[arg(long, value_enum)]
    availability: Option<Availability>,
    /// Role of the node
    #[arg(long, value_enum)]
    role: Option<Role>,
    /// Add or update a label
    #[arg(long, value_name = "KEY=VALUE", value_parser = value::pair)]
    label_add: Vec<(String, String)>,
    /// Remove a label
    #[arg(long, value_name = "KEY")]
    label_rm: Vec<String>,
}

/// Arguments of `cluster node promote`.
#[derive(Debug, Args)]
pub(crate) struct Promote {
    /// Node hostnames or IDs
    #[arg(required = true, value_name = "NODE")]
    nodes: Vec<String>,
}

/// Arguments of `cluster node demote`.
#[derive(Debug, Args)]
pub(crate) struct Demote {
    /// Node hostnames or IDs
    #[arg(required = true, value_name = "NODE")]
    nodes: Vec<String>,
}

#[derive(Debug, Clone, Copy, ValueEnum)]
enum Availability {
    /// Accept new tasks
    Active,
    /// Keep existing tasks, but accept no new ones
    Pause,
    /// Move all tasks to other nodes
    Drain,
}

#[derive(Debug, Clone, Copy, ValueEnum)]
enum Role {
    /// Runs containers
    Worker,
    /// Runs containers and manages the cluster state
    Manager,
}

impl Update {
    /// Updates the node and prints its name as the user gave it.
    pub(crate) async fn run(self, client: &Client) -> Result<(), Failure> {
        let nothing = self.availability.is_none() && self.role.is_none() && self.label_add.is_empty() && self.label_rm.is_empty();
        if nothing {
            return Err(Failure::usage("no changes were specified").fix("use --availability, --role, --label-add or --label-rm"));
        }
        self.check_labels(client).await?;
        let availability = self.availability.map(|availability| match availability {
            Availability::Active => pb::Availability::Active,
            Availability::Pause => pb::Availability::Pause,
            Availability::Drain => pb::Availability::Drain,
        });
        let role = self.role.map(|role| match role {
            Role::Worker => pb::Role::WorkerNode,
            Role::Manager => pb::Role::ManagerNode,
        });
        let request = pb::UpdateNodeRequest {
            availability: availability.map(Into::into),
            role: role.map(Into::into),
            labels_set: self.label_add.into_iter().collect(),
            labels_removed: self.label_rm,
            ..Default::default()
        };
        send_update(client, &self.node, request).await?;
        print::data(&format!("{}\n", self.node))
    }
}

impl Update {
    /// Returns an error if `--label-rm` names a label that the node does not have.
    async fn check_labels(&self, client: &Client) -> Result<(), Failure> {
        if self.label_rm.is_empty() {
            return Ok(());
        }
        remove_keys(&mut super::resolve(client, &self.node).await?.node.spec.labels, "label-rm", &self.label_rm)
    }
}

impl Promote {
    /// Promotes each node in turn.
    pub(crate) async fn run(self, client: &Client) -> Result<(), Failure> {
        set_roles(client, &self.nodes, pb::Role::ManagerNode, "manager").await
    }
}

impl Demote {
    /// Demotes each node in turn.
    pub(crate) async fn run(self, client: &Client) -> Result<(), Failure> {
        set_roles(client, &self.nodes, pb::Role::WorkerNode, "worker").await
    }
}

async fn set_roles(client: &Client, nodes: &[String], role: pb::Role, word: &str) -> Result<(), Failure> {
    let mut each = BatchResults::default();
    for node in nodes {
        let request = pb::UpdateNodeRequest { role: Some(role.into()), ..Default::default() };
        if each.record(send_update(client, node, request).await).is_some() {
            print::status(&format!("ok  {node} is becoming a {word}"));
        }
    }
    warn_if_even_manager_count(client).await;
    each.finish()
}

pub(super) async fn send_update(client: &Client, reference: &str, request: pb::UpdateNodeRequest) -> Result<(), Failure> {
    let node = if reference == "self" { super::resolve(client, reference).await?.node.id.to_string() } else { reference.to_owned() };
    let request = pb::UpdateNodeRequest { reference: node, request_id: request_id(), ..request };
    match call_with_timeout(client.control().update_node(request)).await {
        Ok(_) => Ok(()),
        Err(failure) => Err(client.suggest::<NodeView>(reference, failure).await),
    }
}

/// Prints a note if the number of managers is even. An even number of managers tolerates no more
/// failures than the odd number below it.
async fn warn_if_even_manager_count(client: &Client) {
    let Ok(nodes) = client.all::<NodeView>().await else { return };
    let managers = nodes.iter().filter(|view| view.node.is_manager()).count();
    if managers > 0 && managers.is_multiple_of(2) {
        print::status(&format!(
            "note: {managers} managers tolerate no more manager failures ({}) than {} would; an odd number is recommended",
            (managers - 1) / 2,
            managers - 1
        ));
    }
}
