//! The top-level help, which lists the commands in groups. It uses a custom template, because clap
//! can only list commands under a single heading.

use std::fmt::Write as _;

use clap::Command;

/// The groups with their commands, the most used first.
const GROUPS: [(&str, &[&str]); 7] = [
    (
        "Application commands",
        &["deploy", "up", "plan", "history", "rollback", "env", "ci", "down", "ps", "restart", "stack", "service", "scale", "rollout"],
    ),
    (
        "Diagnostic commands",
        &["status", "dashboard", "alerts", "notify", "logs", "requests", "why", "what-if", "events", "top", "stats", "doctor", "system"],
    ),
    ("Container commands", &["exec", "run", "cp", "port-forward", "attach", "commit"]),
    ("Resource commands", &["secret", "config", "volume", "backup-target", "network", "route", "certificate"]),
    ("Image commands", &["image", "login", "logout", "registry"]),
    (
        "Cluster commands",
        &[
            "init",
            "adopt",
            "node",
            "join",
            "join-token",
            "leave",
            "upgrade",
            "update",
            "rebalance",
            "backup",
            "recover",
            "uninstall",
            "daemon",
        ],
    ),
    ("Access and shell commands", &["context", "token", "ca", "unlock", "unlock-key", "completions"]),
];

/// The commands on the first help screen.
const DAILY: [(&str, &[&str]); 2] = [
    ("Ship an application", &["init", "deploy", "history", "rollback", "env", "scale"]),
    ("See what it does", &["status", "ps", "logs", "why", "exec", "dashboard"]),
];

/// Returns `root` with a help template that lists `all` of its subcommands in groups, or only the daily ones.
pub(crate) fn with_groups(root: Command, all: bool) -> Command {
    let (header, literal) = (*root.get_styles().get_header(), *root.get_styles().get_literal());
    let mut template = "{about-with-newline}\n{usage-heading} {usage}\n".to_owned();
    for (heading, names) in if all { &GROUPS[..] } else { &DAILY[..] } {
        // Writing to a string cannot fail.
        let _ = writeln!(template, "\n{header}{heading}:{header:#}");
        for command in names.iter().filter_map(|name| root.find_subcommand(name)) {
            let about = command.get_about().map(ToString::to_string).unwrap_or_default();
            let _ = writeln!(template, "  {literal}{:<13}{literal:#} {about}", command.get_name());
        }
    }
    let rest = match all {
        true => format!("{header}Options:{header:#}\n{{options}}{{after-help}}"),
        false => "Run `cluster COMMAND --help` for the flags and examples of a command.\n\
                  Run `cluster --help-all` for all commands, the global options and the exit codes.\n"
            .to_owned(),
    };
    root.help_template(format!("{template}\n{rest}"))
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory as _;

    use super::*;
    use crate::arguments::Arguments;

    #[test]
    fn every_visible_command_is_in_exactly_one_group_and_fits_on_a_line() {
        let root = Arguments::command();
        let visible = || root.get_subcommands().filter(|command| !command.is_hide_set());
        let mut names: Vec<&str> = visible().map(Command::get_name).collect();
        let mut grouped: Vec<&str> = GROUPS.iter().flat_map(|(_, names)| names.iter().copied()).collect();
        names.sort_unstable();
        grouped.sort_unstable();
        assert_eq!(names, grouped);
        assert!(DAILY.iter().flat_map(|(_, daily)| *daily).all(|name| names.contains(name)));
        for command in visible() {
            assert!(command.get_about().unwrap().to_string().len() <= 64, "the summary of {} is too long", command.get_name());
        }
    }
}
