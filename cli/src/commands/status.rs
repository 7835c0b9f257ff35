//! `cluster status`: shows the state of the local daemon and of its cluster, and what is wrong.

mod problems;
pub(super) mod settings;

use clap::Args;
use cluster_api::pb;
use cluster_client::{Client, Failure, call_with_timeout, rfc3339};
use cluster_types::Timestamp;
use serde_json::json;

use self::problems::Problems;
use super::join::role_name;
use crate::print;
use crate::render::age;
use crate::render::output::Format;
use crate::render::quorum;

/// Arguments of `cluster status`.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  # Show the status of this node and its cluster
  cluster status

  # Show the status of a remote node as JSON
  cluster -H ssh://root@10.0.0.2 status --format json")]
pub(crate) struct Status {
    /// Output format
    #[arg(long, value_enum, default_value_t, hide_default_value = true, env = "CLUSTER_FORMAT")]
    format: Format,
}

impl Status {
    /// Prints the status of the host and the cluster. When connected to a manager port, there is no
    /// local daemon, so only the cluster is shown.
    pub(crate) async fn run(self, client: &Client) -> Result<(), Failure> {
        let Ok(mut local) = client.local() else { return self.print_cluster_only(&client.allow_stale()).await };
        let client = &client.for_supplementary_reads();
        let host = call_with_timeout(local.status(pb::StatusRequest {})).await?;
        let member = !host.node_id.is_empty();
        // This request fails on a worker, and on a manager that has no leader.
        let cluster = if member { Some(client.read(client.control().get_cluster(pb::GetClusterRequest {})).await) } else { None };
        let known = cluster.as_ref().and_then(|cluster| cluster.as_ref().ok());
        let problems = if known.is_some() { Problems::fetch(client).await } else { Problems::default() };
        self.print(status_json(&host, known), &status_text(&host, cluster.as_ref(), age::now()), &problems)
    }

    async fn print_cluster_only(self, client: &Client) -> Result<(), Failure> {
        let cluster = client.read(client.control().get_cluster(pb::GetClusterRequest {})).await?;
        self.print(json!({ "Cluster": cluster_json(&cluster) }), &columns(&cluster_rows(&cluster)), &Problems::fetch(client).await)
    }

    fn print(&self, mut object: serde_json::Value, text: &str, problems: &Problems) -> Result<(), Failure> {
        problems.add_to(&mut object);
        match self.format {
            Format::Json => print::data(&format!("{object}\n")),
            Format::Table => print::data(&format!("{text}{}", columns(&problems.rows()))),
        }
    }
}

/// Formats the status as human-readable text.
pub(crate) fn status_text(host: &pb::StatusResponse, cluster: Option<&Result<pb::GetClusterResponse, Failure>>, now: Timestamp) -> String {
    let mut lines = vec![("daemon", format!("{}, runtime {}", host.version, host.runtime)), ("host", host.hostname.clone())];
    if host.node_id.is_empty() {
        lines.push(("cluster", "none; create one with `cluster init` or join one with `cluster join`".to_owned()));
        return columns(&lines);
    }
    lines.push(("node", format!("{}, {} at {}", host.node_id, role_name(host.role), host.advertise_address)));
    lines.push(("containers", host.containers.to_string()));
    let session = match (host.session_open, host.last_error.as_str()) {
        (true, _) => "open".to_owned(),
        (false, "") => "not open: this node receives no updates from the managers".to_owned(),
        (false, last_error) => format!("not open: {last_error}"),
    };
    lines.push(("session", session));
    if !host.network_error.is_empty() {
        lines.push(("network", format!("{}. For the fix, run: cluster doctor", host.network_error)));
    }
    let leader = match (host.is_leader, host.leader_address.as_str()) {
        (true, _) => "this host".to_owned(),
        (false, "") => "unknown".to_owned(),
        (false, address) => address.to_owned(),
    };
    lines.push((if role_name(host.role) == "manager" { "leader" } else { "manager" }, leader));
    let expires = Timestamp(host.certificate_expires_ms);
    lines.push(("certificate", format!("expires in {}, on {}", age::humanize(expires.since(now)).to_lowercase(), rfc3339(expires))));
    match cluster {
        Some(Ok(cluster)) => lines.extend(cluster_rows(cluster)),
        Some(Err(failure)) => lines.push(("cluster", format!("{}: {}", host.cluster_id, failure.what))),
        None => {}
    }
    columns(&lines)
}

fn cluster_rows(cluster: &pb::GetClusterResponse) -> Vec<(&'static str, String)> {
    let mut lines = vec![("cluster", format!("{} ({})", cluster.name, cluster.id))];
    let pb::GetClusterResponse { nodes, managers, services, tasks, log_index, .. } = cluster;
    let many = |count: &u32, noun: &str| format!("{count} {noun}{}", if *count == 1 { "" } else { "s" });
    let (nodes, managers) = (many(nodes, "node"), many(managers, "manager"));
    let (services, tasks) = (many(services, "service"), many(tasks, "task"));
    lines.push(("resources", format!("{nodes} ({managers}), {services}, {tasks}, log index {log_index}")));
    if let Some(warning) = quorum::warning(cluster.managers as usize, cluster.managers_present as usize) {
        lines.push(("warning", warning));
    }
    lines.push(("encryption", describe_encryption(cluster.encryption()).to_owned()));
    lines.extend(settings::rows(cluster));
    lines
}

/// Describes the encryption at rest of the managers' state, which includes the CA private key.
fn describe_encryption(encryption: pb::Encryption) -> &'static str {
    match encryption {
        pb::Encryption::None => {
            "off: anyone who can read a manager's disk can join as a manager. \
             To enable it: cluster update --autolock (with =false, restarts need no unlock key)"
        }
        pb::Encryption::KeyOnDisk => {
            "key on disk: anyone with a manager's entire disk can decrypt the cluster state. \
             To require an unlock key: cluster update --autolock"
        }
        pb::Encryption::Autolock => "autolock: a restarted manager stays locked until you run `cluster unlock`",
    }
}

fn columns(lines: &[(&str, String)]) -> String {
    lines.iter().map(|(label, value)| format!("{label:<12} {}\n", crate::render::sanitize::sanitize(value))).collect()
}

fn status_json(host: &pb::StatusResponse, cluster: Option<&pb::GetClusterResponse>) -> serde_json::Value {
    let mut object = json!({
        "NodeID": host.node_id,
        "ClusterID": host.cluster_id,
        "Hostname": host.hostname,
        "Addr": host.advertise_address,
        "LeaderAddr": host.leader_address,
        "Leader": host.is_leader,
        "Session": host.session_open,
        "Version": host.version,
        "Runtime": host.runtime,
        "Containers": host.containers,
        "Managers": host.manager_addresses,
    });
    if !host.node_id.is_empty() {
        object["Role"] = json!(role_name(host.role));
        object["CertificateExpires"] = json!(rfc3339(Timestamp(host.certificate_expires_ms)));
    }
    if !host.network_error.is_empty() {
        object["NetworkError"] = json!(host.network_error);
        object["NetworkTrouble"] = json!(host.network_error);
    }
    if let Some(cluster) = cluster {
        object["Cluster"] = cluster_json(cluster);
    }
    object
}

fn cluster_json(cluster: &pb::GetClusterResponse) -> serde_json::Value {
    let mut object = json!({
        "ID": cluster.id,
        "Name": cluster.name,
        "CreatedAt": rfc3339(Timestamp(cluster.created_ms)),
        "Leader": cluster.leader,
        "Term": cluster.term,
        "LogIndex": cluster.log_index,
        "Nodes": cluster.nodes,
        "Managers": cluster.managers,
        "ManagersPresent": cluster.managers_present,
        "Services": cluster.services,
        "Tasks": cluster.tasks,
        "CADigest": cluster.ca_digest,
        "NodeTimeoutMs": cluster.node_timeout_ms,
        "Encryption": match cluster.encryption() {
            pb::Encryption::None => "none",
            pb::Encryption::KeyOnDisk => "key on disk",
            pb::Encryption::Autolock => "autolock",
        },
    });
    settings::add_to(&mut object, cluster);
    object
}
