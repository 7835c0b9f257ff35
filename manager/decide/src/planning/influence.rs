//! Decides whether control over a service or a volume leads to access to a host, which only
//! operators may have.
//!
//! A service is *protected* if it has host access itself, or if it shares a volume or a namespace
//! with a protected service. Sharing counts in both directions and for read-only mounts too, because
//! uploads and images populate such mounts, and sockets work through them.

use std::collections::BTreeSet;

use cluster_state::View;
use cluster_types::backup::SCRATCH_LABEL;
use cluster_types::privileges::{DASHBOARD_STACK, service_host_access, volume_host_access};
use cluster_types::{FileKind, FileMount, ImageRef, NamedKind, ServiceSpec};

use crate::queries::users::{NamePattern, patterns};

/// Something that a request creates, changes, removes or runs commands in.
#[derive(Debug, Clone, Copy)]
pub enum Target<'a> {
    /// A service with this spec, which need not exist yet.
    Service(&'a ServiceSpec),
    /// The volume with this name, which need not exist yet.
    Volume(&'a str),
    /// The tag of a cluster image, as `REPOSITORY:TAG`, which need not exist yet.
    Tag(&'a str),
}

/// The protected services and volumes of a state.
pub struct Protected<'v> {
    view: &'v View,
    services: Vec<Exposure<'v>>,
    /// The volumes that need an operator whatever mounts them, each with a description.
    volumes: Vec<(NamePattern, String)>,
}

/// A service with the volumes that it can mount.
struct Exposure<'s> {
    spec: &'s ServiceSpec,
    volumes: Vec<(&'s str, NamePattern)>,
}

impl<'v> Protected<'v> {
    /// Finds everything that is protected. The tasks of an earlier spec count until they have ended.
    #[must_use]
    pub fn of(view: &'v View) -> Self {
        let mut protected = Self { view, services: Vec::new(), volumes: restricted_volumes(view) };
        let running = view.tasks().filter(|task| task.holds_resources()).map(|task| (task.service, task.spec_version));
        let versions: BTreeSet<_> = view.services().map(|service| (service.id, service.spec_version)).chain(running).collect();
        let all = versions.into_iter().filter_map(|(service, version)| view.spec(service, version)).map(|spec| Exposure::of(view, spec));
        let (mut found, mut others): (Vec<_>, Vec<_>) = all.partition(|service| protected.own_access(service).is_some());
        while let Some(service) = found.pop() {
            found.extend(others.extract_if(.., |other| other.shared_with(&service).is_some()));
            protected.services.push(service);
        }
        protected
    }

    /// Describes how control over `target` leads to host access, if it does.
    #[must_use]
    pub fn host_access(&self, target: Target<'_>) -> Option<String> {
        match target {
            Target::Service(spec) => {
                let service = Exposure::of(self.view, spec);
                let shared = |other: &Exposure<'_>| {
                    Some(format!("{}, which it shares with service {}", service.shared_with(other)?, other.spec.name))
                };
                // The service's earlier specs count while they have tasks. Sharing with them explains least.
                let (own, others): (Vec<_>, Vec<_>) = self.services.iter().partition(|other| other.spec.name == spec.name);
                let direct = [&service].into_iter().chain(own.iter().copied()).find_map(|version| self.own_access(version));
                let access = direct.or_else(|| others.into_iter().chain(own).find_map(shared))?;
                Some(format!("service {} has host access through {access}", spec.name))
            }
            Target::Volume(name) => {
                let pattern = NamePattern::exact(name);
                let user = self.services.iter().find(|service| service.volumes.iter().any(|(_, own)| own.overlaps(&pattern)));
                let of_user = user.map(|user| format!("volume {name} is mounted by service {}, which has host access", user.spec.name));
                let is_scratch = self.view.volumes_named(name).any(|named| named.labels.contains_key(SCRATCH_LABEL));
                of_user.or_else(|| is_scratch.then(|| format!("volume {name} belongs to a restore")))
            }
            Target::Tag(name) => {
                let user = self.services.iter().find(|service| unpinned_tags(service.spec).any(|tag| tag == name))?;
                Some(format!("service {} has host access, and runs image {name} without a digest", user.spec.name))
            }
        }
    }

    /// Describes the access that a service has without the help of another service.
    fn own_access(&self, service: &Exposure<'_>) -> Option<String> {
        let is_mounted = |(volume, _): &&(NamePattern, String)| service.volumes.iter().any(|(_, own)| own.overlaps(volume));
        let of_volume = || self.volumes.iter().find(is_mounted).map(|(_, access)| access.clone());
        service_host_access(service.spec).into_iter().next().or_else(of_volume).or_else(|| dashboard_access(self.view, service.spec))
    }
}

impl<'s> Exposure<'s> {
    fn of(view: &View, spec: &'s ServiceSpec) -> Self {
        Self { spec, volumes: patterns(view, spec) }
    }

    /// Describes a volume or a namespace that both services have.
    fn shared_with(&self, other: &Exposure<'_>) -> Option<String> {
        if joins(self.spec, &other.spec.name) || joins(other.spec, &self.spec.name) {
            return Some("a namespace".to_owned());
        }
        let is_shared = |(_, own): &&(&str, NamePattern)| other.volumes.iter().any(|(_, pattern)| pattern.overlaps(own));
        self.volumes.iter().find(is_shared).map(|(name, _)| format!("volume {name}"))
    }
}

/// Returns the tags that nodes resolve when they start a task of the service.
fn unpinned_tags(spec: &ServiceSpec) -> impl Iterator<Item = String> {
    let container = &spec.task.container;
    let images = container.uploads().map(|(_, upload)| &upload.image).chain([&container.image]);
    let unpinned = images.filter_map(|image| image.parse::<ImageRef>().ok()).filter(|image| image.digest.is_none());
    unpinned.filter_map(|image| Some(format!("{}:{}", image.cluster_repository(), image.tag?)))
}

/// Returns whether a service enters a namespace of the service `name`.
fn joins(spec: &ServiceSpec, name: &str) -> bool {
    spec.task.sidecar_of() == Some(name) || spec.task.joins().is_some_and(|joins| joins.service == name)
}

/// Returns the volumes whose options give host access, regardless of the options in a spec, and
/// those of restores, which may become the volume of any service.
fn restricted_volumes(view: &View) -> Vec<(NamePattern, String)> {
    let restricted = view.named_of(NamedKind::Volume, "").filter_map(|named| {
        let of_restore = || named.labels.contains_key(SCRATCH_LABEL).then(|| format!("volume {}, which belongs to a restore", named.name));
        let access = volume_host_access(&named.name, &named.content.volume()?.options).or_else(of_restore)?;
        Some((NamePattern::exact(&named.name), access))
    });
    restricted.collect()
}

/// Describes a service's access to the published dashboard's secret, which can hold an operator's
/// token, or to its requests as a sidecar. The dashboard itself has such access.
fn dashboard_access(view: &View, spec: &ServiceSpec) -> Option<String> {
    let (secret, service) = (format!("{DASHBOARD_STACK}_settings"), format!("{DASHBOARD_STACK}-web"));
    let id = view.named_by_name(FileKind::Secret.into(), &secret).map(|named| named.id);
    let is_secret = |mount: &FileMount| mount.name == secret || Some(mount.object) == id;
    let has_access = spec.task.container.values.iter().any(is_secret) || spec.task.sidecar_of() == Some(&service);
    has_access.then(|| "the credentials of the dashboard".to_owned())
}

#[cfg(test)]
mod tests {
    use cluster_types::NetworkMode;

    use super::*;
    use crate::testbed::{Testbed, spec, with_volume};

    fn privileged(mut spec: ServiceSpec) -> ServiceSpec {
        spec.task.container.isolation.privileged = true;
        spec
    }

    fn sidecar(mut spec: ServiceSpec, parent: &str) -> ServiceSpec {
        spec.task.network = NetworkMode::Service(parent.to_owned());
        spec
    }

    #[test]
    fn protection_spreads_through_volumes_and_namespaces_and_no_further() {
        let mut bed = Testbed::new(1);
        bed.create(1, privileged(with_volume("agent", "conf-{{.Task.Slot}}")));
        bed.create(2, sidecar(with_volume("writer", "conf-2"), "web"));
        bed.create(3, with_volume("web", "pages"));
        bed.create(4, with_volume("db", "conf-main"));
        let view = bed.view();
        let protected = Protected::of(&view);
        let access = |spec: &ServiceSpec| protected.host_access(Target::Service(spec)).unwrap_or_default();
        assert_eq!(
            access(&with_volume("job", "conf-7")),
            "service job has host access through volume conf-7, which it shares with service agent"
        );
        assert_eq!(access(&spec("web", 1)), "service web has host access through a namespace, which it shares with service writer");
        assert!(access(&with_volume("job", "pages")).ends_with("with service web"));
        assert!(access(&sidecar(spec("job", 1), "agent")).ends_with("with service agent"));
        assert_eq!([access(&with_volume("db", "conf-main")), access(&sidecar(spec("job", 1), "db"))], ["", ""]);
        let is_protected = |name| protected.host_access(Target::Volume(name)).is_some();
        assert_eq!(["conf-9", "pages", "conf-main"].map(is_protected), [true, true, false]);
    }

    #[test]
    fn a_tag_is_protected_only_if_a_protected_service_is_not_pinned_to_a_digest() {
        let mut bed = Testbed::new(1);
        let pinned = format!("pinned:1@sha256:{}", "a".repeat(64));
        for (number, image, is_privileged) in
            [(1, "agent", true), (2, "localhost:4750/own:1", true), (3, &pinned, true), (4, "web:1", false)]
        {
            let mut spec = spec(&format!("s{number}"), 1);
            (spec.task.container.image, spec.task.container.isolation.privileged) = (image.to_owned(), is_privileged);
            bed.create(number, spec);
        }
        let is_protected = |tag| Protected::of(&bed.view()).host_access(Target::Tag(tag)).is_some();
        assert_eq!(["agent:latest", "own:1", "agent:2", "pinned:1", "web:1"].map(is_protected), [true, true, false, false, false]);
    }

    #[test]
    fn a_service_and_its_volume_stay_protected_until_the_tasks_with_host_access_have_ended() {
        let mut bed = Testbed::new(1);
        let agent = bed.create(1, privileged(with_volume("agent", "conf")));
        bed.settle();
        bed.update(agent, |spec| spec.task.container.isolation.privileged = false);
        let is_protected = |bed: &Testbed| {
            [Target::Volume("conf"), Target::Service(&spec("agent", 1))]
                .map(|target| Protected::of(&bed.view()).host_access(target).is_some())
        };
        assert_eq!(is_protected(&bed), [true, true]);
        bed.settle();
        assert_eq!(is_protected(&bed), [false, false]);
    }
}
