//! A pure model of another firewall's table, with only the details needed to position the cluster's
//! rules.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;

/// The kernel's limit on nested jumps.
const MAX_DEPTH: usize = 16;

/// The netfilter hooks at which a firewall filters.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Hook {
    Input,
    Forward,
    Output,
}

impl Hook {
    pub(super) const ALL: [Self; 3] = [Self::Input, Self::Forward, Self::Output];

    /// Returns the hook's name in nftables.
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Input => "input",
            Self::Forward => "forward",
            Self::Output => "output",
        }
    }

    /// Returns the name of the hook's built-in chain in iptables.
    pub(super) fn builtin(self) -> String {
        self.name().to_uppercase()
    }
}

/// The effect of a rule, as far as it affects the position of our rules.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Effect {
    /// The rule drops or rejects every packet.
    DropAll,
    /// The rule passes every packet to this chain.
    JumpAll(String),
    /// The rule returns some or all packets to the calling chain.
    Return,
    /// The rule only logs or counts.
    Log,
    /// Anything else.
    Other,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Rule {
    pub(super) effect: Effect,
    /// In iptables, the rule's specification. In nftables, its comment.
    pub(super) text: String,
    /// Its handle in nftables.
    pub(super) handle: u64,
    /// The TCP ports that it names, unless it drops or rejects.
    pub(super) opened: Vec<RangeInclusive<u16>>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Chain {
    pub(super) name: String,
    /// The chain's hook. It is set only for base chains that we may change.
    pub(super) hook: Option<Hook>,
    pub(super) policy_drops: bool,
    pub(super) rules: Vec<Rule>,
}

impl Chain {
    /// Returns the rules that jump to `target`, with their positions.
    pub(super) fn jumps_to<'a>(&'a self, target: &'a str) -> impl Iterator<Item = (usize, &'a Rule)> {
        self.rules.iter().enumerate().filter(move |(_, rule)| rule.jumps_to(target))
    }

    /// Returns the rules that do not jump to `target`.
    pub(super) fn rules_except(&self, target: &str) -> Vec<&Rule> {
        self.rules.iter().filter(|rule| !rule.jumps_to(target)).collect()
    }
}

impl Rule {
    fn jumps_to(&self, target: &str) -> bool {
        matches!(&self.effect, Effect::JumpAll(chain) if chain == target)
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(super) struct Table {
    pub(super) chains: Vec<Chain>,
    /// The bridges that appear in Docker's rules in this table.
    pub(super) docker_bridges: BTreeSet<String>,
}

impl Table {
    pub(super) fn chain(&self, name: &str) -> Option<&Chain> {
        self.chains.iter().find(|chain| chain.name == name)
    }

    pub(super) fn has_chain(&self, name: &str) -> bool {
        self.chain(name).is_some()
    }

    /// Returns the base chains at a hook.
    pub(super) fn at(&self, hook: Hook) -> impl Iterator<Item = &Chain> {
        self.chains.iter().filter(move |chain| chain.hook == Some(hook))
    }

    /// Returns the base chains at a hook that drop every packet that no rule accepts.
    pub(super) fn dropping(&self, hook: Hook) -> impl Iterator<Item = &Chain> {
        self.at(hook).filter(|chain| self.drops_by_default(chain))
    }

    pub(super) fn drops_by_default(&self, chain: &Chain) -> bool {
        chain.policy_drops || chain.rules.iter().any(|rule| self.drops_all(rule, 0))
    }

    /// Returns whether a rule may open a TCP port of the host to any client. Only its name tells what a chain that is
    /// no base chain filters.
    pub(super) fn may_open(&self, port: u16) -> bool {
        let is_for_input = |chain: &&Chain| match chain.hook {
            Some(hook) => hook == Hook::Input,
            None => !["docker", "forward", "fwd", "output"].iter().any(|word| chain.name.to_lowercase().contains(word)),
        };
        self.chains.iter().filter(is_for_input).flat_map(|chain| &chain.rules).flat_map(|rule| &rule.opened).any(|it| it.contains(&port))
    }

    /// Returns the position for our jump among the other `rules` of a base chain: after the
    /// operator's specific rules, and before the default verdict and the rules that log it.
    pub(super) fn position(&self, rules: &[&Rule]) -> usize {
        let end = rules.iter().position(|rule| self.drops_all(rule, 0)).unwrap_or(rules.len());
        end - rules[..end].iter().rev().take_while(|rule| rule.effect == Effect::Log).count()
    }

    fn drops_all(&self, rule: &Rule, depth: usize) -> bool {
        match &rule.effect {
            Effect::DropAll => true,
            Effect::JumpAll(name) if depth < MAX_DEPTH => {
                let rules = self.chain(name).into_iter().flat_map(|chain| &chain.rules);
                rules.take_while(|rule| rule.effect != Effect::Return).any(|rule| self.drops_all(rule, depth + 1))
            }
            _ => false,
        }
    }
}
