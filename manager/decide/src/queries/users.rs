//! Decides which volumes a service can mount. A volume name in a spec may be a template, which
//! stands for exactly the names that the service's tasks can produce from it.

use std::collections::BTreeSet;
use std::sync::Arc;

use cluster_state::View;
use cluster_types::compose::upload::COPY_LABEL;
use cluster_types::{Author, Named, Node, NodeId, NodeLossPolicy, Service, ServiceId, ServiceSpec, Task, Volume};

use crate::base::template::{self, TemplateContext};

/// The length beyond which a text cannot be the name of a directory.
const MAX_NAME_BYTES: usize = 255;
/// Stand-ins for the fields that differ between tasks. No volume name contains these characters.
const ANY_SLOT: &str = "\u{1}";
const ANY_ID: &str = "\u{2}";

/// Returns whether any task of a service could mount the volume `name`.
#[must_use]
pub fn may_use_volume(view: &View, spec: &ServiceSpec, name: &str) -> bool {
    spec.task.container.volumes().any(|volume| may_expand_to(view, spec, &volume.name, name))
}

/// Returns the services that can mount the volume `name`, whether or not they have tasks.
pub fn services_using<'v>(view: &'v View, name: &str) -> impl Iterator<Item = &'v Arc<Service>> {
    view.services().filter(move |service| may_use_volume(view, &service.spec, name))
}

/// Returns whether a service has no task now, but gets one without a user's action: it sleeps, or it is a scheduled
/// job between its runs. No pending task can show that it would be unable to start.
pub(crate) fn is_awaiting_start(service: &Service) -> bool {
    let spec = &service.spec;
    match spec.schedule {
        Some(_) => spec.mode.tasks().is_some_and(|tasks| tasks > 0) && service.job.as_ref().is_none_or(|job| !job.is_running()),
        None => spec.mode.tasks() == Some(0) && spec.starts_on_request(),
    }
}

/// Returns the volumes that bind all tasks of a service to a node, each with that node.
pub(crate) fn bound_volumes<'v>(view: &'v View, spec: &'v ServiceSpec) -> impl Iterator<Item = (&'v Named, &'v Volume, &'v Node)> {
    spec.task.container.volumes().flat_map(|mount| view.volumes_named(&mount.name)).filter_map(|named| {
        let volume = named.content.volume().filter(|it| !it.each_node && it.options.is_empty())?;
        Some((&**named, volume, &**view.node(volume.node?)?))
    })
}

/// Returns whether any task of a service could write to the volume `name`.
pub(crate) fn may_write_volume(view: &View, spec: &ServiceSpec, name: &str) -> bool {
    spec.task.container.writable_volumes().any(|volume| may_expand_to(view, spec, &volume.name, name))
}

/// Returns the policies that decide about a volume whose data is out of reach: those of the long-running
/// services that write to it, or else those of all its users. A reader must not give up a database's data.
pub(crate) fn loss_policies(view: &View, name: &str) -> Vec<NodeLossPolicy> {
    let is_writer = |service: &&Arc<Service>| !service.spec.mode.is_job() && may_write_volume(view, &service.spec, name);
    let (writers, others): (Vec<_>, Vec<_>) = services_using(view, name).partition(is_writer);
    (if writers.is_empty() { others } else { writers }).iter().map(|service| service.spec.task.on_node_lost).collect()
}

/// Returns whether the services of the volume `name` would rather start empty than wait for its data.
pub(crate) fn is_dispensable(view: &View, name: &str) -> bool {
    let policies = loss_policies(view, name);
    !policies.is_empty() && policies.iter().all(|policy| matches!(policy, NodeLossPolicy::Fresh { .. }))
}

/// Returns whether a task with this spec may start without the data of the volume `name`.
pub(crate) fn may_start_empty(view: &View, spec: &ServiceSpec, name: &str) -> bool {
    let is_abandoned = || services_using(view, name).next().is_none();
    matches!(spec.task.on_node_lost, NodeLossPolicy::Fresh { .. }) && (is_dispensable(view, name) || is_abandoned())
}

/// Returns the volumes with a name that a global service has left on several nodes, if no such service uses them.
pub(crate) fn leftover_copies<'v>(view: &'v View, name: &str) -> Vec<&'v Arc<Named>> {
    let is_own = |named: &&Arc<Named>| named.content.volume().is_some_and(|it| it.each_node) && !named.labels.contains_key(COPY_LABEL);
    let copies: Vec<_> = view.volumes_named(name).filter(is_own).collect();
    if copies.len() < 2 || services_using(view, name).any(|service| service.spec.mode.is_global()) { Vec::new() } else { copies }
}

/// Returns the existing volumes that a task without a node would mount, in mount order.
pub(crate) fn awaited_by<'v>(view: &'v View, task: &Task) -> Vec<&'v Arc<Named>> {
    let Some(spec) = view.spec_of(task) else { return Vec::new() };
    let context = TemplateContext { service: task.service, spec, task, node: None };
    spec.task.container.volumes().flat_map(|mount| Vec::from_iter(view.volumes_named(&context.fill(&mount.name)))).collect()
}

/// Returns whether `text`, a volume name in `spec`, stands for the volume `name` in any task.
pub(crate) fn may_expand_to(view: &View, spec: &ServiceSpec, text: &str, name: &str) -> bool {
    if !template::has_field(text) {
        return text == name;
    }
    // A volume that is on a node can only have been named after that node.
    let homes: Vec<NodeId> = view.volumes_named(name).filter_map(|named| named.content.volume()?.node).collect();
    let (known, matches) = (NamePattern::exact(name), |node| NamePattern::of(view, spec, text, node));
    if !depends_on_node(spec, text) {
        matches(None).overlaps(&known)
    } else if homes.is_empty() {
        view.nodes().any(|node| matches(Some(node)).overlaps(&known))
    } else {
        homes.iter().filter_map(|node| view.node(*node)).any(|node| matches(Some(node)).overlaps(&known))
    }
}

/// Returns the author of the volumes that a service's tasks create. Clients recognize this text.
pub(crate) fn creator(spec: &ServiceSpec) -> Author {
    Author { by: format!("service {}", spec.name), message: String::new() }
}

/// Returns whether the existing volume `name` fits the template `text` only by coincidence, as
/// `data-2024` fits `data-{{.Task.Slot}}`: the service neither created it nor has a task that mounts it.
pub(crate) fn is_coincidence(view: &View, service: &Service, text: &str, name: &str) -> bool {
    let mounts = |task: &Arc<Task>| {
        let node = task.node.and_then(|node| view.node(node)).map(|node| &**node);
        TemplateContext { service: service.id, spec: &service.spec, task, node }.fill(text) == name
    };
    let is_foreign = |volume: &Arc<Named>| volume.author != creator(&service.spec);
    view.volumes_named(name).next().is_some() && view.volumes_named(name).all(is_foreign) && !view.tasks_of_service(service.id).any(mounts)
}

/// Returns the patterns of all volumes that a service can mount, whether or not they exist yet.
pub(crate) fn patterns<'s>(view: &View, spec: &'s ServiceSpec) -> Vec<(&'s str, NamePattern)> {
    let mut patterns = BTreeSet::new();
    for text in spec.task.container.volumes().map(|volume| volume.name.as_str()) {
        if depends_on_node(spec, text) {
            patterns.extend(view.nodes().map(|node| (text, NamePattern::of(view, spec, text, Some(node)))));
        } else {
            patterns.insert((text, NamePattern::of(view, spec, text, None)));
        }
    }
    patterns.into_iter().collect()
}

/// Only a global service may name a volume after its node, whose ID also takes the place of the slot.
fn depends_on_node(spec: &ServiceSpec, text: &str) -> bool {
    spec.mode.is_global() && template::has_field(text)
}

/// A set of volume names.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct NamePattern(Vec<Symbol>);

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Symbol {
    Byte(u8),
    /// The first digit of a slot.
    FirstDigit,
    /// Any number of digits.
    MoreDigits,
    /// One character of an ID.
    IdCharacter,
}

impl Symbol {
    fn accepts(self, byte: u8) -> bool {
        match self {
            Self::Byte(own) => own == byte,
            Self::FirstDigit => matches!(byte, b'1'..=b'9'),
            Self::MoreDigits => byte.is_ascii_digit(),
            Self::IdCharacter => byte.is_ascii_digit() || byte.is_ascii_lowercase(),
        }
    }

    fn overlaps(self, other: Self) -> bool {
        match (self, other) {
            (Self::Byte(byte), other) | (other, Self::Byte(byte)) => other.accepts(byte),
            // Every other symbol accepts the digit 1.
            _ => true,
        }
    }
}

impl NamePattern {
    pub(crate) fn exact(name: &str) -> Self {
        Self(name.bytes().map(Symbol::Byte).collect())
    }

    fn of(view: &View, spec: &ServiceSpec, text: &str, node: Option<&Node>) -> Self {
        let slot = node.map_or_else(|| ANY_SLOT.to_owned(), |node| node.id.to_string());
        let service = view.service_by_name(&spec.name).map_or_else(|| ANY_ID.to_owned(), |service| service.id.to_string());
        let expanded = template::replace(text, |inside| {
            let mut value = template::evaluate(inside, spec, node, &template::TaskFields { service: &service, task: ANY_ID, slot: &slot })?;
            value.truncate(value.ceil_char_boundary(MAX_NAME_BYTES + 1));
            Some(value)
        });
        let id_length = ServiceId::from_bits(0).to_string().len();
        let mut symbols = Vec::new();
        for byte in expanded.bytes().take(MAX_NAME_BYTES + 1) {
            match [byte].as_slice() {
                any if any == ANY_SLOT.as_bytes() => symbols.extend([Symbol::FirstDigit, Symbol::MoreDigits]),
                any if any == ANY_ID.as_bytes() => symbols.extend(std::iter::repeat_n(Symbol::IdCharacter, id_length)),
                _ => symbols.push(Symbol::Byte(byte)),
            }
        }
        Self(symbols)
    }

    /// Returns whether some name is in both sets, by reading both patterns side by side.
    pub(crate) fn overlaps(&self, other: &Self) -> bool {
        let is_literal = |(one, other): &(&Symbol, &Symbol)| matches!((one, other), (Symbol::Byte(_), Symbol::Byte(_)));
        if self.0.iter().zip(&other.0).take_while(is_literal).any(|(one, other)| one != other) {
            return false;
        }
        let (mut seen, mut pending) = (BTreeSet::new(), vec![(0, 0)]);
        while let Some((here, there)) = pending.pop() {
            if !seen.insert((here, there)) {
                continue;
            }
            let (one, another) = (self.0.get(here).copied(), other.0.get(there).copied());
            let [repeats_here, repeats_there] = [one, another].map(|symbol| symbol == Some(Symbol::MoreDigits));
            pending.extend(repeats_here.then_some((here + 1, there)));
            pending.extend(repeats_there.then_some((here, there + 1)));
            match (one, another) {
                (None, None) => return true,
                (Some(one), Some(another)) if one.overlaps(another) => {
                    pending.push((here + usize::from(!repeats_here), there + usize::from(!repeats_there)));
                }
                _ => {}
            }
        }
        false
    }
}

#[cfg(test)]
mod tests {
    use cluster_types::{ServiceMode, TaskId};

    use super::*;
    use crate::testbed::{Testbed, node_id, service_id, with_volume};

    #[test]
    fn a_template_matches_only_the_names_that_its_service_can_produce() {
        let mut bed = Testbed::new(1);
        bed.create(1, with_volume("cache", "unused"));
        let (own, other, task) = (service_id(1).to_string(), service_id(2).to_string(), format!("cache.2.{}", TaskId::from_bits(77)));
        for (text, name, other_names) in [
            ("data", "data", &["data-1"][..]),
            ("{{.Service.Name}}-{{.Task.Slot}}", "cache-12", &["app_data", "db-1", "cache-", "cache-0", "cache-1x"]),
            ("db-{{.Task.Slot}}-x", "db-3-x", &["db-main-x", "db-3", "other-3-x"]),
            ("{{.Task.Slot}}1", "111", &["1", "12"]),
            ("a{{.Service.Labels.missing}}", "a", &["ab"]),
            ("{{.Service.ID}}", &own, &[&other]),
            ("{{.Task.Name}}", &task, &["cache.2.data"]),
        ] {
            let spec = with_volume("cache", text);
            assert!(may_use_volume(&bed.view(), &spec, name), "{text} produces {name}");
            for name in other_names {
                assert!(!may_use_volume(&bed.view(), &spec, name), "{text} cannot produce {name}");
            }
        }
    }

    #[test]
    fn a_global_service_matches_the_names_of_existing_nodes() {
        let view = Testbed::new(2).view();
        let uses =
            |text: &str, name: &str| may_use_volume(&view, &ServiceSpec { mode: ServiceMode::Global, ..with_volume("log", text) }, name);
        let hostname = &view.node(node_id(2)).unwrap().description.hostname;
        assert!(uses("{{.Node.Hostname}}", hostname) && !uses("{{.Node.Hostname}}", "app_data"));
        assert!(uses("log-{{.Task.Slot}}", &format!("log-{}", node_id(1))) && !uses("log-{{.Task.Slot}}", "log-1"));
    }

    #[test]
    fn two_templates_overlap_if_any_slots_give_the_same_name() {
        let view = Testbed::new(1).view();
        let pattern = |text: &str| patterns(&view, &with_volume("db", text)).remove(0).1;
        assert!(pattern("pg{{.Task.Slot}}-15").overlaps(&pattern("pg2-{{.Task.Slot}}")));
        assert!(!pattern("pg{{.Task.Slot}}-15").overlaps(&pattern("pgx-{{.Task.Slot}}")));
    }
}
