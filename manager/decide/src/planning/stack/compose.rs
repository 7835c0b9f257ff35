//! Completes the services of a Compose file with what only the managers know: the volumes of their
//! images, their routes and their stored specs.

use cluster_state::View;
use cluster_types::compose::default_hostname;
use cluster_types::{Mount, MountKind, Service, ServiceSpec};

use super::{REQUESTED_REPLICAS_LABEL, StackSpec, uploads};
use crate::base::stack_objects::belongs_to;
use crate::queries::adopted_hosts;
use crate::queries::targets::Targets;
use crate::storage::writers::stores_data;
use crate::validate::Problem;

impl StackSpec {
    /// Completes the services after their routes and volumes are known. Returns warnings for the user.
    ///
    /// # Errors
    /// Fails if a service cannot have its uploads or its adopted host.
    pub fn complete_services(&mut self, view: &View) -> Result<Vec<String>, Vec<Problem>> {
        self.share_anonymous_volumes();
        let mut warnings = Vec::new();
        let is_listed = |name: &String| self.services.iter().any(|service| service.spec.name == *name);
        let kept = view.services().filter(|old| belongs_to(old, &self.name) && self.keeps(old) && !is_listed(&old.spec.name));
        let kept: Vec<&ServiceSpec> = kept.map(|old| &*old.spec).collect();
        let mounted = uploads::mounted_paths(self.specs_with(&kept).into_iter());
        for service in &mut self.services {
            let old = view.service_by_name(&service.spec.name).filter(|old| belongs_to(old, &self.name));
            let completed = uploads::complete(view, &mounted, old.map(|old| &*old.spec), &mut service.spec);
            warnings.extend(completed.map_err(|problem| vec![problem])?);
            watch_ports(&mut service.spec);
            let completed = adopted_hosts::complete(view, &self.name, &mut service.spec);
            warnings.extend(completed.map_err(|reason| vec![Problem { field: service.spec.name.clone(), reason }])?);
            if let Some(old) = old {
                keep_hostname(&old.spec, &mut service.spec);
                keep_bind_sources(&old.spec, &mut service.spec);
                keep_restored_job(old, &mut service.spec);
                keep_unwatched_ports(&old.spec, &mut service.spec);
            }
            warnings.extend(crate::storage::volume::rollbacks::removal_warnings(view, old.map(|old| &**old), &service.spec));
        }
        let specs = self.specs_with(&kept);
        warnings.extend(uploads::left_behind::warnings(view, &self.name, &specs));
        warnings.extend(uploads::left_behind::exchanged(view, &specs));
        warnings.extend(uploads::left_behind::unclaimed(view, &self.name, &specs));
        warnings.extend(crate::queries::file_copies::fork_warnings(view, &specs));
        Ok(warnings)
    }

    fn specs_with<'s>(&'s self, kept: &[&'s ServiceSpec]) -> Vec<&'s ServiceSpec> {
        self.services.iter().map(|service| &service.spec).chain(kept.iter().copied()).collect()
    }

    /// Implements `volumes_from` for anonymous volumes, which the client cannot name.
    fn share_anonymous_volumes(&mut self) {
        for index in 0..self.services.len() {
            for (source, is_read_only) in self.services[index].volumes_from.clone() {
                let source = self.services.iter().filter(|service| service.spec.name == source);
                let shared: Vec<Mount> =
                    source.flat_map(|service| &service.spec.task.container.mounts).filter_map(of_first_replica).collect();
                let own = &mut self.services[index].spec.task.container.mounts;
                for mount in shared {
                    own.retain(|other| other.target != mount.target || of_first_replica(other).is_none());
                    if own.iter().all(|other| other.target != mount.target) {
                        own.push(Mount { read_only: is_read_only, ..mount });
                    }
                }
            }
        }
    }
}

/// A rollback brings a completed service back as a job, so that it does not run. It stays one until its container changes.
fn keep_restored_job(old: &Service, spec: &mut ServiceSpec) {
    if old.is_restored_job() && spec.may_complete() && old.spec.task.container == spec.task.container {
        spec.mode = old.spec.mode;
        spec.labels.extend(old.spec.labels.get_key_value(REQUESTED_REPLICAS_LABEL).map(|(key, count)| (key.clone(), count.clone())));
    }
}

/// Returns an anonymous volume's mount with the name that it has in the first replica.
fn of_first_replica(mount: &Mount) -> Option<Mount> {
    let mut mount = mount.clone();
    let MountKind::Volume(volume) = &mut mount.kind else { return None };
    volume.name = volume.name.replace("{{.Task.Slot}}", "1");
    volume.is_anonymous().then_some(mount)
}

/// Makes nodes report when a container listens on the targets of its ports and routes. A new container gets no traffic
/// before that.
fn watch_ports(spec: &mut ServiceSpec) {
    let ports = Targets::of(spec).tcp_ports().filter(|_| spec.release_policy().is_some()).collect();
    if let Some(options) = &mut spec.task.container.compose {
        options.traffic_ports = ports;
    }
}

/// Replaces no container merely because its ports are not watched yet.
fn keep_unwatched_ports(old: &ServiceSpec, new: &mut ServiceSpec) {
    let mut unwatched = new.clone();
    unwatched.task.container.compose.iter_mut().for_each(|options| options.traffic_ports.clear());
    let is_same = |old: &ServiceSpec| {
        old.task.container.compose == unwatched.task.container.compose && old.task.container.image == new.task.container.image
    };
    if is_same(old) && Targets::of(old) == Targets::of(new) {
        *new = unwatched;
    }
}

/// Keeps the short host name of a single replica that stores data. Programs such as RabbitMQ name
/// their data directory after it, and would start empty under another name.
fn keep_hostname(old: &ServiceSpec, new: &mut ServiceSpec) {
    let had_short_name = match &old.task.container.hostname {
        Some(name) => *name == old.name && old.compose().is_some(),
        None => old.compose().is_none(),
    };
    let container = &mut new.task.container;
    let is_default = container.hostname == Some(default_hostname(&new.name, false));
    if had_short_name && is_default && new.mode.tasks() == Some(1) && old.task.container.mounts.iter().any(stores_data) {
        container.hostname = Some(new.name.clone());
    }
}

/// Keeps requiring the bind sources that had to exist so far. Creating one would let the service
/// start empty on another node than the one that has its data.
fn keep_bind_sources(old: &ServiceSpec, new: &mut ServiceSpec) {
    let creates = |target: &str| old.compose().and_then(|options| options.mounts.get(target)).is_some_and(|mount| mount.creates_source);
    let container = &mut new.task.container;
    let Some(options) = &mut container.compose else { return };
    for mount in old.task.container.mounts.iter().filter(|mount| container.mounts.contains(mount) && !creates(&mount.target)) {
        options.mounts.retain(|target, options| *target != mount.target || !options.creates_source);
    }
}

#[cfg(test)]
mod tests {
    use cluster_types::{ComposeOptions, MountOptions, Protocol, PublishMode, PublishedPort};

    use super::*;
    use crate::planning::stack::StackService;
    use crate::testbed::spec;

    fn service(mounts: &[(MountKind, &str)]) -> StackService {
        let mut spec = spec("shop-web", 1);
        spec.ports =
            vec![PublishedPort { target: 80, published: 8080, protocol: Protocol::Tcp, mode: PublishMode::Ingress, address: None }];
        let container = &mut spec.task.container;
        container.hostname = Some(default_hostname("shop-web", false));
        container.compose = Some(Box::default());
        container.mounts = mounts
            .iter()
            .map(|(kind, target)| Mount { kind: kind.clone(), target: (*target).to_owned(), read_only: false, sharing: Default::default() })
            .collect();
        StackService { spec, ..StackService::default() }
    }

    fn bind(source: &str) -> MountKind {
        MountKind::Bind { source: source.to_owned() }
    }

    fn options(spec: &mut ServiceSpec) -> &mut ComposeOptions {
        spec.task.container.compose.as_mut().unwrap()
    }

    #[test]
    fn the_ports_of_unchanged_containers_stay_unwatched_until_their_image_changes() {
        let mut old = service(&[]).spec;
        old.release_policy_mut();
        let watched = ["web:1", "web:2"].map(|image| {
            let (mut old, mut new) = (old.clone(), old.clone());
            (old.task.container.image, new.task.container.image) = ("web:1".to_owned(), image.to_owned());
            watch_ports(&mut new);
            keep_unwatched_ports(&old, &mut new);
            options(&mut new).traffic_ports.len()
        });
        assert_eq!(watched, [0, 1]);
    }

    #[test]
    fn a_service_of_an_earlier_version_still_finds_its_data() {
        let mut wanted = service(&[(bind("/srv/data"), "/data")]).spec;
        let mut stored = wanted.clone();
        (stored.task.container.hostname, stored.task.container.compose) = (None, None);
        options(&mut wanted).mounts.insert("/data".to_owned(), MountOptions { creates_source: true, ..MountOptions::default() });
        for _ in 0..2 {
            let mut next = wanted.clone();
            keep_hostname(&stored, &mut next);
            keep_bind_sources(&stored, &mut next);
            assert_eq!((next.task.container.hostname.clone().unwrap().as_str(), options(&mut next).mounts.len()), ("shop-web", 0));
            stored = next;
        }
        let mut next = wanted.clone();
        keep_hostname(&wanted, &mut next);
        keep_bind_sources(&wanted, &mut next);
        assert_eq!(next, wanted);
    }
}
