//! What a token that is limited to some stacks may see and change. Every read is filtered by a [`Scope`], and
//! every change passes [`Scope::check_changes`] before it is proposed.

mod image_access;
mod previews_only;
mod references;

use std::collections::BTreeSet;
use std::sync::{Arc, OnceLock};

use cluster_state::View;
use cluster_types::backup::{Repository, Subject};
use cluster_types::stack::matches_pattern;
use cluster_types::{Change, FileKind, Named, NamedContent, Network, Object, ObjectKey, ServiceSpec, Task, TokenLimits, stack_of};

use crate::queries::backups::repositories;
use crate::queries::ownership::{self, is_named_after, stack_of_named, stack_of_spec, strip_start};
use crate::queries::routes;
use crate::queries::users::services_using;

/// The length of the hash with which the names derived from long paths begin.
const HASH_DIGITS: usize = 16;
/// The length to which the name of an anonymous volume shortens that of its service.
const SHORTENED_LENGTH: usize = 26;

/// The objects within the reach of one caller.
pub struct Scope<'v> {
    view: &'v View,
    /// `None` if the caller is not limited.
    limits: Option<Arc<TokenLimits>>,
    stacks: OnceLock<BTreeSet<&'v str>>,
}

impl<'v> Scope<'v> {
    /// Creates the scope of a caller with these limits.
    #[must_use]
    pub fn new(view: &'v View, limits: Option<Arc<TokenLimits>>) -> Self {
        Self { view, limits, stacks: OnceLock::new() }
    }

    /// Returns whether the caller is limited to some stacks.
    #[must_use]
    pub fn is_limited(&self) -> bool {
        self.limits.is_some()
    }

    /// Returns whether a stack is the caller's.
    #[must_use]
    pub fn has_stack(&self, stack: &str) -> bool {
        self.limits.as_ref().is_none_or(|limits| limits.stacks.iter().any(|pattern| matches_pattern(pattern, stack)))
    }

    /// Returns whether a name is derived from one of the caller's stacks, or `None` if it is derived from no
    /// stack. The longest stack decides, so `shop-test_data` is not the name of an object of `shop` while
    /// `shop-test` exists. `claimed` is a stack of the caller that may not exist yet.
    fn named_after_own(&self, name: &str, claimed: Option<&str>) -> Option<bool> {
        let Some(limits) = &self.limits else { return Some(true) };
        let exact = limits.stacks.iter().map(String::as_str).filter(|pattern| !pattern.ends_with('*'));
        let known = self.stacks.get_or_init(|| ownership::stacks(self.view)).iter().copied().chain(exact).chain(claimed);
        let best = known.filter(|stack| is_named_after(stack, name)).max_by_key(|stack| (stack.len(), !self.has_stack(stack)));
        // The pattern `shop-pr-*` is more specific than the stack `shop`, but `shop-*` is not.
        let is_specific = |start: &str| best.is_none_or(|stack| start.len() > stack.len() + 1);
        let fits =
            |pattern: &String| pattern.strip_suffix('*').is_some_and(|start| strip_start(name, start).is_some() && is_specific(start));
        limits.stacks.iter().any(fits).then_some(true).or_else(|| best.map(|stack| self.has_stack(stack)))
    }

    /// Returns whether a name is derived from one of the caller's stacks.
    #[must_use]
    pub fn has_name(&self, name: &str) -> bool {
        self.named_after_own(name, None) == Some(true)
    }

    /// Returns whether the name of a volume, secret or config is derived from one of the caller's stacks. Compose puts
    /// an underscore after the stack, so `shop-wiki_data` is never derived from `shop`.
    fn has_data_name(&self, name: &str) -> bool {
        let mut stacks = name.match_indices('_').map(|(end, _)| &name[..end]).peekable();
        self.has_name(name) && (stacks.peek().is_none() || stacks.any(|stack| self.has_stack(stack)))
    }

    /// Returns whether the caller may give a name to a new object with the label of `stack`, or without a label.
    fn may_name(&self, name: &str, stack: Option<&str>) -> bool {
        let is_shortened = |stack: &str| {
            name.as_bytes().get(..HASH_DIGITS).is_some_and(|start| start.iter().all(u8::is_ascii_hexdigit))
                || stack.get(..SHORTENED_LENGTH).is_some_and(|start| strip_start(name, start).is_some())
        };
        stack.is_none_or(|stack| self.has_stack(stack))
            && self.named_after_own(name, stack).unwrap_or_else(|| stack.is_some_and(is_shortened))
    }

    /// Returns whether a service with this spec is the caller's.
    #[must_use]
    pub fn has_spec(&self, spec: &ServiceSpec) -> bool {
        !self.is_limited() || stack_of_spec(spec).is_some_and(|stack| self.has_stack(stack))
    }

    /// Returns whether the service with this name, which may have been removed, is the caller's.
    #[must_use]
    pub fn has_service(&self, name: &str) -> bool {
        self.view.service_by_name(name).map_or_else(|| self.has_name(name), |service| self.has_spec(&service.spec))
    }

    /// Returns whether a task is the caller's.
    #[must_use]
    pub fn has_task(&self, task: &Task) -> bool {
        !self.is_limited() || self.view.spec_of(task).is_some_and(|spec| self.has_spec(spec))
    }

    /// Returns whether a network is the caller's.
    #[must_use]
    pub fn has_network(&self, network: &Network) -> bool {
        let users = || self.view.services_in_network(network.id).all(|service| self.has_spec(&service.spec));
        !self.is_limited()
            || stack_of(&network.spec.labels).map_or_else(|| self.has_name(&network.spec.name) && users(), |it| self.has_stack(it))
    }

    /// Returns whether the volume with this name or key, which may have been removed, is the caller's.
    #[must_use]
    pub fn has_volume(&self, key: &str) -> bool {
        let name = key.split('@').next().unwrap_or_default();
        let mut volumes = self.view.volumes_named(name).peekable();
        let is_backup = |stored: &Repository| matches!(&stored.subject, Subject::Volume(key) if key.split('@').next() == Some(name));
        let backups = repositories(self.view).filter(|(_, stored)| self.is_limited() && is_backup(stored));
        let mut owners = backups.filter_map(|(named, _)| stack_of(&named.labels)).peekable();
        let is_recorded = volumes.peek().is_some() || owners.peek().is_some();
        volumes.all(|named| self.has_named(named)) && owners.all(|stack| self.has_stack(stack)) && (is_recorded || self.has_data_name(name))
    }

    /// Returns whether one of the caller's services has a route with this name or host.
    #[must_use]
    pub fn has_route(&self, text: &str) -> bool {
        let mut own = routes::all(self.view).filter(|(service, _)| self.has_spec(&service.spec));
        !self.is_limited() || own.any(|(_, route)| route.host == text || route.name() == text)
    }

    /// Returns whether a named object is the caller's.
    #[must_use]
    pub fn has_named(&self, named: &Named) -> bool {
        let by_label = stack_of_named(named).map(|stack| self.has_stack(stack));
        match &named.content {
            _ if !self.is_limited() => true,
            NamedContent::Release(_) | NamedContent::Preview(_) => by_label == Some(true),
            NamedContent::Value(_) => by_label.unwrap_or_else(|| {
                let mut users = self.view.services().filter(|service| service.spec.task.container.uses(named.id));
                self.has_data_name(&named.name) && users.all(|service| self.has_spec(&service.spec))
            }),
            NamedContent::Volume(_) => by_label.unwrap_or_else(|| {
                self.has_data_name(&named.name) && services_using(self.view, &named.name).all(|service| self.has_spec(&service.spec))
            }),
            NamedContent::Tag(_) | NamedContent::Manifest(_) => by_label != Some(false) && self.has_name(repository_of(&named.name)),
            NamedContent::BackupRepository(stored) => matches!(&stored.subject, Subject::Volume(key) if self.has_volume(key)),
            NamedContent::Standby(set) => set.volumes.keys().all(|name| self.has_volume(name)),
            NamedContent::Certificate(_) => self.has_route(&named.name),
            NamedContent::Alert(alert) => self.has_object(&alert.problem.kind, &alert.problem.name),
            NamedContent::Silence(silence) => silence.target.as_deref().is_some_and(|target| self.has_service_or_stack(target)),
            NamedContent::Channel(channel) => !channel.stacks.is_empty() && channel.stacks.iter().all(|pattern| self.has_stack(pattern)),
            NamedContent::Token(_)
            | NamedContent::Adoption(_)
            | NamedContent::HostTie(_)
            | NamedContent::Login(_)
            | NamedContent::Issuer(_)
            | NamedContent::Routing(_)
            | NamedContent::BackupTarget(_) => false,
        }
    }

    /// Returns whether everything that a name can stand for, as a service or as a stack, is the caller's.
    #[must_use]
    pub fn has_service_or_stack(&self, name: &str) -> bool {
        let is_foreign_stack = || !self.has_stack(name) && self.stacks.get_or_init(|| ownership::stacks(self.view)).contains(name);
        self.has_service(name) && !is_foreign_stack()
    }

    /// Returns whether the object of an event or a problem, which may have been removed, is the caller's.
    #[must_use]
    pub fn has_object(&self, noun: &str, name: &str) -> bool {
        let has_file =
            |kind: FileKind| self.view.named_by_name(kind.into(), name).map_or_else(|| self.has_data_name(name), |it| self.has_named(it));
        match noun {
            _ if !self.is_limited() => true,
            "service" => self.has_service(name),
            "task" => self.has_service(name.split('.').next().unwrap_or_default()),
            "volume" | "backup" => self.has_volume(name),
            "network" => self.view.network_by_name(name).map_or_else(|| self.has_name(name), |network| self.has_network(network)),
            "secret" => has_file(FileKind::Secret),
            "config" => has_file(FileKind::Config),
            "image" => self.has_name(repository_of(name)),
            "certificate" => self.has_route(name),
            "release" | "preview" => self.has_stack(name),
            _ => false,
        }
    }

    /// Checks that changes touch only the caller's objects, and make them refer to no others.
    ///
    /// # Errors
    /// Returns what is out of the caller's reach.
    pub fn check_changes(&self, changes: &[Change]) -> Result<(), String> {
        changes.iter().filter(|_| self.is_limited()).try_for_each(|change| {
            self.check_existing(change.key())?;
            match change {
                Change::Create(object) | Change::Update { object, .. } => self.check_written(object, matches!(change, Change::Create(_))),
                _ => Ok(()),
            }
        })
    }

    /// An object that does not exist is created by an earlier change, which has been checked.
    fn check_existing(&self, key: ObjectKey) -> Result<(), String> {
        let foreign = match key {
            ObjectKey::Service(id) => {
                self.view.service(id).filter(|it| !self.has_spec(&it.spec)).map(|it| format!("service {}", it.spec.name))
            }
            ObjectKey::Network(id) => {
                self.view.network(id).filter(|it| !self.has_network(it)).map(|it| format!("network {}", it.spec.name))
            }
            ObjectKey::Named(id) => self.view.named(id).filter(|it| !self.has_named(it)).map(|it| describe(it)),
            ObjectKey::Task(id) => self.view.task(id).filter(|it| !self.has_task(it)).map(|it| format!("task {}", it.id.short())),
            ObjectKey::Cluster(_) | ObjectKey::Node(_) => Some(format!("the {}", key.kind().noun())),
        };
        foreign.map_or(Ok(()), |what| Err(format!("{what} is not part of its stacks")))
    }

    fn check_written(&self, object: &Object, is_new: bool) -> Result<(), String> {
        let may_name =
            |name: &str, stack: Option<&str>| if is_new { self.may_name(name, stack) } else { stack.is_none_or(|it| self.has_stack(it)) };
        let refused = match object {
            Object::Service(service) => return self.check_spec(&service.spec),
            Object::Network(it) => (!may_name(&it.spec.name, stack_of(&it.spec.labels))).then(|| format!("network {}", it.spec.name)),
            Object::Named(named) => {
                let is_own = match named.content {
                    NamedContent::Value(_) | NamedContent::Volume(_) => {
                        let is_own =
                            |stack: Option<&str>| stack.map_or(!is_new || self.has_data_name(&named.name), |it| self.has_stack(it));
                        may_name(&named.name, stack_of_named(named)) && is_own(stack_of(&named.labels).or(stack_of_named(named)))
                    }
                    NamedContent::Tag(_) | NamedContent::Manifest(_) => self.may_name(repository_of(&named.name), stack_of_named(named)),
                    _ => self.has_named(named),
                };
                (!is_own).then(|| describe(named))
            }
            Object::Task(_) | Object::Node(_) | Object::Cluster(_) => Some(format!("the {}", object.key().kind().noun())),
        };
        refused.map_or(Ok(()), |what| Err(format!("{what} is not named after one of its stacks")))
    }
}

fn describe(named: &Named) -> String {
    match &named.content {
        NamedContent::Release(release) => format!("stack {}", release.stack),
        content => format!("{} {}", content.kind().noun(), named.name),
    }
}

/// Returns the repository in the name of a tag or a manifest.
#[must_use]
pub fn repository_of(name: &str) -> &str {
    name.split_once('@').or_else(|| name.rsplit_once(':')).map_or(name, |(repository, _)| repository)
}

#[cfg(test)]
mod tests;
