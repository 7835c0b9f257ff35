//! Manages the cluster's rules in foreign nftables tables, such as the `inet filter` table of
//! `/etc/nftables.conf`.

use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::ops::RangeInclusive;

use cluster_types::Protocol;
use serde::Deserialize;
use serde_json::Value;

use super::allowance::{Allowance, Interfaces};
use super::ruleset::{Chain, Effect, Hook, Rule, Table};
use super::{PortCommands, program};
use crate::NetworkError;
use crate::naming::{TABLE_PREFIX, hash};

/// The names of the tables that iptables-nft uses in the family `ip`.
const IPTABLES: [&str; 5] = ["filter", "nat", "mangle", "raw", "security"];

/// The output of `nft --json list`.
#[derive(Deserialize)]
struct Listing {
    nftables: Vec<Object>,
}

#[derive(Deserialize)]
struct Object {
    chain: Option<ListedChain>,
    rule: Option<ListedRule>,
}

#[derive(Deserialize)]
struct ListedChain {
    family: String,
    table: String,
    name: String,
    #[serde(rename = "type")]
    kind: Option<String>,
    hook: Option<String>,
    policy: Option<String>,
}

#[derive(Deserialize)]
struct ListedRule {
    chain: String,
    handle: u64,
    #[serde(default)]
    comment: String,
    #[serde(default)]
    expr: Vec<Value>,
}

impl ListedChain {
    /// Returns the chain's hook if it filters IPv4 packets.
    fn filter_hook(&self) -> Option<Hook> {
        let filters = ["ip", "inet"].contains(&self.family.as_str()) && self.kind.as_deref() == Some("filter");
        Hook::ALL.into_iter().find(|hook| filters && self.hook.as_deref() == Some(hook.name()))
    }

    /// Returns whether the chain belongs to firewalld. The prefix also matches the table that
    /// firewalld uses to drop all traffic during a reload and in panic mode.
    fn is_of_firewalld(&self) -> bool {
        self.table.starts_with("firewalld")
    }

    /// Returns whether this chain shows that its table belongs to a cluster daemon.
    fn marks_our_table(&self) -> bool {
        self.table.starts_with(TABLE_PREFIX) && ["martian", "park"].contains(&self.name.as_str())
    }

    fn is_iptables_builtin(&self) -> bool {
        self.family == "ip" && IPTABLES.contains(&self.table.as_str()) && Hook::ALL.iter().any(|hook| hook.builtin() == self.name)
    }
}

/// All chains of the host, without their rules.
pub(super) struct Chains(Vec<ListedChain>);

impl Chains {
    pub(super) async fn read() -> Result<Self, NetworkError> {
        let listing = decode(&program::run("nft", &["--json", "list", "chains"], "").await?)?;
        Ok(Self(listing.nftables.into_iter().filter_map(|object| object.chain).collect()))
    }

    pub(super) fn has_iptables_filter(&self) -> bool {
        self.0.iter().any(|chain| chain.is_iptables_builtin() && chain.table == "filter")
    }

    pub(super) fn has_ip6tables_filter(&self) -> bool {
        self.0.iter().any(|chain| chain.family == "ip6" && chain.table == "filter" && chain.name == Hook::Forward.builtin())
    }

    pub(super) fn of_firewalld(&self) -> Option<BTreeSet<String>> {
        let names = self.0.iter().filter(|chain| chain.table == "firewalld").map(|chain| chain.name.clone());
        Some(names.collect::<BTreeSet<_>>()).filter(|names| !names.is_empty())
    }

    /// Lists the filtering tables that no other program manages. `iptables_reads` is true if
    /// iptables can interpret `ip filter`. If it cannot, that table was written with `nft`,
    /// regardless of the names of its chains.
    pub(super) async fn foreign_tables(&self, iptables_reads: bool) -> Result<Vec<ForeignTable>, NetworkError> {
        let is_of_iptables = |chain: &ListedChain| chain.is_iptables_builtin() && (iptables_reads || chain.table != "filter");
        let ours: BTreeSet<&String> = self.0.iter().filter(|chain| chain.marks_our_table()).map(|chain| &chain.table).collect();
        let is_foreign = |chain: &ListedChain| !ours.contains(&chain.table) && !chain.is_of_firewalld() && !is_of_iptables(chain);
        let filtering = self.0.iter().filter(|chain| chain.filter_hook().is_some() && is_foreign(chain));
        let names: BTreeSet<(&str, &str)> = filtering.map(|chain| (chain.family.as_str(), chain.table.as_str())).collect();
        let mut tables = Vec::new();
        for (family, name) in names.into_iter().filter(|(_, name)| is_identifier(name)) {
            tables.push(ForeignTable::read(family, name, iptables_reads).await?);
        }
        Ok(tables)
    }
}

/// A table of the operator or of another program.
pub(super) struct ForeignTable {
    /// Its family and name, such as `inet filter`.
    name: String,
    pub(super) table: Table,
}

impl ForeignTable {
    pub(super) async fn read(family: &str, name: &str, iptables_reads: bool) -> Result<Self, NetworkError> {
        let listing = program::run("nft", &["--json", "--terse", "list", "table", family, name], "").await?;
        Self::parse(format!("{family} {name}"), &listing, iptables_reads)
    }

    pub(super) fn parse(name: String, listing: &str, iptables_reads: bool) -> Result<Self, NetworkError> {
        let objects = decode(listing)?.nftables;
        let rules = || objects.iter().filter_map(|object| object.rule.as_ref());
        // The table may be managed by an iptables binary that we cannot run, such as one in a
        // container. We recognize that case by the `xt` expressions in the rules.
        let is_of_iptables = iptables_reads || rules().flat_map(|rule| &rule.expr).any(|statement| statement.get("xt").is_some());
        let chain = |listed: &ListedChain| Chain {
            name: listed.name.clone(),
            hook: listed.filter_hook().filter(|_| is_identifier(&listed.name) && !(is_of_iptables && listed.is_iptables_builtin())),
            policy_drops: listed.policy.as_deref() == Some("drop"),
            rules: rules()
                .filter(|rule| rule.chain == listed.name)
                .map(|rule| Rule {
                    effect: effect(&rule.expr),
                    text: rule.comment.clone(),
                    handle: rule.handle,
                    opened: opened(&rule.expr),
                })
                .collect(),
        };
        let chains = objects.iter().filter_map(|object| object.chain.as_ref()).map(chain).collect();
        Ok(Self { name, table: Table { chains, ..Table::default() } })
    }

    /// Adds or removes our rules in one transaction. Returns whether anything had to change.
    pub(super) async fn sync(&self, ours: &Interfaces, is_wanted: bool) -> Result<bool, NetworkError> {
        let changes: String = Hook::ALL.into_iter().map(|hook| self.changes(hook, ours, is_wanted)).collect();
        if changes.is_empty() {
            return Ok(false);
        }
        program::run("nft", &["-f", "-"], &changes).await.map(|_| true)
    }

    /// Returns the commands for one hook, which are empty if it is up to date.
    fn changes(&self, hook: Hook, ours: &Interfaces, is_wanted: bool) -> String {
        let (table, name) = (&self.name, format!("cluster-{}-{}", ours.tag, hook.name()));
        let rules: Vec<String> = ours.rules(hook).iter().map(Allowance::nftables).collect();
        // Different versions of nft print rules differently, so we cannot compare their text.
        // Instead, we store a digest of the rules in the comment of the jump rule and compare the
        // digest.
        let comment = format!("managed by cluster, revision {:08x}", hash(&rules.join("\n")));
        let existing = self.table.chain(&name);
        let (mut removals, mut jumps, mut is_correct) = (String::new(), String::new(), true);
        for base in self.table.at(hook) {
            let others = base.rules_except(&name);
            let position = (is_wanted && self.table.drops_by_default(base)).then(|| self.table.position(&others));
            is_correct &= base.jumps_to(&name).map(|(at, jump)| (at, &jump.text)).eq(position.map(|at| (at, &comment)));
            base.jumps_to(&name).for_each(|(_, jump)| _ = writeln!(removals, "delete rule {table} {} handle {}", base.name, jump.handle));
            let place = position.map(|at| match others.get(at) {
                Some(next) => format!("insert rule {table} {} position {}", base.name, next.handle),
                None => format!("add rule {table} {}", base.name),
            });
            jumps.extend(place.map(|place| format!("{place} jump {name} comment \"{comment}\"\n")));
        }
        if is_correct && existing.map(|chain| chain.rules.len()) == (!jumps.is_empty()).then_some(rules.len()) {
            return String::new();
        }
        let emptied = format!("{removals}add chain {table} {name}\nflush chain {table} {name}\n");
        if jumps.is_empty() {
            return format!("{emptied}delete chain {table} {name}\n");
        }
        let rules: String = rules.iter().map(|rule| format!("add rule {table} {name} {rule}\n")).collect();
        format!("{emptied}{rules}{jumps}")
    }

    pub(super) fn port_commands(&self, ports: &[(u16, Protocol)]) -> Option<PortCommands> {
        let chains: Vec<&Chain> = self.table.dropping(Hook::Input).collect();
        let command = |chain: &Chain, (port, protocol): &(u16, Protocol)| {
            format!("nft insert rule {} {} {} dport {port} accept", self.name, chain.name, protocol.as_str())
        };
        let commands = chains.iter().flat_map(|chain| ports.iter().map(|port| command(chain, port))).collect();
        (!chains.is_empty()).then(|| PortCommands { firewall: format!("nftables (table {})", self.name), commands, persistent: false })
    }
}

fn decode(listing: &str) -> Result<Listing, NetworkError> {
    serde_json::from_str(listing)
        .map_err(|error| NetworkError::Firewall { command: "nft --json list".to_owned(), reason: error.to_string() })
}

/// Returns whether a name can be used in an `nft` or shell command without quoting.
fn is_identifier(name: &str) -> bool {
    name.starts_with(|first: char| first.is_ascii_alphabetic() || first == '_')
        && name.chars().all(|letter| letter.is_ascii_alphanumeric() || "_-.".contains(letter))
}

fn effect(statements: &[Value]) -> Effect {
    let has = |statement: &Value, keys: &[&str]| keys.iter().any(|key| statement.get(key).is_some());
    let significant: Vec<&Value> = statements.iter().filter(|statement| !has(statement, &["counter", "log"])).collect();
    match significant[..] {
        [.., last] if has(last, &["return"]) => Effect::Return,
        [only] if has(only, &["drop", "reject"]) => Effect::DropAll,
        [only] if has(only, &["jump", "goto"]) => {
            let target = ["jump", "goto"].iter().find_map(|key| only.get(key)?.get("target")?.as_str());
            Effect::JumpAll(target.unwrap_or_default().to_owned())
        }
        _ if significant.iter().all(|statement| has(statement, &["limit"])) => Effect::Log,
        _ => Effect::Other,
    }
}

fn opened(statements: &[Value]) -> Vec<RangeInclusive<u16>> {
    if statements.iter().any(|statement| statement.get("drop").or(statement.get("reject")).is_some()) {
        return Vec::new();
    }
    let is_port = |key: &Value| key["payload"]["field"] == "dport" && key["payload"]["protocol"] != "udp";
    let matched = statements.iter().filter(|it| is_port(&it["match"]["left"])).map(|it| &it["match"]["right"]);
    let mapped = statements.iter().filter(|it| is_port(&it["vmap"]["key"])).map(|it| &it["vmap"]["data"]);
    matched.chain(mapped).flat_map(port_ranges).collect()
}

/// A named set, or an entry of a map, is taken to have all ports.
fn port_ranges(value: &Value) -> Vec<RangeInclusive<u16>> {
    let port = |value: &Value| u16::try_from(value.as_u64()?).ok();
    if let Some(elements) = value["set"].as_array() {
        return elements.iter().flat_map(port_ranges).collect();
    }
    let (first, last) = (port(value).or(port(&value["range"][0])), port(value).or(port(&value["range"][1])));
    vec![first.unwrap_or(0)..=last.unwrap_or(u16::MAX)]
}
