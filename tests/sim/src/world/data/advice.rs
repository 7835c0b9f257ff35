//! Turns the advice of `status` into requests. It reads the same text as a user does.

use cluster_decide::storage::backup::problems;
use cluster_seeds::SeededRng;
use cluster_state::View;
use cluster_types::Availability;

use crate::client::{BackupAction, NodeEdit, Operation};

/// Returns a request that the advice suggests. The operator prefers the first problem and its first
/// command, but may choose any.
pub(super) fn follow(view: &View, chance: &mut SeededRng) -> Option<Operation> {
    let requests = |fix: &str| commands(fix).filter_map(|words| request(view, &words)).collect::<Vec<_>>();
    let choices = problems(view).iter().map(|problem| requests(&problem.fix)).filter(|requests| !requests.is_empty()).collect();
    choose(choose(choices, chance)?, chance)
}

fn choose<T>(choices: Vec<T>, chance: &mut SeededRng) -> Option<T> {
    let place = if chance.percent(60) { 0 } else { chance.index(choices.len()) };
    choices.into_iter().nth(place)
}

/// Returns the arguments of each `cluster` command in a piece of advice.
fn commands(advice: &str) -> impl Iterator<Item = Vec<&str>> {
    advice.split(": cluster ").skip(1).map(|rest| rest.split([';', ',']).next().unwrap_or_default().split(' ').collect())
}

/// Returns the request that a command sends, unless it only reads or needs a choice from the user.
fn request(view: &View, words: &[&str]) -> Option<Operation> {
    let node = |name: &str| view.nodes().find(|node| node.description.hostname == name || node.id.to_string() == name).map(|node| node.id);
    let backups = |name: &str, action| Operation::Backups(name.to_owned(), action);
    Some(match *words {
        ["volume", "restore", "--from", source, name] => backups(name, BackupAction::RestoreFrom(source.to_owned())),
        ["volume", "restore", "--at", id, name] => backups(name, BackupAction::RestoreAt(id.to_owned())),
        ["volume", "restore", name] => backups(name, BackupAction::Restore(None)),
        ["volume", "backup", "--accept-size", name] => backups(name, BackupAction::AcceptSize),
        ["volume", "backup", name] => backups(name, BackupAction::BackUp),
        ["volume", "verify", name] => backups(name, BackupAction::Verify),
        ["volume", "rm", "--force", name] => Operation::RemoveVolume(name.to_owned(), true),
        ["volume", "rm", name] => Operation::RemoveVolume(name.to_owned(), false),
        ["volume", "move", "--to", host, ref names @ ..] => {
            Operation::MoveVolumes(names.iter().map(ToString::to_string).collect(), node(host)?)
        }
        ["volume", "create", "--node", host, name] => Operation::CreateVolume(name.to_owned(), Some(node(host)?)),
        ["node", "update", "--availability", "active", host] => Operation::Node(node(host)?, NodeEdit::Availability(Availability::Active)),
        ["service", "scale", change] => Operation::Stop(change.strip_suffix("=0")?.to_owned()),
        ["node", "rm", "--force", host] => Operation::RemoveNode(node(host)?),
        _ => return None,
    })
}
