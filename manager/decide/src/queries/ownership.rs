//! Which stack an object belongs to. Its label decides. A secret, config, volume, network or image without
//! one belongs to the stack that it is named after, as `shop_data` is after `shop`.

use std::collections::{BTreeMap, BTreeSet};

use cluster_state::View;
use cluster_types::alert::Problem;
use cluster_types::stack::ONE_OFF_STACK_LABEL;
use cluster_types::{FileKind, Named, NamedContent, NamedKind, STACK_LABEL, ServiceSpec, stack_of};

use super::routes;
use super::users::services_using;

/// Returns the stack of a service or of a one-off container.
#[must_use]
pub fn stack_of_spec(spec: &ServiceSpec) -> Option<&str> {
    stack_of(&spec.labels).or_else(|| spec.labels.get(ONE_OFF_STACK_LABEL).map(String::as_str))
}

/// Returns the stack that a named object is recorded to belong to.
#[must_use]
pub fn stack_of_named(named: &Named) -> Option<&str> {
    match &named.content {
        NamedContent::Release(release) => Some(&release.stack),
        NamedContent::Preview(_) => Some(&named.name),
        _ => named.variable().map(|(stack, _)| stack).or_else(|| stack_of(&named.labels)),
    }
}

/// Returns the labels for the record of a volume's backups, which outlives the volume and its services.
#[must_use]
pub fn labels_of_backups(view: &View, key: &str) -> BTreeMap<String, String> {
    let name = key.split('@').next().unwrap_or_default();
    let labeled = view.volumes_named(name).find_map(|named| stack_of_named(named));
    let users = BTreeSet::from_iter(services_using(view, name).map(|service| stack_of_spec(&service.spec)));
    let stack = labeled.or(users.first().copied().flatten().filter(|stack| users.len() == 1 && is_named_after(stack, name)));
    stack.map(|stack| (STACK_LABEL.to_owned(), stack.to_owned())).into_iter().collect()
}

/// Returns all stacks that have an object, even if only a volume, a backup or a variable is left.
#[must_use]
pub fn stacks(view: &View) -> BTreeSet<&str> {
    let kinds = [NamedKind::Volume, NamedKind::BackupRepository, NamedKind::Preview, FileKind::Secret.into(), FileKind::Config.into()];
    let named = kinds.into_iter().flat_map(|kind| view.named_of(kind, "")).filter_map(|named| stack_of_named(named));
    let networks = view.networks().filter_map(|network| stack_of(&network.spec.labels));
    view.services().filter_map(|service| stack_of_spec(&service.spec)).chain(named).chain(networks).collect()
}

/// Returns what follows `start` in `name`. Services and networks have hyphens where their stack has underscores.
#[must_use]
pub fn strip_start<'n>(name: &'n str, start: &str) -> Option<&'n str> {
    let plain = |byte: u8| if byte == b'_' { b'-' } else { byte };
    let (head, rest) = name.split_at_checked(start.len())?;
    head.bytes().map(plain).eq(start.bytes().map(plain)).then_some(rest)
}

/// Returns whether a name is that of a stack, or begins with it and a separator.
#[must_use]
pub fn is_named_after(stack: &str, name: &str) -> bool {
    strip_start(name, stack).is_some_and(|rest| rest.is_empty() || rest.starts_with(['-', '_', '/']))
}

/// Returns the stacks of the service, volume or certificate that has a problem.
#[must_use]
pub fn stacks_of_problem<'v>(view: &'v View, problem: &Problem) -> BTreeSet<&'v str> {
    let name = problem.name.split('@').next().unwrap_or_default();
    match problem.kind.as_str() {
        "service" => view.service_by_name(name).and_then(|service| stack_of_spec(&service.spec)).into_iter().collect(),
        "volume" => {
            let labeled = view.volumes_named(name).filter_map(|named| stack_of_named(named));
            labeled.chain(services_using(view, name).filter_map(|service| stack_of_spec(&service.spec))).collect()
        }
        "certificate" => routes::all(view).filter(|(_, route)| route.host == name).filter_map(|(it, _)| stack_of_spec(&it.spec)).collect(),
        _ => BTreeSet::new(),
    }
}
