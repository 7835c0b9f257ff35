//! `cluster recover`: makes this host the only manager of the cluster, after showing the
//! consequences and asking for confirmation.

use std::path::PathBuf;

use clap::Args;
use cluster_api::pb;
use cluster_client::{Client, Failure, call_with_timeout, request_id};
use cluster_types::Timestamp;

use super::backup_target::flags::{Environment, ServerFlags};
use crate::backup_file::{BackupFile, Passphrase};
use crate::consent::{self, Action};
use crate::print;
use crate::render::age;

/// The size of one chunk of a backup.
const CHUNK_BYTES: usize = 512 << 10;

/// The content of a backup file, which may be empty, and the settings of a backup target.
type Source = (Vec<u8>, Option<pb::BackupTargetSettings>);

/// Arguments of `cluster recover`.
#[derive(Debug, Args)]
#[command(after_help = "\
This makes this host the only manager. Run it on one host only, and only if a majority of the \
managers is permanently lost.

Examples:
  # Recover on a surviving manager
  cluster recover

  # Restore a backup on a new host after all managers were lost
  cluster recover --from prod.backup

  # Bring back the whole cluster, with its volumes and images, from a backup target
  cluster recover --from s3://backups/prod --endpoint https://s3.example.com --passphrase-file passphrase.txt")]
pub(crate) struct Recover {
    /// Restore from a backup file, from a backup target at s3://BUCKET/PREFIX, or from this host's
    /// directory for a `hosts` target, instead of using this manager's state
    #[arg(long, value_name = "FILE|URL")]
    from: Option<PathBuf>,
    #[command(flatten)]
    passphrase: Passphrase,
    #[command(flatten)]
    server: ServerFlags,
    /// After a recovery from a backup target, confirm that the old cluster is gone. This resumes
    /// scheduled jobs, certificate orders, backups and pruning
    #[arg(long, conflicts_with_all = ["from", "advertise_addr"])]
    confirm: bool,
    /// Address at which other nodes reach this node [default: the previous address, or
    /// auto-detected]
    #[arg(long, value_name = "HOST[:PORT]")]
    advertise_addr: Option<String>,
    /// Do not prompt for confirmation
    #[arg(short, long)]
    yes: bool,
    /// Recover even if a majority of the managers is still reachable. With --confirm, give up the
    /// restores that have not finished
    #[arg(long)]
    force: bool,
}

impl Recover {
    /// Fetches the recovery plan from the daemon, asks the user for confirmation, and runs the
    /// recovery.
    pub(crate) async fn run(self, client: &Client) -> Result<(), Failure> {
        if self.confirm {
            call_with_timeout(
                client.control().confirm_recovery(pb::ConfirmRecoveryRequest { request_id: request_id(), force: self.force }),
            )
            .await?;
            print::status("ok  confirmed the recovery: scheduled jobs, certificate orders, backups and pruning are on again");
            return Ok(());
        }
        let target = self.target()?;
        let source = (if target.is_some() { Vec::new() } else { self.read_backup()? }, target);
        let plan = self.send_request(client, &source, false).await?;
        print::status(&recovery_summary(&plan, age::now()));
        if !plan.objection.is_empty() && !self.force {
            let failure = Failure::new("E0420", plan.objection).note("Nothing was changed.");
            return Err(failure.fix("check the managers with `cluster node ls`, or use --force to recover anyway"));
        }
        consent::require(client, Action::Destructive("give up all later changes to the cluster's state"), self.yes)?;
        self.send_request(client, &source, true).await?;
        print::status(&format!("ok  recovered {}: this host is its only manager, at {}", plan.cluster_name, plan.advertise_address));
        print::status(if plan.is_from_target {
            "    Next, add hosts with `cluster join-token worker` and follow the restores with `cluster status`.\n    \
             A surviving host that `cluster node ls` lacks or shows as down may have newer data: let it leave and join again.\n    \
             When the data is back and the old cluster is gone for good, run `cluster recover --confirm`"
        } else {
            "    Next, check the nodes with `cluster node ls` and add managers with `cluster node promote NODE`"
        });
        Ok(())
    }

    /// Returns the settings of the backup target that `--from` names, unless it names a file.
    fn target(&self) -> Result<Option<pb::BackupTargetSettings>, Failure> {
        let (location, environment) = match &self.from {
            Some(from) if from.to_string_lossy().starts_with("s3://") => (from.clone(), Environment::All),
            Some(from) if from.is_dir() => (std::path::absolute(from)?, Environment::Ignored),
            Some(_) | None => return Ok(None),
        };
        let (server, passphrase) = (self.server.settings(environment)?, self.passphrase.read_or_prompt()?.trim().to_owned());
        Ok(Some(pb::BackupTargetSettings { location: location.to_string_lossy().into_owned(), passphrase, ..server }))
    }

    fn read_backup(&self) -> Result<Vec<u8>, Failure> {
        let Some(file) = &self.from else { return Ok(Vec::new()) };
        let bytes = std::fs::read(file).map_err(|error| Failure::usage(format!("cannot read {}: {error}", file.display())))?;
        BackupFile::read(&bytes, || self.passphrase.read_or_prompt()).map(|archive| archive.state)
    }

    async fn send_request(&self, client: &Client, (backup, target): &Source, confirmed: bool) -> Result<pb::RecoverResponse, Failure> {
        let advertise_address = self.advertise_addr.clone().unwrap_or_default();
        let first = pb::RecoverRequest { confirmed, force: self.force, advertise_address, backup: Vec::new(), target: target.clone() };
        let pieces = backup.chunks(CHUNK_BYTES).map(|piece| pb::RecoverRequest { backup: piece.to_vec(), ..pb::RecoverRequest::default() });
        let request: Vec<_> = std::iter::once(first).chain(pieces).collect();
        Ok(client.local()?.recover(tokio_stream::iter(request)).await?.into_inner())
    }
}

/// Formats the consequences of a recovery for the confirmation prompt.
fn recovery_summary(plan: &pb::RecoverResponse, now: Timestamp) -> String {
    let pb::RecoverResponse { cluster_name, advertise_address, log_index, nodes, services, tasks, .. } = plan;
    let many = |count: &u32, noun: &str| format!("{count} {noun}{}", if *count == 1 { "" } else { "s" });
    let (services, tasks, nodes) = (many(services, "service"), many(tasks, "task"), many(nodes, "node"));
    let written = age::humanize(now.since(Timestamp(plan.written_ms))).to_lowercase();
    let mut lines = vec![
        format!("This host, at {advertise_address}, will become the only manager of the cluster {cluster_name}."),
        format!("  kept      {services}, {tasks} and {nodes}, as of log index {log_index}, written {written} ago"),
        "  lost      all later changes; tokens that were revoked or used up since then work again".to_owned(),
    ];
    for manager in &plan.given_up {
        let answers = if manager.answers { "IS STILL REACHABLE" } else { "is unreachable" };
        lines.push(format!("  demoted   the manager {} at {}, which {answers}", manager.hostname, manager.address));
    }
    lines.push("  running   all containers keep running; demoted managers rejoin as workers".to_owned());
    if plan.is_from_target {
        lines.push("  restored  the images, and each volume whose host does not reconnect, from its newest backup".to_owned());
        lines.push("  paused    scheduled jobs, certificate orders, backups and pruning, until `cluster recover --confirm`".to_owned());
    }
    lines.join("\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_recovery_summary_lists_kept_state_lost_changes_and_demoted_managers() {
        let given_up = |hostname: &str, answers| pb::GivenUpManager { hostname: hostname.into(), address: "10.0.0.2:4740".into(), answers };
        let plan = pb::RecoverResponse {
            cluster_name: "lab".into(),
            advertise_address: "10.0.0.1:4740".into(),
            log_index: 1234,
            written_ms: 1_000,
            nodes: 5,
            services: 3,
            tasks: 12,
            given_up: vec![given_up("m2", false), given_up("m3", true)],
            objection: String::new(),
            is_from_target: false,
        };
        insta::assert_snapshot!(recovery_summary(&plan, Timestamp(121_000)), @r"
        This host, at 10.0.0.1:4740, will become the only manager of the cluster lab.
          kept      3 services, 12 tasks and 5 nodes, as of log index 1234, written 2 minutes ago
          lost      all later changes; tokens that were revoked or used up since then work again
          demoted   the manager m2 at 10.0.0.2:4740, which is unreachable
          demoted   the manager m3 at 10.0.0.2:4740, which IS STILL REACHABLE
          running   all containers keep running; demoted managers rejoin as workers
        ");
    }
}
