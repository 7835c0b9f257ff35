//! The commands of a script. Each is one line of words and `key=value` options, and quotes protect
//! spaces.

use std::str::FromStr;
use std::time::Duration;

use cluster_types::{Availability, FileKind, NodeState, RolloutAction};

/// Options as pairs of key and value.
pub(super) type Options = Vec<(String, String)>;

/// One command.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Command {
    /// `nodes 3`, `nodes 3 zone=a,b,c`: adds nodes. The values of each label are assigned round
    /// robin.
    Nodes(usize, Options),
    /// `create web replicas=3 image=web:1`: creates a service. See `options.rs` for the options.
    Create(String, Options),
    /// `update web image=web:2`: updates a service, with the same options.
    Update(String, Options),
    /// `scale web 5`: sets the number of replicas.
    Scale(String, u64),
    /// `rollback web`: restores the previous spec.
    Rollback(String),
    /// `pause web`, `resume web`, `promote web`: controls the service's update.
    ControlUpdate(String, RolloutAction),
    /// `drain n1`, `activate n1`: sets a node's availability.
    Availability(String, Availability),
    /// `lose n1`, `return n1`: marks a node down or ready.
    Node(String, NodeState),
    /// `fail web.2`: makes the container in this slot exit with code 1.
    Fail(String, u64),
    /// `secret password TEXT`, `config site TEXT`: creates a secret or config, or adds a version
    /// and updates the services that use it.
    File(FileKind, String, String),
    /// `deploy shop db=db:1 web=web:1`: deploys a stack with these services and images, and removes
    /// its other services.
    Deploy(String, Options),
    /// `plan shop web=web:2`: shows what a deployment would change.
    Plan(String, Options),
    /// `apply`: deploys the last plan.
    Apply,
    /// `rebalance`: does the same as `cluster rebalance`.
    Rebalance,
    /// `tick`, `tick 3`: runs turns of one second. In each, the managers plan and then each agent
    /// takes one step.
    Tick(u64),
    /// `settle`: runs until nothing changes and no timer is due within an hour.
    Settle,
    /// `wait 30s`: runs for the given time.
    Wait(Duration),
    /// `ps web`: lists a service's tasks.
    Tasks(String),
}

impl FromStr for Command {
    type Err = String;

    fn from_str(line: &str) -> Result<Self, String> {
        let words = words(line);
        let (plain, options): (Vec<&String>, Vec<&String>) = words.iter().partition(|word| !word.contains('='));
        let options = || options.iter().filter_map(|word| word.split_once('=')).map(|(key, value)| (key.into(), value.into())).collect();
        let plain: Vec<&str> = plain.into_iter().map(String::as_str).collect();
        Ok(match plain.as_slice() {
            ["nodes", count] => Self::Nodes(usize::try_from(number(count)?).map_err(|error| error.to_string())?, options()),
            ["create", name] => Self::Create((*name).into(), options()),
            ["update", name] => Self::Update((*name).into(), options()),
            ["scale", name, replicas] => Self::Scale((*name).into(), number(replicas)?),
            ["rollback", name] => Self::Rollback((*name).into()),
            ["pause", name] => Self::ControlUpdate((*name).into(), RolloutAction::Pause),
            ["resume", name] => Self::ControlUpdate((*name).into(), RolloutAction::Resume),
            ["promote", name] => Self::ControlUpdate((*name).into(), RolloutAction::Promote),
            ["drain", node] => Self::Availability((*node).into(), Availability::Drain),
            ["activate", node] => Self::Availability((*node).into(), Availability::Active),
            ["lose", node] => Self::Node((*node).into(), NodeState::Down),
            ["return", node] => Self::Node((*node).into(), NodeState::Ready),
            ["fail", task] => {
                let (service, slot) = task.split_once('.').ok_or_else(|| format!("`{task}` is not a task name such as `web.2`"))?;
                Self::Fail(service.into(), number(slot)?)
            }
            ["secret", name, text] => Self::File(FileKind::Secret, (*name).into(), (*text).into()),
            ["config", name, text] => Self::File(FileKind::Config, (*name).into(), (*text).into()),
            ["deploy", stack] => Self::Deploy((*stack).into(), options()),
            ["plan", stack] => Self::Plan((*stack).into(), options()),
            ["apply"] => Self::Apply,
            ["rebalance"] => Self::Rebalance,
            ["tick"] => Self::Tick(1),
            ["tick", count] => Self::Tick(number(count)?),
            ["settle"] => Self::Settle,
            ["wait", time] => Self::Wait(duration(time)?),
            ["ps", name] => Self::Tasks((*name).into()),
            _ => return Err(format!("unknown command `{line}`")),
        })
    }
}

fn words(line: &str) -> Vec<String> {
    let (mut words, mut is_quoted) = (vec![String::new()], false);
    for letter in line.chars() {
        match letter {
            '"' => is_quoted = !is_quoted,
            ' ' if !is_quoted => words.push(String::new()),
            letter => words.iter_mut().next_back().into_iter().for_each(|word| word.push(letter)),
        }
    }
    words.retain(|word| !word.is_empty());
    words
}

/// Parses a whole number.
pub(super) fn number(text: &str) -> Result<u64, String> {
    text.parse().map_err(|_| format!("`{text}` is not a number"))
}

/// Parses a duration such as `500ms`, `5s`, `2m` or `1h`.
pub(super) fn duration(text: &str) -> Result<Duration, String> {
    let unit = text.trim_start_matches(|letter: char| letter.is_ascii_digit());
    let count = number(text.strip_suffix(unit).unwrap_or(text))?;
    match unit {
        "ms" => Ok(Duration::from_millis(count)),
        "s" => Ok(Duration::from_secs(count)),
        "m" => Ok(Duration::from_secs(60 * count)),
        "h" => Ok(Duration::from_secs(3600 * count)),
        _ => Err(format!("`{text}` is not a duration such as `30s`")),
    }
}
