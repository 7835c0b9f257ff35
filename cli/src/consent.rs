//! Decides whether a command may go on. Every prompt for confirmation is here, so that no command
//! destroys data unless a user has agreed to it.

use cluster_api::status::code;
use cluster_client::{Client, Failure};

use crate::command_line::CommandLine;
use crate::terminal;

/// What a command is about to do.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Action<'a> {
    /// A change that another command can reverse.
    Reversible,
    /// A change that destroys data. The text continues "this would", as in "delete the data of shop_db".
    Destructive(&'a str),
}

#[derive(Debug, PartialEq, Eq)]
enum Decision<'a> {
    Proceed,
    Ask,
    Refuse { loss: &'a str },
}

fn decide(action: Action<'_>, has_yes: bool, has_terminal: bool) -> Decision<'_> {
    match action {
        _ if has_yes => Decision::Proceed,
        _ if has_terminal => Decision::Ask,
        Action::Reversible => Decision::Proceed,
        Action::Destructive(loss) => Decision::Refuse { loss },
    }
}

/// Succeeds if the command may go on. `has_yes` is its flag `--yes`.
pub(crate) fn require(client: &Client, action: Action<'_>, has_yes: bool) -> Result<(), Failure> {
    match decide(action, has_yes, terminal::stdin_is_terminal()) {
        Decision::Proceed => Ok(()),
        Decision::Ask => ask(client, action),
        Decision::Refuse { loss } => Err(Failure::usage(format!("this would {loss}"))
            .cause("cannot prompt for confirmation because standard input is not a terminal")
            .fix(format!("if you mean that: {}", CommandLine::from_env().with_option("--yes")))
            .note("Nothing was changed.")),
    }
}

/// The prompt names the target unless it is the local daemon.
fn ask(client: &Client, action: Action<'_>) -> Result<(), Failure> {
    let place = client.target_description().map(|place| format!("{place}: ")).unwrap_or_default();
    let question = match action {
        Action::Reversible => format!("{place}Continue? [y/N] "),
        Action::Destructive(loss) => format!("{place}This will {loss}. Continue? [y/N] "),
    };
    match terminal::read_line(&question)?.as_str() {
        "y" | "Y" | "yes" => Ok(()),
        _ => Err(Failure::new(code::PRECONDITION, "the command was canceled").note("Nothing was changed.")),
    }
}

/// Describes the deletion of volumes for [`Action::Destructive`].
pub(crate) fn deletion_of(volumes: &[String]) -> String {
    format!("delete the data of {}", volumes.join(", "))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn without_a_terminal_only_a_destructive_action_needs_the_flag() {
        let destructive = Action::Destructive("delete it");
        assert_eq!(decide(destructive, false, false), Decision::Refuse { loss: "delete it" });
        assert_eq!(decide(Action::Reversible, false, false), Decision::Proceed);
        for action in [destructive, Action::Reversible] {
            assert_eq!(decide(action, false, true), Decision::Ask);
            assert_eq!([decide(action, true, false), decide(action, true, true)], [Decision::Proceed, Decision::Proceed]);
        }
    }
}
