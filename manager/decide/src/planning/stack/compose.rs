//! Completes the services of a Compose file with what only the managers know: the volumes of their
//! images, their routes and their stored specs.

use cluster_state::View;
use cluster_types::compose::default_hostname;
use cluster_types::{FailureAction, Mount, MountKind, Service, ServiceSpec, UpdateOrder};

use super::{REQUESTED_REPLICAS_LABEL, StackService, StackSpec, uploads};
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
            choose_update(service);
            let completed = adopted_hosts::complete(view, &self.name, &mut service.spec);
            warnings.extend(completed.map_err(|reason| vec![Problem { field: service.spec.name.clone(), reason }])?);
            if let Some(old) = old {
                keep_hostname(&old.spec, &mut service.spec);
                keep_bind_sources(&old.spec, &mut service.spec);
                keep_restored_job(old, &mut service.spec);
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

/// Makes the updates of a site safe: the new task starts first, must prove itself, and is rolled
/// back if it fails. Two versions of a service that writes data must not run at once, and its old
/// version may be unable to read what the new one wrote, so such a service keeps Swarm's defaults.
fn choose_update(StackService { spec, has_default_update, .. }: &mut StackService) {
    let is_exposed = !spec.ports.is_empty() || !spec.routes.is_empty();
    if !*has_default_update || !is_exposed || spec.mode.is_job() || spec.task.container.mounts.iter().any(stores_data) {
        return;
    }
    (spec.update.order, spec.update.failure_action) = (UpdateOrder::StartFirst, FailureAction::Rollback);
    if spec.rollback == Default::default() {
        spec.rollback.order = UpdateOrder::StartFirst;
    }
    let ports = Targets::of(spec).tcp_ports().collect();
    if let Some(options) = &mut spec.task.container.compose {
        (options.has_probation, options.traffic_ports) = (true, ports);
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
    use cluster_types::{ComposeOptions, MountOptions, Protocol, PublishMode, PublishedPort, VolumeMount};

    use super::*;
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
        StackService { spec, has_default_update: true, ..StackService::default() }
    }

    fn bind(source: &str) -> MountKind {
        MountKind::Bind { source: source.to_owned() }
    }

    fn options(spec: &mut ServiceSpec) -> &mut ComposeOptions {
        spec.task.container.compose.as_mut().unwrap()
    }

    #[test]
    fn only_a_site_that_stores_no_data_and_has_no_settings_starts_first() {
        let volume = MountKind::Volume(VolumeMount { name: "data".to_owned(), ..VolumeMount::default() });
        let mut private = service(&[]);
        private.spec.ports.clear();
        let services = [
            service(&[(bind("/etc/localtime"), "/etc/localtime")]),
            service(&[(volume, "/data")]),
            service(&[(bind("/srv/data"), "/data")]),
            StackService { has_default_update: false, ..service(&[]) },
            private,
        ];
        let chosen = services.map(|mut service| {
            choose_update(&mut service);
            (service.spec.update.failure_action == FailureAction::Rollback, options(&mut service.spec).has_probation)
        });
        assert_eq!(chosen, [(true, true), (false, false), (false, false), (false, false), (false, false)]);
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
