//! Tests of image pushes, tag ownership and blob placement.

use std::sync::Arc;

use cluster_state::State;
use cluster_types::*;

use super::*;
use crate::testbed::{START, node, node_id, service_id, spec};

fn digest(content: u64) -> String {
    format!("sha256:{:064x}", u128::from(content).wrapping_mul(0x9e37_79b9_7f4a_7c15_f39c_c060_5ced_c835))
}

/// Returns a single-layer image whose digests are derived from `number`.
fn image(name: &str, number: u64) -> ManifestPush {
    let (repository, tag) = name.split_once(':').unwrap();
    let blobs = vec![Blob { digest: digest(number + 1), size: 10 }];
    let manifest = Manifest { size: 5, blobs, ..Manifest::default() };
    ManifestPush {
        repository: repository.to_owned(),
        tags: vec![tag.to_owned()],
        digest: digest(number),
        manifest,
        stack: String::new(),
        limited_to: Vec::new(),
    }
}

/// Returns a cluster whose nodes all run a registry.
fn cluster(nodes: u128) -> State {
    let mut state = State::new();
    let with_registry = |number| {
        let plain = node(number);
        Node { description: NodeDescription { registry: Some(4750), ..plain.description }, ..plain }
    };
    apply(&mut state, (1..=nodes).map(|number| Change::Create(Object::Node(Arc::new(with_registry(number))))).collect());
    state
}

fn apply(state: &mut State, changes: Vec<Change>) {
    let index = Version(state.view().index().0 + 1);
    let entry = Entry { request: RequestId::from_bits(index.0.into()), at: START, mode: EntryMode::Atomic, changes };
    let applied = state.apply(index.0, &entry);
    assert!(applied.outcomes.iter().all(Result::is_ok), "{:?}", applied.outcomes);
}

fn push(state: &mut State, asked: &ManifestPush, word: ImageActor) -> Result<(), NotOwnerError> {
    let view = state.view();
    let mut ids = (1..).map(|number| NamedId::from_bits(u128::from(view.index().0) << 8 | number));
    let changes = publish(&view, asked, word, &Author::default(), || ids.next().unwrap())?;
    if !changes.is_empty() {
        apply(state, changes);
    }
    Ok(())
}

fn means(state: &State, name: &str) -> Option<String> {
    resolve_tag(&state.view(), &name.parse().unwrap(), None)
}

#[test]
fn a_tag_resolves_to_the_latest_push_and_the_old_manifest_is_kept() {
    let mut state = cluster(3);
    for number in [10, 20, 20] {
        push(&mut state, &image("shop/web:1", number), ImageActor::User).unwrap();
    }
    assert_eq!(means(&state, "shop/web:1"), Some(digest(20)));
    assert_eq!(means(&state, "localhost:4750/shop/web:1"), Some(digest(20)));
    assert_eq!(means(&state, "shop/web:2"), None);
    let view = state.view();
    assert!(find(&view, "shop/web", &ManifestRef::Digest(digest(10))).is_some());
    assert_eq!(tags(&view, "shop/web").count(), 1);
    assert_eq!(tags(&view, "shop").count(), 0);
}

/// A compromised host must not be able to supply the images that other hosts run.
#[test]
fn a_node_can_change_only_its_own_tags_and_they_do_not_resolve_by_short_name() {
    let mut state = cluster(3);
    let (mine, other) = (ImageActor::Node(node_id(1)), ImageActor::Node(node_id(2)));
    push(&mut state, &image("app:1", 10), ImageActor::User).unwrap();
    push(&mut state, &image("nginx:latest", 20), mine).unwrap();
    assert_eq!(push(&mut state, &image("app:1", 30), mine), Err(NotOwnerError("app:1".to_owned())));
    assert_eq!(push(&mut state, &image("nginx:latest", 30), other), Err(NotOwnerError("nginx:latest".to_owned())));
    push(&mut state, &image("nginx:latest", 40), mine).unwrap();
    assert_eq!(means(&state, "nginx"), None);
    assert_eq!(means(&state, "localhost:4750/nginx"), Some(digest(40)));
    let gone = |word, wanted: &ManifestRef| delete(&state.view(), "app", wanted, word).map(|changes| changes.len());
    assert!(gone(mine, &ManifestRef::Tag("1".to_owned())).is_err());
    assert!(gone(mine, &ManifestRef::Digest(digest(10))).is_err());
    assert_eq!(gone(ImageActor::User, &ManifestRef::Digest(digest(10))), Ok(2));
    assert_eq!(gone(ImageActor::User, &ManifestRef::Tag("2".to_owned())), Ok(0));
}

#[test]
fn blobs_of_deleted_images_are_unneeded_and_the_others_are_replicated() {
    let mut state = cluster(5);
    for number in 1..=20 {
        push(&mut state, &image(&format!("app:{number}"), number * 100), ImageActor::User).unwrap();
    }
    let has = BTreeSet::from([digest(100), digest(101), digest(7)]);
    let all: Vec<BlobReconciliation> = (1..=5).map(|node| reconcile_blobs(&state.view(), node_id(node), &BTreeSet::new())).collect();
    assert_eq!(all.iter().map(|review| review.missing.len()).sum::<usize>(), 40 * 3);
    assert_eq!(reconcile_blobs(&state.view(), node_id(1), &has).unneeded, [digest(7)]);
    let changes = delete(&state.view(), "app", &ManifestRef::Digest(digest(100)), ImageActor::User).unwrap();
    apply(&mut state, changes);
    assert_eq!(reconcile_blobs(&state.view(), node_id(1), &has).unneeded.len(), 3);
}

#[test]
fn prune_removes_unreferenced_manifests() {
    const HOUR: u64 = 60 * 60 * 1000;
    let mut state = cluster(3);
    let mut put = |name: &str, number: u64, subject: Option<String>| {
        let mut asked = image(name, number);
        asked.manifest.subject = subject;
        push(&mut state, &asked, ImageActor::User).unwrap();
    };
    put("app:1", 10, None);
    put("app:1", 20, None);
    put("app:sbom", 30, Some(digest(10)));
    let names = |state: &State, now| unused(&state.view(), Timestamp(now)).into_iter().map(|named| named.name.clone()).collect::<Vec<_>>();
    let late = state.view().time().0 + 2 * HOUR;
    assert_eq!(names(&state, late), [format!("app@{}", digest(10))]);
    assert_eq!(names(&state, state.view().time().0), [""; 0]);
    let changes = delete(&state.view(), "app", &ManifestRef::Tag("sbom".to_owned()), ImageActor::User).unwrap();
    apply(&mut state, changes);
    let changes = prune(&state.view(), Timestamp(late));
    assert_eq!(changes.len(), 2);
    apply(&mut state, changes);
    assert_eq!(names(&state, late), [""; 0]);
}

/// If a manifest is tagged and deleted concurrently, only one of the two operations succeeds.
#[test]
fn a_tag_never_points_to_a_deleted_manifest() {
    let mut state = cluster(3);
    push(&mut state, &image("app:1", 10), ImageActor::User).unwrap();
    let view = state.view();
    let mut ids = (1_000..).map(NamedId::from_bits);
    let tagged = publish(&view, &image("app:2", 10), ImageActor::User, &Author::default(), || ids.next().unwrap()).unwrap();
    let gone = delete(&view, "app", &ManifestRef::Digest(digest(10)), ImageActor::User).unwrap();
    for [first, second] in [[tagged.clone(), gone.clone()], [gone, tagged]] {
        let mut state = state.clone();
        apply(&mut state, first);
        let entry = Entry { request: RequestId::from_bits(9), at: START, mode: EntryMode::Atomic, changes: second };
        let applied = state.apply(state.view().index().0 + 1, &entry);
        assert!(applied.outcomes.iter().any(Result::is_err));
        for tag in tags(&state.view(), "app") {
            assert!(find(&state.view(), "app", &ManifestRef::Digest(tag.content.tag().unwrap().digest.clone())).is_some());
        }
    }
}

#[test]
fn a_user_is_trusted_about_the_blobs_of_an_image_and_a_node_is_not() {
    let mut state = cluster(3);
    let whole = image("app:1", 10);
    let mut less = whole.clone();
    (less.tags, less.manifest.blobs) = (vec!["x".to_owned()], Vec::new());
    let needs =
        |state: &State| find(&state.view(), "app", &ManifestRef::Digest(digest(10))).unwrap().content.manifest().unwrap().blobs.len();
    push(&mut state, &less, ImageActor::Node(node_id(2))).unwrap();
    push(&mut state, &whole, ImageActor::User).unwrap();
    assert_eq!(needs(&state), 1);
    push(&mut state, &less, ImageActor::Node(node_id(2))).unwrap();
    assert_eq!(needs(&state), 1);
}

/// A compromised host must not be able to get an image's blobs deleted, or to stop an honest host
/// from adding blobs.
#[test]
fn a_node_can_add_blobs_to_an_unverified_manifest_but_not_remove_them() {
    let mut state = cluster(3);
    let whole = image("app:1", 10);
    let mut less = whole.clone();
    (less.tags, less.manifest.blobs) = (vec!["x".to_owned()], Vec::new());
    let needs =
        |state: &State| find(&state.view(), "app", &ManifestRef::Digest(digest(10))).unwrap().content.manifest().unwrap().blobs.len();
    for (asked, node, expected) in [(&less, 2, 0), (&whole, 1, 1), (&less, 2, 1)] {
        push(&mut state, asked, ImageActor::Node(node_id(node))).unwrap();
        assert_eq!(needs(&state), expected);
    }
    // A known blob keeps its size, and a manifest that a user has verified does not change.
    let mut false_size = whole.clone();
    (false_size.tags, false_size.manifest.blobs[0].size) = (vec!["y".to_owned()], 99);
    push(&mut state, &false_size, ImageActor::Node(node_id(3))).unwrap();
    assert_eq!(needs(&state), 1);
    push(&mut state, &whole, ImageActor::User).unwrap();
    false_size.manifest.blobs.push(Blob { digest: digest(99), size: 1 });
    push(&mut state, &false_size, ImageActor::Node(node_id(3))).unwrap();
    assert_eq!(needs(&state), 1);
}

#[test]
fn only_images_that_a_service_runs_are_mirrored() {
    let mut state = cluster(2);
    let named = |digest: u64, of: &str| format!("{of}@{}", self::digest(digest)).parse::<ImageRef>().unwrap();
    let mut spec = spec("shop", 1);
    spec.task.container.image = format!("shop.example/web:1@{}", digest(10));
    let service = Service::new(service_id(1), spec, Author::default());
    apply(&mut state, vec![Change::Create(Object::Service(Arc::new(service)))]);
    let may = |state: &State, image: &ImageRef| may_mirror(&state.view(), image);
    assert!(may(&state, &named(10, "shop.example/web")));
    for other in [named(11, "shop.example/web"), named(10, "shop.example/other"), named(10, "other.example/web"), named(10, "web")] {
        assert!(!may(&state, &other), "{other}");
    }
    // Mirror the index that the service references. Its platform images may then be mirrored too.
    let manifest = Manifest { origin: Some("shop.example/web".to_owned()), ..image("x:1", 10).manifest };
    let list = ManifestPush {
        repository: "shop.example/web".to_owned(),
        tags: Vec::new(),
        digest: digest(10),
        manifest,
        stack: String::new(),
        limited_to: Vec::new(),
    };
    push(&mut state, &list, ImageActor::User).unwrap();
    assert!(may(&state, &named(11, "shop.example/web")));
    assert!(!may(&state, &named(12, "shop.example/web")));
    // The mirror is kept for other nodes, so a single-node cluster needs no second copy.
    let missing = |state: &State| reconcile_blobs(&state.view(), node_id(1), &BTreeSet::new()).missing.len();
    assert_eq!(missing(&state), 1, "the index, but no platform that no node has pulled");
    let blobs = vec![Blob { digest: digest(12), size: 10 }];
    let manifest = Manifest { config: Some(digest(12)), blobs, ..list.manifest.clone() };
    push(&mut state, &ManifestPush { digest: digest(11), manifest, ..list.clone() }, ImageActor::User).unwrap();
    assert_eq!(missing(&state), 3, "also the manifest and the content of a platform in use");
    let mut alone = cluster(1);
    push(&mut alone, &list, ImageActor::User).unwrap();
    assert_eq!(reconcile_blobs(&alone.view(), node_id(1), &BTreeSet::new()), BlobReconciliation::default());
}

/// A compromised host could list another image's blob with a wrong size, which would make the blob
/// impossible to fetch.
#[test]
fn blob_sizes_come_from_verified_manifests() {
    let mut state = cluster(2);
    push(&mut state, &image("m:1", 10), ImageActor::User).unwrap();
    for (name, number) in [("a:1", 20), ("z:1", 30)] {
        let mut other = image(name, number);
        other.manifest.blobs = vec![Blob { digest: digest(11), size: 99 }, Blob { digest: digest(10), size: 99 }];
        push(&mut state, &other, ImageActor::Node(node_id(2))).unwrap();
    }
    let missing = reconcile_blobs(&state.view(), node_id(1), &BTreeSet::new()).missing;
    let size = |of: u64| missing.iter().find(|blob| blob.digest == digest(of)).map(|blob| blob.size);
    assert_eq!((size(10), size(11)), (Some(5), Some(10)));
}

#[test]
fn the_short_name_of_a_limited_tokens_tag_applies_only_in_its_stacks_until_an_operator_sets_it() {
    let mut state = cluster(1);
    let limited = ManifestPush { limited_to: vec!["redis".to_owned(), "pr-*".to_owned()], ..image("redis:7", 10) };
    let reach = |state: &State, name: &str| {
        [Some("redis"), Some("pr-1"), Some("redis-2"), None]
            .map(|stack| resolve_tag(&state.view(), &name.parse().unwrap(), stack).is_some())
    };
    push(&mut state, &limited, ImageActor::User).unwrap();
    assert_eq!([reach(&state, "redis:7"), reach(&state, "localhost:4750/redis:7")], [[true, true, false, false], [true; 4]]);
    let is_base = |stacks: &[&str]| find_verified(&state.view(), "redis", &ManifestRef::Tag("7".to_owned()), stacks).is_some();
    assert_eq!([&["redis", "pr-1*"][..], &["redis", "shop"], &["p*"], &[]].map(is_base), [true, false, false, false]);
    for asked in [image("redis:7", 10), limited] {
        push(&mut state, &asked, ImageActor::User).unwrap();
        assert_eq!(reach(&state, "redis:7"), [true; 4]);
    }
}
