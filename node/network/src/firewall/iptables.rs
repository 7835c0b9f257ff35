//! Manages the cluster's rules in the iptables `filter` table, which ufw and Docker also use.
//!
//! The rules are written with `iptables-restore`, even on the nftables back end, because iptables
//! refuses to read a table that contains native nftables expressions.

use std::fmt::Write as _;
use std::io::ErrorKind;
use std::ops::RangeInclusive;

use cluster_types::Protocol;

use super::allowance::{Allowance, Interfaces};
use super::ruleset::{Chain, Effect, Hook, Rule, Table};
use super::{PortCommands, program};
use crate::NetworkError;

/// The chains that ufw runs after all its rules, to log and to reject.
const UFW_EPILOGUE: [&str; 6] = ["ufw6-after-logging-", "ufw6-reject-", "ufw6-track-", "ufw-after-logging-", "ufw-reject-", "ufw-track-"];

/// The two implementations of iptables, for IPv4 and for IPv6. Both may have rules on one host.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Backend {
    Nft,
    Legacy,
    Nft6,
    Legacy6,
}

impl Backend {
    fn program(self) -> &'static str {
        match self {
            Self::Nft => "iptables-nft",
            Self::Legacy => "iptables-legacy",
            Self::Nft6 => "ip6tables-nft",
            Self::Legacy6 => "ip6tables-legacy",
        }
    }

    /// Reads the `filter` table. Returns `None` if it does not exist, or if iptables is not
    /// installed or cannot interpret it.
    pub(super) async fn read(self) -> Result<Option<Table>, NetworkError> {
        // Check that the legacy table exists first, because listing it would create it.
        let (is_legacy, family) = (matches!(self, Self::Legacy | Self::Legacy6), if self == Self::Legacy6 { "ip6" } else { "ip" });
        let names = || std::fs::read_to_string(format!("/proc/thread-self/net/{family}_tables_names")).unwrap_or_default();
        if is_legacy && !names().lines().any(|name| name == "filter") {
            return Ok(None);
        }
        let (save, arguments) = (format!("{}-save", self.program()), ["-t", "filter"]);
        match program::output(&save, &arguments, "").await {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
            Ok(output) if !is_legacy && !output.status.success() => Ok(None),
            output => program::checked(&save, &arguments, output).map(|listing| parse(&listing)),
        }
    }

    /// Adds or removes our rules in one transaction. Returns whether anything had to change.
    pub(super) async fn sync(self, table: &Table, ours: &Interfaces, is_wanted: bool, guards_docker: bool) -> Result<bool, NetworkError> {
        let changes = changes(table, ours, is_wanted, guards_docker);
        if changes.is_empty() {
            return Ok(false);
        }
        let restore = format!("{}-restore", self.program());
        program::run(&restore, &["--noflush", "--wait=10"], &format!("*filter\n{changes}COMMIT\n")).await.map(|_| true)
    }

    pub(super) async fn drop_forwarded_by_default(self) -> Result<(), NetworkError> {
        program::run(self.program(), &["--wait", "10", "-P", "FORWARD", "DROP"], "").await.map(drop)
    }

    pub(super) fn port_commands(self, ports: &[(u16, Protocol)]) -> PortCommands {
        let command =
            |(port, protocol): &(u16, Protocol)| format!("{} -I INPUT -p {} --dport {port} -j ACCEPT", self.program(), protocol.as_str());
        PortCommands { firewall: self.program().to_owned(), commands: ports.iter().map(command).collect(), persistent: false }
    }
}

/// Returns the input for `iptables-restore --noflush`, which is empty if the table is up to date.
pub(super) fn changes(table: &Table, ours: &Interfaces, is_wanted: bool, guards_docker: bool) -> String {
    let mut lines = String::new();
    for (hook, base) in Hook::ALL.into_iter().flat_map(|hook| table.at(hook).map(move |base| (hook, base))) {
        let name = format!("CLUSTER-{}-{}", ours.tag, base.name);
        let (existing, others) = (table.chain(&name), base.rules_except(&name));
        // Once our chain exists, keep it even if the firewall no longer drops by default, because a
        // firewall briefly accepts everything while it reloads.
        let is_needed = is_wanted && (existing.is_some() || table.drops_by_default(base) || guards_docker && hook == Hook::Forward);
        let rules: Vec<String> = ours.rules(hook).iter().map(Allowance::iptables).collect();
        if is_needed && existing.is_none_or(|chain| !chain.rules.iter().map(|rule| &rule.text).eq(&rules)) {
            // This line creates the chain or flushes it.
            let _ = writeln!(lines, ":{name} - [0:0]");
            rules.iter().for_each(|rule| _ = writeln!(lines, "-A {name} {rule}"));
        }
        let position = is_needed.then(|| table.position(&others));
        if !base.jumps_to(&name).map(|(at, _)| at).eq(position) {
            base.jumps_to(&name).for_each(|(_, jump)| _ = writeln!(lines, "-D {} {}", base.name, jump.text));
            let _ = match position {
                Some(at) if at < others.len() => writeln!(lines, "-I {} {} -j {name}", base.name, at + 1),
                Some(_) => writeln!(lines, "-A {} -j {name}", base.name),
                None => Ok(()),
            };
        }
        if !is_needed && existing.is_some() {
            let _ = writeln!(lines, "-F {name}\n-X {name}");
        }
    }
    lines
}

/// Parses the output of `iptables-save -t filter`. Lines of any other form are ignored.
pub(super) fn parse(listing: &str) -> Option<Table> {
    listing.lines().find(|line| *line == "*filter")?;
    let mut table = Table::default();
    for line in listing.lines() {
        if let Some((name, policy)) = line.strip_prefix(':').and_then(|rest| rest.split_once(' ')) {
            let hook = Hook::ALL.into_iter().find(|hook| hook.builtin() == name);
            table.chains.push(Chain { name: name.to_owned(), hook, policy_drops: policy.starts_with("DROP"), rules: Vec::new() });
        } else if let Some((name, text)) = line.strip_prefix("-A ").and_then(|rest| rest.split_once(' ')) {
            let words = words(text);
            if let ["-o", bridge, "-j", "DOCKER"] = words[..] {
                table.docker_bridges.insert(bridge.to_owned());
            }
            let rule = Rule { effect: effect(&words), text: text.to_owned(), handle: 0, opened: opened(&words) };
            table.chains.iter_mut().filter(|chain| chain.name == name).for_each(|chain| chain.rules.push(rule.clone()));
        }
    }
    Some(table)
}

/// Splits a rule at spaces outside of quotes, and leaves out its comment.
fn words(text: &str) -> Vec<&str> {
    let (mut is_quoted, mut is_escaped) = (false, false);
    let is_separator = |letter: char| {
        is_quoted ^= letter == '"' && !is_escaped;
        is_escaped = letter == '\\' && !is_escaped;
        letter == ' ' && !is_quoted
    };
    let mut words: Vec<&str> = text.split(is_separator).filter(|word| !word.is_empty()).collect();
    if let Some(at) = words.windows(4).position(|four| four[..3] == ["-m", "comment", "--comment"]) {
        words.drain(at..at + 4);
    }
    words
}

fn effect(words: &[&str]) -> Effect {
    let Some(at) = words.iter().position(|word| ["-j", "-g"].contains(word)) else { return Effect::Log };
    match (words.get(at + 1).copied().unwrap_or_default(), at == 0) {
        ("RETURN", _) => Effect::Return,
        ("LOG" | "NFLOG", _) => Effect::Log,
        ("DROP" | "REJECT", true) => Effect::DropAll,
        (chain, true) if UFW_EPILOGUE.iter().any(|prefix| chain.starts_with(prefix)) => Effect::Log,
        ("ACCEPT", _) | (_, false) => Effect::Other,
        (chain, true) => Effect::JumpAll(chain.to_owned()),
    }
}

fn opened(words: &[&str]) -> Vec<RangeInclusive<u16>> {
    let after = |flags: &[&str]| words.windows(2).find(|pair| flags.contains(&pair[0])).map_or("", |pair| pair[1]);
    if after(&["-p"]) != "tcp" || ["DROP", "REJECT"].contains(&after(&["-j"])) {
        return Vec::new();
    }
    let ranges = after(&["--dport", "--dports"]).split(',').map(|range| range.split_once(':').unwrap_or((range, range)));
    ranges.filter_map(|(first, last)| Some(first.parse().ok()?..=last.parse().ok()?)).collect()
}
