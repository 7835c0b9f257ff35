//! Pure incremental generation of the nftables table. It keeps the last table together with its
//! inputs. If only services changed, only their rules are regenerated, so a change costs the same
//! with ten services as with ten thousand.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;
use std::sync::Arc;

use cluster_types::{NetworkId, Protocol, ServiceView, ViewItem, ViewItems};

use super::desired::{add_hairpin, service_rules};
use super::{PortForward, Redirects, RuleInputsRef, Ruleset, RulesetChange, change, desired};

/// The inputs of a host's table.
#[derive(Debug, Clone, Default)]
pub struct RuleInputs {
    /// The daemon's tag.
    pub tag: String,
    /// The network view.
    pub view: Arc<ViewItems>,
    /// The addresses of the containers on this host.
    pub attached: BTreeSet<Ipv4Addr>,
    /// The host-mode ports of the containers on this host.
    pub forwards: Vec<PortForward>,
    /// The ingress ports that this host could not reserve.
    pub closed: BTreeSet<(u16, Protocol)>,
    /// Whether the host forwards traffic that is neither from nor to a container.
    pub is_router: bool,
    /// The networks in the view that are host-local.
    pub local: BTreeSet<NetworkId>,
    /// The connections to former addresses of single replicas.
    pub redirects: Redirects,
    /// The packet sizes that the tunnels carry.
    pub limits: super::PacketLimits,
}

/// A table that has been or is about to be written, with its inputs.
#[derive(Debug, Default)]
pub struct RulesetDraft {
    inputs: RuleInputs,
    rules: Ruleset,
    written: bool,
}

/// A resource that only one service can own. In a conflict the first service wins, so a change to
/// one service may change the other's rules.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Claim {
    Address(Ipv4Addr),
    Port(u16, Protocol),
}

impl RuleInputs {
    /// Borrows the inputs for generating a whole table.
    #[must_use]
    pub fn as_borrowed(&self) -> RuleInputsRef<'_> {
        let Self { tag, view, attached, forwards, closed, is_router, local, redirects, limits } = self;
        RuleInputsRef { tag, view, attached, forwards, closed, is_router: *is_router, local, redirects, limits }
    }

    fn claims_of_forwards(&self) -> impl Iterator<Item = Claim> + '_ {
        self.forwards.iter().map(|forward| Claim::Port(forward.published, forward.protocol))
    }
}

impl RulesetDraft {
    /// Updates the table for new inputs and returns the change to apply, which is empty if the
    /// kernel is up to date. Until `mark_written` confirms a change, the next one replaces the
    /// whole table.
    pub fn update(&mut self, inputs: RuleInputs) -> RulesetChange {
        if !self.written {
            self.rules = desired(&inputs.as_borrowed());
            self.inputs = inputs;
            return RulesetChange::Whole;
        }
        let way = self.update_services(&inputs).unwrap_or_else(|| {
            let rules = desired(&inputs.as_borrowed());
            let way = change(&self.rules, &rules);
            self.rules = rules;
            way
        });
        self.inputs = inputs;
        self.written = way.is_empty();
        way
    }

    /// Records that the kernel has this table.
    pub fn mark_written(&mut self) {
        self.written = true;
    }

    /// Returns whether the kernel has this table.
    #[must_use]
    pub fn is_written(&self) -> bool {
        self.written
    }

    /// Returns the whole table.
    #[must_use]
    pub fn rules(&self) -> &Ruleset {
        &self.rules
    }

    /// Regenerates only the services that changed. Does nothing and returns `None` if anything else
    /// changed or a changed service conflicts with another.
    fn update_services(&mut self, inputs: &RuleInputs) -> Option<RulesetChange> {
        let old = &self.inputs;
        // If the base chains are empty, the host had no node number and therefore no nftables
        // table. There is then nothing to update incrementally, so the caller must generate the
        // whole table.
        let same =
            old.tag == inputs.tag && old.is_router == inputs.is_router && old.redirects == inputs.redirects && old.limits == inputs.limits;
        if self.rules.base.is_empty() || !same || old.forwards != inputs.forwards || old.closed != inputs.closed {
            return None;
        }
        let (before, after) = changed_services(&old.view, &inputs.view)?;
        let touched: BTreeSet<Claim> = before.iter().chain(&after).flat_map(|service| claims(service)).collect();
        let forwarded = inputs.claims_of_forwards().any(|claim| touched.contains(&claim));
        if forwarded || has_conflict(&old.view, &before, &touched) || has_conflict(&inputs.view, &after, &touched) {
            return None;
        }
        let (mut before, mut after) = (service_rules(&old.as_borrowed(), before), service_rules(&inputs.as_borrowed(), after));
        old.attached.difference(&inputs.attached).for_each(|gone| add_hairpin(&mut before, *gone));
        inputs.attached.difference(&old.attached).for_each(|come| add_hairpin(&mut after, *come));
        let way = change(&before, &after);
        self.rules.replace(&before, after);
        Some(way)
    }
}

/// Returns the old and new versions of the services that differ, or `None` if any other item
/// differs.
fn changed_services<'a>(old: &'a ViewItems, new: &'a ViewItems) -> Option<(Vec<&'a ServiceView>, Vec<&'a ServiceView>)> {
    let differ = |one: &'a ViewItems, other: &ViewItems| {
        // Unchanged items share their `Arc`, so they are compared by pointer.
        let items = one.iter().filter(|(key, item)| other.get(key) != Some(item));
        items.map(|(_, item)| service(item)).collect::<Option<Vec<_>>>()
    };
    Some((differ(old, new)?, differ(new, old)?))
}

/// Returns whether two of `these` services claim the same resource, or another service claims one
/// in `touched`.
fn has_conflict(view: &ViewItems, these: &[&ServiceView], touched: &BTreeSet<Claim>) -> bool {
    let (mut own, mut ids) = (BTreeSet::new(), BTreeSet::new());
    for service in these {
        ids.insert(service.id);
        let claimed: BTreeSet<Claim> = claims(service).collect();
        if !claimed.into_iter().all(|claim| own.insert(claim)) {
            return true;
        }
    }
    let others = view.values().filter_map(|item| service(item)).filter(|service| !ids.contains(&service.id));
    others.flat_map(claims).any(|claim| touched.contains(&claim))
}

fn claims(service: &ServiceView) -> impl Iterator<Item = Claim> + '_ {
    let addresses = service.networks.iter().filter_map(|network| network.vip).map(Claim::Address);
    addresses.chain(service.ports.iter().map(|port| Claim::Port(port.published, port.protocol)))
}

fn service(item: &ViewItem) -> Option<&ServiceView> {
    if let ViewItem::Service(service) = item { Some(service) } else { None }
}

impl Ruleset {
    /// Replaces the partial table `old` with `new`.
    fn replace(&mut self, old: &Self, new: Self) {
        old.chains.keys().for_each(|name| drop(self.chains.remove(name)));
        self.chains.extend(new.chains);
        for (name, gone) in &old.sets {
            if let Some(set) = self.sets.get_mut(name) {
                gone.elements.keys().for_each(|key| drop(set.elements.remove(key)));
            }
        }
        for (name, come) in new.sets {
            if let Some(set) = self.sets.get_mut(&name) {
                set.elements.extend(come.elements);
            }
        }
    }
}

#[cfg(test)]
mod tests;
