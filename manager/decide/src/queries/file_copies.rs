//! Tracks the per-node copies of uploaded files that containers may write to.
//!
//! While a copy equals the upload, any node can provide one, so it does not restrict its tasks. Once
//! a node reports that a container has changed its copy, the copy is data like any other volume.

use std::collections::BTreeSet;
use std::sync::Arc;

use cluster_state::View;
use cluster_types::compose::upload::{COPY_CHANGED, COPY_LABEL, COPY_SUFFIX, is_upload_volume};
use cluster_types::{Change, MountKind, Named, NodeId, Object, Service, ServiceMode, ServiceSpec, Task, VolumeMount};

use super::users::services_using;
use crate::base::draft::Draft;

/// Marks the copies that tasks have reported as changed. The mark outlives those tasks.
pub(crate) fn step(draft: &mut Draft<'_>) {
    let view = draft.view;
    let may_have_copies = |id: &_| view.service(*id).is_none_or(|service| copies(&service.spec).next().is_some());
    for service in draft.services_due().into_iter().filter(may_have_copies) {
        for volume in view.tasks_of_service(service).flat_map(|task| reported(view, task)) {
            if !is_changed(volume) && draft.changed_copies.insert(volume.id) {
                draft.push(mark_as_changed(volume));
                // A rejected change produces no event, so the service is checked once more.
                draft.recheck_service(service);
            }
        }
    }
}

fn mark_as_changed(volume: &Named) -> Change {
    Change::Update { object: Object::Named(Arc::new(with_data(volume))), expect: volume.meta.version }
}

/// Returns the record of a volume that has received data. A copy then counts as changed.
pub(crate) fn with_data(volume: &Named) -> Named {
    let mut marked = volume.clone();
    marked.labels.entry(COPY_LABEL.to_owned()).and_modify(|state| COPY_CHANGED.clone_into(state));
    marked
}

/// Returns the record of a volume into which data is imported, or else the changed copy that tasks follow.
pub(crate) fn for_import<'v>(view: &'v View, volume: &Named) -> Result<Named, &'v Arc<Named>> {
    match view.volumes_named(&volume.name).find(|other| is_unchanged(volume) && is_changed(other)) {
        None => Ok(with_data(volume)),
        // The task on that node reports the change.
        Some(_) if has_global_user(view, volume) => Ok(volume.clone()),
        Some(followed) => Err(followed),
    }
}

/// Returns whether every node has a task that uses its volume of this name.
pub(crate) fn has_global_user(view: &View, volume: &Named) -> bool {
    services_using(view, &volume.name).any(|service| service.spec.mode.is_global())
}

/// Returns the name of the volume with this key. The key of a file's copy also names its node.
pub(crate) fn without_node(key: &str) -> &str {
    key.split_once('@').map(|(name, _)| name).filter(|name| name.ends_with(COPY_SUFFIX)).unwrap_or(key)
}

/// Returns the task's own copies that its node has reported as changed.
fn reported<'v>(view: &'v View, task: &'v Task) -> impl Iterator<Item = &'v Arc<Named>> {
    let names = task.status.container.as_ref().map_or(&[][..], |container| &container.changed_volumes);
    let volumes = task.volumes.iter().filter(move |_| !names.is_empty()).filter_map(|id| view.named(*id));
    volumes.filter(move |volume| volume.labels.contains_key(COPY_LABEL) && names.contains(&volume.name))
}

/// Returns the service's mounts of per-node copies.
pub(crate) fn copies(spec: &ServiceSpec) -> impl Iterator<Item = &VolumeMount> {
    spec.task.container.volumes().filter(|volume| volume.is_copy())
}

/// Returns those of the service's mounts of per-node copies that are not read-only.
pub(crate) fn writable(spec: &ServiceSpec) -> impl Iterator<Item = &VolumeMount> {
    let mounts = spec.task.container.mounts.iter().filter(|mount| !mount.read_only);
    mounts.filter_map(|mount| if let MountKind::Volume(volume) = &mount.kind { Some(volume) } else { None }).filter(|it| it.is_copy())
}

/// Returns whether a volume is a copy that a container has changed.
pub(crate) fn is_changed(volume: &Named) -> bool {
    volume.labels.get(COPY_LABEL).is_some_and(|state| state == COPY_CHANGED)
}

/// Returns whether a volume is a copy that equals its upload, and so can be created again.
pub(crate) fn is_unchanged(volume: &Named) -> bool {
    volume.labels.contains_key(COPY_LABEL) && !is_changed(volume)
}

/// Returns whether a restore may put a volume on another node. Of the per-node volumes, that applies
/// only to the one changed copy of a file, which its tasks follow.
pub(crate) fn can_change_node(view: &View, named: &Named) -> bool {
    named.content.volume().is_some_and(|volume| !volume.each_node || (is_changed(named) && would_be_followed(view, named)))
}

/// Returns whether all new tasks use this copy of a file once it is changed.
pub(crate) fn would_be_followed(view: &View, named: &Named) -> bool {
    let has_rival = || view.volumes_named(&named.name).any(|other| other.id != named.id && is_changed(other));
    named.labels.contains_key(COPY_LABEL) && !has_rival() && !has_global_user(view, named)
}

/// Returns whether a task uses a copy that a container has changed.
pub(crate) fn uses_changed(draft: &Draft<'_>, task: &Task) -> bool {
    task.volumes.iter().any(|id| draft.changed_copies.contains(id) || draft.view.named(*id).is_some_and(|named| is_changed(named)))
}

/// Returns the changed copies of a file if there are several, and at most one replica writes to it.
pub(crate) fn forks<'v>(view: &'v View, name: &str) -> Vec<&'v Arc<Named>> {
    let changed = Vec::from_iter(view.volumes_named(name).filter(|volume| is_changed(volume)));
    if changed.len() > 1 && total_replicas(writers(view, name).map(|it| &*it.spec)) <= 1 { changed } else { Vec::new() }
}

/// Returns a writer of a file that runs on other copies, although `named` has data that no task uses.
/// That happens after scaling down, or if a node reports its change only after a replica was replaced.
pub(crate) fn writer_without_data<'v>(view: &'v View, named: &'v Named) -> Option<&'v Arc<Service>> {
    if !is_changed(named) || view.volume_user(named.id).is_some() {
        return None;
    }
    writers(view, &named.name).find(|service| {
        let volumes = view.tasks_of_service(service.id).filter(|task| task.should_run()).flat_map(|task| &task.volumes);
        let placed = volumes.filter_map(|id| view.named(*id)).filter(|other| other.name == named.name).count() as u64;
        // A replica that has no node yet may still get this copy.
        matches!(service.spec.mode, ServiceMode::Replicated { replicas } if (1..=placed).contains(&replicas))
    })
}

fn writers<'v>(view: &'v View, name: &'v str) -> impl Iterator<Item = &'v Arc<Service>> {
    view.services().filter(move |service| writable(&service.spec).any(|copy| copy.name == name))
}

fn total_replicas<'s>(specs: impl Iterator<Item = &'s ServiceSpec>) -> u64 {
    let replicas = |spec: &ServiceSpec| match spec.mode {
        ServiceMode::Replicated { replicas } => replicas,
        ServiceMode::ReplicatedJob { .. } => 0,
        ServiceMode::Global | ServiceMode::GlobalJob => u64::MAX,
    };
    specs.map(replicas).fold(0, u64::saturating_add)
}

/// Returns whether an upload has one volume for all nodes. A file gets one if its removed copy is restored, or if a
/// user creates a volume for found data. That volume counts as a changed copy.
fn is_ordinary(named: &Named) -> bool {
    is_upload_volume(&named.name) && named.content.volume().is_some_and(|volume| !volume.each_node)
}

/// Returns whether a volume is the only one that has what containers have written to an upload.
pub(crate) fn is_only_changed_copy(view: &View, named: &Named) -> bool {
    is_ordinary(named) || (is_changed(named) && can_change_node(view, named))
}

/// Returns the nodes that have a changed copy with this name.
pub(crate) fn changed_nodes(draft: &Draft<'_>, name: &str) -> Vec<NodeId> {
    let changed = draft.view.volumes_named(name).filter(|it| is_changed(it) || is_ordinary(it) || draft.changed_copies.contains(&it.id));
    changed.filter_map(|volume| volume.content.volume()?.node).collect()
}

/// Returns a volume of the service that has a changed copy, if there is one.
pub(crate) fn first_changed<'s>(draft: &Draft<'_>, spec: &'s ServiceSpec) -> Option<&'s VolumeMount> {
    copies(spec).find(|volume| !changed_nodes(draft, &volume.name).is_empty())
}

/// Returns a warning for each file that has more changed copies than the given services have
/// replicas, because a new task can then start with a copy that its predecessor did not use.
pub(crate) fn fork_warnings(view: &View, specs: &[&ServiceSpec]) -> Vec<String> {
    let warning = |name: &String| {
        let users = specs.iter().filter(|spec| copies(spec).any(|volume| volume.name == *name));
        let nodes = view.volumes_named(name).filter(|volume| is_changed(volume)).filter_map(|it| view.node(it.content.volume()?.node?));
        let hosts: Vec<&str> = nodes.map(|node| node.description.hostname.as_str()).collect();
        (hosts.len() as u64 > total_replicas(users.copied()).max(1)).then(|| {
            format!(
                "containers on {} have each changed their own copy of volume {name}, and a new task can start with any of them; \
                 compare them with `cluster volume export -o FILE {name}@HOST`, and remove those that you do not need",
                hosts.join(" and ")
            )
        })
    };
    let names: BTreeSet<&String> = specs.iter().flat_map(|spec| copies(spec)).map(|volume| &volume.name).collect();
    names.into_iter().filter_map(warning).collect()
}

#[cfg(test)]
mod tests {
    use cluster_types::compose::upload::COPY_UNCHANGED;
    use cluster_types::*;

    use super::*;
    use crate::testbed::{Testbed, node_id, spec, with_volume};

    fn site(replicas: u64) -> ServiceSpec {
        let labels = [(COPY_LABEL.to_owned(), COPY_UNCHANGED.to_owned())].into();
        let kind = MountKind::Volume(VolumeMount { name: "app.copy".to_owned(), labels, ..VolumeMount::default() });
        let mut spec = spec("web", replicas);
        spec.task.container.mounts = vec![Mount { kind, target: "/app.db".to_owned(), read_only: false, sharing: Default::default() }];
        spec
    }

    fn create_volume(bed: &mut Testbed, name: &str, node: u128) {
        let (id, name) = (NamedId::from_bits(7), name.to_owned());
        let content = NamedContent::Volume(Volume { node: Some(node_id(node)), ..Volume::default() });
        let volume = Named { meta: Meta::default(), id, name, labels: [].into(), author: Author::default(), content };
        bed.apply(vec![Change::Create(Object::Named(Arc::new(volume)))]);
    }

    fn exit_with_change(bed: &mut Testbed, task: &Task) {
        let container = ContainerStatus { changed_volumes: vec!["app.copy".to_owned()], ..ContainerStatus::default() };
        let report = TaskStep::report(task.node.unwrap(), TaskState::Failed, bed.view().time(), "", Some(container));
        bed.apply(vec![Change::Task(task.id, report)]);
    }

    #[test]
    fn a_one_off_container_uses_the_copy_of_its_service_unless_that_node_takes_no_tasks() {
        for (availability, is_together) in [(Availability::Active, true), (Availability::Pause, false)] {
            let mut bed = Testbed::new(3);
            let web = bed.create(1, site(1));
            bed.settle();
            let node = bed.wanted(web)[0].node.unwrap();
            bed.update_node(node.bits(), |spec| spec.availability = availability);
            let (labels, mode) =
                ([(ONE_OFF_LABEL.to_owned(), "web".to_owned())].into(), ServiceMode::ReplicatedJob { max_concurrent: 1, total: 1 });
            let one_off = bed.create(2, ServiceSpec { name: "web-run".to_owned(), labels, mode, ..site(1) });
            bed.settle();
            assert_eq!(bed.view().tasks_of_service(one_off).next().unwrap().node.unwrap() == node, is_together);
        }
    }

    #[test]
    fn tasks_follow_an_ordinary_volume_with_the_name_of_their_copy_and_wait_for_its_node() {
        for (holder, state) in [(1, NodeState::Ready), (2, NodeState::Ready), (2, NodeState::Down)] {
            let mut bed = Testbed::new(3);
            create_volume(&mut bed, "app.copy", holder);
            bed.set_node(holder, state);
            let web = bed.create(1, site(2));
            bed.settle();
            assert_eq!(Vec::from_iter(bed.running(web)), Vec::from_iter((state == NodeState::Ready).then_some((holder, 2))));
        }
    }

    #[test]
    fn an_update_that_needs_a_changed_copy_and_a_volume_on_another_node_is_reported_at_once() {
        let mut bed = Testbed::new(2);
        let web = bed.create(1, site(1));
        bed.settle();
        let task = bed.wanted(web)[0].clone();
        exit_with_change(&mut bed, &task);
        bed.settle();
        create_volume(&mut bed, "cache", 3 - task.node.unwrap().bits());
        bed.update(web, |spec| spec.task.container.mounts.splice(..0, with_volume("web", "cache").task.container.mounts).for_each(drop));
        for _ in 0..10 {
            bed.pass();
            bed.agents();
        }
        let view = bed.view();
        let advice = format!("cluster volume move --to {} cache", crate::queries::volumes::hostname(&view, task.node.unwrap()));
        assert!(crate::storage::backup::problems(&view).iter().any(|problem| problem.fix.ends_with(&advice)));
        assert!(crate::queries::replacements::is_updating(view.service(web).unwrap()));
        let alerts = format!("{:?}", bed.problems(bed.now));
        assert!(alerts.contains("service web is down"), "{alerts}");
    }

    #[test]
    fn the_first_task_starts_on_a_copy_that_was_found() {
        for holder in 1..=3 {
            let mut bed = Testbed::new(3);
            bed.apply(vec![Change::Node(node_id(holder), NodeStep::FoundVolumes(["app.copy".to_owned()].into()))]);
            let web = bed.create(1, site(1));
            bed.settle();
            assert_eq!(bed.running(web), [(holder, 1)].into());
        }
    }

    #[test]
    fn a_deploy_warns_if_there_are_more_changed_copies_than_replicas() {
        let mut bed = Testbed::new(3);
        let web = bed.create(1, site(2));
        bed.settle();
        let warnings = |bed: &Testbed| [0, 1, 2].map(|replicas| fork_warnings(&bed.view(), &[&site(replicas)]).len());
        assert_eq!(warnings(&bed), [0, 0, 0]);
        bed.wanted(web).iter().for_each(|task| exit_with_change(&mut bed, task));
        bed.settle();
        assert_eq!(warnings(&bed), [1, 1, 0]);

        let reports =
            |bed: &Testbed| crate::storage::backup::problems(&bed.view()).iter().filter(|it| it.what.contains("separate copies")).count();
        assert_eq!(reports(&bed), 0);
        bed.update(web, |spec| spec.mode = ServiceMode::Replicated { replicas: 1 });
        assert_eq!(reports(&bed), 1);
    }

    #[test]
    fn replicas_that_lack_a_change_from_before_scaling_down_are_reported_until_they_restart() {
        for replicas in [1, 2] {
            let mut bed = Testbed::new(3);
            let web = bed.create(1, site(3));
            bed.settle();
            bed.update(web, |spec| spec.mode = ServiceMode::Replicated { replicas });
            bed.settle();
            let is_reported =
                |bed: &Testbed| crate::storage::backup::problems(&bed.view()).iter().any(|it| it.fix.ends_with("restart web"));
            assert!(!is_reported(&bed));
            let view = bed.view();
            let unused = view.volumes_named("app.copy").find(|it| view.volume_user(it.id).is_none()).unwrap();
            bed.apply(vec![mark_as_changed(unused)]);
            assert!(is_reported(&bed));
            bed.update(web, |spec| spec.task.force_update += 1);
            bed.settle();
            assert!(!is_reported(&bed) && bed.view().volume_user(unused.id).is_some());
        }
    }

    #[test]
    fn an_unused_changed_copy_is_reported_once_even_if_the_remaining_replicas_have_written() {
        for replicas in [1, 2] {
            let mut bed = Testbed::new(3);
            let web = bed.create(1, site(3));
            bed.settle();
            bed.apply(bed.view().volumes_named("app.copy").map(|copy| mark_as_changed(copy)).collect());
            let reports =
                |bed: &Testbed| crate::storage::backup::problems(&bed.view()).iter().filter(|it| it.fix.starts_with("compare")).count();
            bed.update(web, |spec| spec.task.force_update += 1);
            for _ in 0..30 {
                bed.pass();
                assert_eq!(reports(&bed), 0);
                bed.agents();
            }
            bed.update(web, |spec| spec.mode = ServiceMode::Replicated { replicas });
            bed.settle();
            assert_eq!(reports(&bed), 1);
        }
    }

    #[test]
    fn scaling_down_keeps_the_replica_with_the_changed_copy() {
        for writer in 0..3 {
            let mut bed = Testbed::new(3);
            let web = bed.create(1, site(3));
            bed.settle();
            let task = bed.wanted(web)[writer].clone();
            bed.apply(vec![mark_as_changed(bed.view().named(task.volumes[0]).unwrap())]);
            bed.update(web, |spec| spec.mode = ServiceMode::Replicated { replicas: 1 });
            bed.settle();
            assert_eq!(Vec::from_iter(bed.wanted(web).iter().map(|kept| kept.id)), [task.id]);
        }
    }

    #[test]
    fn unchanged_copies_let_replicas_spread_and_leave_a_lost_node() {
        let mut bed = Testbed::new(3);
        let web = bed.create(1, site(3));
        bed.settle();
        assert_eq!(bed.running(web).len(), 3);
        assert!(bed.wanted(web).iter().all(|task| bed.view().pinning_volume(task).is_none()));
    }

    #[test]
    fn a_change_that_is_reported_with_the_exit_keeps_the_next_tasks_on_that_node() {
        let mut bed = Testbed::new(3);
        let web = bed.create(1, site(1));
        bed.settle();
        let task = bed.wanted(web)[0].clone();
        exit_with_change(&mut bed, &task);
        bed.update(web, |spec| spec.mode = ServiceMode::Replicated { replicas: 3 });
        bed.settle();
        assert!(bed.wanted(web).iter().all(|next| next.node == task.node && bed.view().pinning_volume(next).is_some()));
        assert_eq!(bed.view().volumes_named("app.copy").filter(|volume| is_changed(volume)).count(), 1);
    }
}
