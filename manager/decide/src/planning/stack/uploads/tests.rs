//! Tests of where uploads are stored, and of when their content is replaced.

use cluster_types::*;

use super::{MountedPaths, complete, left_behind, location_at};
use crate::testbed::{Testbed, node_id, spec};

const TARGET: &str = "/srv";

/// Returns a spec as the client sends it, with version `number` of the upload's config.
fn mounting(source: &str, storage: UploadStorage, digest: &str, number: u64) -> ServiceSpec {
    let (project, source, is_file) = ("shop".to_owned(), source.to_owned(), source.ends_with(".ini"));
    let upload =
        Upload { project, source, digest: digest.to_owned(), is_file: is_file && !digest.is_empty(), storage, ..Upload::default() };
    let mut spec = spec("web", 1);
    let config = FileMount { number, fills: !is_file, ..FileMount::newest(FileKind::Config, "files", TARGET) };
    spec.task.container.values.extend((!digest.is_empty()).then_some(config));
    spec.task.container.compose = Some(Box::new(ComposeOptions { uploads: [(TARGET.to_owned(), upload)].into(), ..Default::default() }));
    spec
}

fn completed(bed: &Testbed, old: Option<&ServiceSpec>, mut new: ServiceSpec) -> (ServiceSpec, Vec<String>) {
    let warnings = complete(&bed.view(), &MountedPaths::new(), old, &mut new).unwrap();
    (new, warnings)
}

fn location(spec: &ServiceSpec) -> String {
    location_at(&spec.task.container, TARGET).map(|location| format!("{}/{}", location.volume, location.subpath)).unwrap_or_default()
}

fn nested() -> UploadStorage {
    UploadStorage::Nested { directory: "data".to_owned(), subpath: "media".to_owned() }
}

#[test]
fn each_kind_of_storage_gets_its_volume_and_completing_twice_changes_nothing() {
    let bed = Testbed::new(1);
    for (source, storage, expected) in [
        ("site", UploadStorage::Private, ""),
        ("data", UploadStorage::Shared, "shop_data.folder/"),
        ("data/media", nested(), "shop_data.folder/media"),
        ("app.ini", UploadStorage::Shared, "shop_app.ini.file/file"),
        ("app.ini", UploadStorage::PerNode, "shop_app.ini.copy/file"),
    ] {
        let (spec, _) = completed(&bed, None, mounting(source, storage, "a", 1));
        assert_eq!(location(&spec), expected);
        assert!(spec.task.container.values[0].fills);
        assert_eq!(completed(&bed, Some(&spec), spec.clone()).0, spec);
    }
}

#[test]
fn a_path_stays_in_its_volume_when_a_mount_around_it_is_added_or_removed() {
    for (before, after, expected, warnings) in
        [(UploadStorage::Shared, nested(), "shop_data_media.folder/", 1), (nested(), UploadStorage::Shared, "shop_data.folder/media", 0)]
    {
        let mut bed = Testbed::new(1);
        let (old, _) = completed(&bed, None, mounting("data/media", before, "", 0));
        bed.create(1, old.clone());
        bed.settle();
        let (new, warned) = completed(&bed, Some(&old), mounting("data/media", after, "b", 1));
        assert_eq!((location(&new).as_str(), warned.len()), (expected, warnings));
    }
}

#[test]
fn a_directory_stays_in_the_volume_around_it_when_that_is_no_longer_mounted() {
    for (outer, inner, expected) in [
        ("data", "data/media", "shop_data.folder/media"),
        (".", "data/media", "shop.folder/data/media"),
        ("../data", "../data/a/b", "shop_.._data.folder/a/b"),
        (".", "../data", "shop_.._data.folder/"),
        ("data", "database", "shop_database.folder/"),
    ] {
        let mut bed = Testbed::new(1);
        let old = bed.create(1, completed(&bed, None, mounting(outer, UploadStorage::Shared, "", 0)).0);
        bed.settle();
        bed.remove(ObjectKey::Service(old));
        bed.settle();
        let mut new = mounting(inner, UploadStorage::Shared, "", 0);
        assert_eq!(location(&completed(&bed, None, new.clone()).0), expected);
        complete(&bed.view(), &[("shop".to_owned(), outer.to_owned())].into(), None, &mut new).unwrap();
        assert!(location(&new).ends_with(".folder/"), "the client has kept {inner} apart from {outer}, which is mounted");
    }
}

#[test]
fn a_directory_is_not_put_into_the_volume_of_another_project_with_the_same_name() {
    let (mut bed, mut other) = (Testbed::new(1), mounting(".", UploadStorage::Shared, "", 0));
    other.task.container.compose.as_mut().unwrap().uploads.get_mut(TARGET).unwrap().project = "shop_api".to_owned();
    let (other, _) = completed(&bed, None, other);
    assert_eq!(location(&other), "shop_api.folder/");
    bed.create(1, other);
    bed.settle();
    assert_eq!(location(&completed(&bed, None, mounting("api/media", UploadStorage::Shared, "", 0)).0), "shop_api_media.folder/");
}

#[test]
fn a_deploy_names_each_volume_whose_data_it_hides() {
    use UploadStorage::{PerNode, Private, Shared};
    for (before, after, hidden) in [
        (("data/in", Shared), ("data", Shared), Some("shop_data_in.folder")),
        (("data/app.ini", Shared), ("data", Shared), Some("shop_data_app.ini.file")),
        (("data", Shared), ("data/app.ini", PerNode), Some("shop_data.folder")),
        (("data", Shared), ("data", Private), Some("shop_data.folder")),
        (("data", Shared), ("data/in", Private), Some("shop_data.folder")),
        (("data", Shared), ("data/in", Shared), None),
        (("data", Shared), ("data", Shared), None),
        (("database", Shared), ("data", Shared), None),
        // No container has changed this copy.
        (("data/app.ini", PerNode), ("data", Shared), None),
    ] {
        let mut bed = Testbed::new(1);
        let (mut old, _) = completed(&bed, None, mounting(before.0, before.1, "a", 1));
        old.task.container.values.clear();
        bed.create(1, old);
        bed.settle();
        let (new, _) = completed(&bed, None, mounting(after.0, after.1, "a", 1));
        let warnings = left_behind::warnings(&bed.view(), "shop", &[&new]);
        let named: Vec<_> = warnings.iter().filter_map(|warning| warning.split_once("volume ")?.1.split(',').next()).collect();
        assert_eq!(named, Vec::from_iter(hidden), "from {} to {}", before.0, after.0);
    }
}

#[test]
fn a_deploy_during_a_restore_test_keeps_the_real_volume() {
    let mut bed = Testbed::new(1);
    let (old, _) = completed(&bed, None, mounting("data", UploadStorage::Shared, "", 0));
    let web = bed.create(2, old.clone());
    bed.settle();
    let view = bed.view();
    let trial = crate::storage::backup::trial(&view, view.service(web).unwrap(), RequestId::from_bits(7), node_id(1), &[].into()).unwrap();
    bed.apply(trial.empty_volumes.into_iter().map(|volume| Change::Create(Object::Named(volume))).collect());
    // The trial has the lower ID, so it is found first.
    bed.create(1, trial.spec);
    assert_eq!(completed(&bed, Some(&old), mounting("data", UploadStorage::Shared, "", 0)).0, old);
}

#[test]
fn only_a_new_digest_replaces_the_content_of_a_writable_path() {
    let bed = Testbed::new(1);
    for (source, storage) in [("data", UploadStorage::Shared), ("app.ini", UploadStorage::PerNode)] {
        let (old, _) = completed(&bed, None, mounting(source, storage.clone(), "a", 1));
        let next = |digest| completed(&bed, Some(&old), mounting(source, storage.clone(), digest, 2)).0;
        assert!(next("a") == old && next("") == old);
        assert_eq!(next("b").task.container.values[0].number, 2);
    }
}

#[test]
fn a_deployed_file_is_not_replaced_by_an_empty_directory() {
    let mut old = mounting("app.ini", UploadStorage::Private, "a", 1);
    old.task.container.compose = None;
    let mut new = mounting("app.ini", UploadStorage::Private, "", 0);
    let problem = complete(&Testbed::new(1).view(), &MountedPaths::new(), Some(&old), &mut new).unwrap_err();
    assert!(problem.reason.starts_with("app.ini does not exist"), "{problem:?}");
}

#[test]
fn the_archive_that_an_earlier_version_used_precedes_the_new_one() {
    let bed = Testbed::new(1);
    let (mut old, _) = completed(&bed, None, mounting("data", UploadStorage::Shared, "a", 1));
    old.task.container.compose = None;
    let (new, _) = completed(&bed, Some(&old), mounting("data", UploadStorage::Shared, "b", 2));
    let numbers: Vec<u64> = new.task.container.values.iter().map(|value| value.number).collect();
    assert_eq!((numbers, new.task.container.upload(TARGET).unwrap().baseline_chunks), (vec![1, 2], 1));
    assert_eq!(completed(&bed, Some(&new), mounting("data", UploadStorage::Shared, "b", 3)).0, new);
}
