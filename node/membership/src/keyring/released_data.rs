//! Opens the Raft logs and backups that the binaries of all releases wrote for the same sequence of commands.

use std::fs;
use std::path::Path;

use cluster_raft::RecoveredState;
use cluster_state::{State, View};
use cluster_types::*;

use super::Keyring;

fn copy_tree(from: &Path, to: &Path) {
    fs::create_dir_all(to).unwrap();
    for entry in fs::read_dir(from).unwrap().map(Result::unwrap) {
        let target = to.join(entry.file_name());
        if entry.path().is_dir() {
            copy_tree(&entry.path(), &target);
        } else {
            fs::copy(entry.path(), target).unwrap();
        }
    }
}

fn cause_of(view: &View, service: &str) -> Option<Cause> {
    let mut tasks = view.tasks_of_service(view.service_by_name(service).unwrap().id);
    tasks.find_map(|task| view.with_pending_reason(task).status.cause.clone())
}

/// Checks the state as it was stored, and again after an upgraded leader has written to it.
fn check(mut state: State, name: &str) {
    assert_eq!(state.check(), Vec::<String>::new(), "{name}");
    let view = state.view();
    assert!(view.format() < FormatVersion::CURRENT && view.nodes().all(|node| node.is_outdated()), "{name}");
    assert!(view.nodes().any(|node| node.description.hostname == "w1" && node.spec.labels["zone"] == "a"), "{name}");

    let shop = view.service_by_name("shop").unwrap();
    let container = &shop.spec.task.container;
    assert_eq!((shop.spec.mode.tasks(), container.env.as_slice()), (Some(3), ["A=1".to_owned()].as_slice()), "{name}");
    assert_eq!((container.mounts.len(), container.ulimits[0].hard, shop.endpoint.ports[0].published), (2, 200, 8080), "{name}");
    assert_eq!(view.tasks_of_service(shop.id).filter(|task| task.should_run() && task.status.is_serving()).count(), 3, "{name}");

    let paused = view.service_by_name("paused").unwrap().update.clone().unwrap();
    assert_eq!((paused.state, paused.detail(), paused.last_action > paused.target), (UpdateState::Paused, "by a user", true), "{name}");
    assert_eq!(cause_of(&view, "crash"), Some(Cause::Exit), "{name}");
    assert!(matches!(cause_of(&view, "nowhere"), Some(Cause::NoNode { .. })), "{name}: {:?}", cause_of(&view, "nowhere"));

    let entry = Entry { request: RequestId::from_bits(1), at: view.time(), mode: EntryMode::Each, changes: Vec::new() };
    state.apply(view.index().0 + 1, &entry);
    let view = State::decode(&state.encode()).unwrap().view();
    assert_eq!(view.format(), FormatVersion::CURRENT, "{name}");
    // The first release had no stacks.
    if view.service_by_name("blog-web").is_some() {
        assert!(view.tasks().any(|task| task.network_parent.is_some()) && view.cluster().unwrap().encryption.is_some(), "{name}");
        assert!(view.volumes_named("blog_data").any(|volume| volume.content.volume().unwrap().node.is_some()), "{name}");
    }
    // Deploys have been numbered since format 16.
    if view.services().any(|service| stack::deploy_number(&service.spec).is_some()) {
        let (_, release) = view.releases_of("blog").last().unwrap();
        assert_eq!((release.services.len(), Vec::from_iter(release.changed.keys())), (3, vec![&"blog-web".to_owned()]), "{name}");
        assert_eq!(release.earlier_services()["blog-web"].task.container.env, ["V=1"], "{name}");
    }
}

#[test]
fn the_log_of_each_release_opens_whole() {
    let written = cluster_golden::golden_paths("manager");
    assert_eq!(written.len(), 4);
    for path in written {
        let dir = tempfile::tempdir().unwrap();
        copy_tree(&path, dir.path());
        let recovered = RecoveredState::read(&dir.path().join("raft"), Keyring::open(dir.path()).unwrap().key_set());
        check(recovered.unwrap_or_else(|error| panic!("{}: {error:?}", path.display())).state, &path.display().to_string());
    }
}

#[test]
fn the_backup_of_each_release_opens_whole() {
    for path in cluster_golden::golden_paths("backup-state") {
        check(State::decode(&fs::read(&path).unwrap()).unwrap(), &path.display().to_string());
    }
}
