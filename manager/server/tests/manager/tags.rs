//! Tests of pinning a service's image tag, and of the warnings when a tag cannot be resolved.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};

use cluster_api::pb;
use cluster_api::pb::images_client::ImagesClient;
use cluster_manager::{LookupFailure, ManagerConfig, TagResolution, TagResolver};
use cluster_types::{Blob, ImageRef, Manifest, Platform, RegistryCredentials};

use crate::testbed::{TestBed, spec};

/// Returns the result that the test sets, and counts the lookups.
struct FakeResolver(Mutex<TagResolution>, AtomicUsize);

#[tonic::async_trait]
impl TagResolver for FakeResolver {
    async fn resolve(&self, _: &ImageRef) -> TagResolution {
        self.1.fetch_add(1, Ordering::Relaxed);
        self.0.lock().unwrap().clone()
    }

    async fn fetch_manifest(&self, image: &ImageRef) -> Result<Manifest, String> {
        match self.resolve(image).await {
            TagResolution::Digest(_) => {
                Ok(Manifest { size: 5, blobs: vec![Blob { digest: digest('a'), size: 10 }], ..Manifest::default() })
            }
            TagResolution::Unresolved { reason, .. } => Err(reason),
        }
    }

    /// The architecture is the digest's last digit.
    async fn platforms(&self, image: &ImageRef) -> Vec<Platform> {
        image.to_string().pop().map(|digit| Platform { os: "linux".to_owned(), arch: digit.to_string() }).into_iter().collect()
    }

    async fn verify_login(&self, _: &str, _: &RegistryCredentials) -> Result<Option<String>, String> {
        Err("not used in this test".to_owned())
    }
}

impl FakeResolver {
    fn set_result(&self, meaning: TagResolution) {
        *self.0.lock().unwrap() = meaning;
    }
}

fn digest(digit: char) -> String {
    format!("sha256:{}", digit.to_string().repeat(64))
}

fn unknown(here: Option<String>) -> TagResolution {
    TagResolution::Unresolved { failure: LookupFailure::Unreachable, reason: "it is asleep".to_owned(), here }
}

/// Updates the service's image, or another field if `image` is `None`, and returns the resulting
/// image and the warnings. Retries on a conflict with the cluster's own writes, as any client does.
async fn update(bed: &TestBed, image: Option<&str>, resolve: pb::Resolve) -> (String, Vec<String>) {
    loop {
        match try_update(bed, image, resolve).await {
            Err(status) if status.code() == tonic::Code::Aborted => {}
            answer => {
                let answer = answer.unwrap();
                return (image_of(answer.service), answer.warnings);
            }
        }
    }
}

async fn try_update(bed: &TestBed, image: Option<&str>, resolve: pb::Resolve) -> Result<pb::UpdateServiceResponse, tonic::Status> {
    let service = bed.service("web").await;
    let mut spec = service.spec.unwrap();
    let container = spec.task.as_mut().unwrap().container.as_mut().unwrap();
    match image {
        Some(image) => image.clone_into(&mut container.image),
        None => container.env.push("A=1".to_owned()),
    }
    let (reference, resolve) = ("web".to_owned(), resolve.into());
    let request = pb::UpdateServiceRequest { reference, spec: Some(spec), resolve, ..Default::default() };
    Ok(bed.control.clone().update_service(request).await?.into_inner())
}

fn image_of(service: Option<pb::Service>) -> String {
    service.and_then(|service| service.spec?.task?.container).unwrap().image
}

#[tokio::test(flavor = "multi_thread")]
async fn a_tag_is_pinned_to_a_digest_only_when_the_request_sets_the_image() {
    let teller = Arc::new(FakeResolver(Mutex::new(TagResolution::Digest(digest('1'))), AtomicUsize::new(0)));
    let bed = TestBed::with(ManagerConfig { tags: Some(teller.clone()), ..ManagerConfig::default() }).await;
    let create = |name: &str, resolve: pb::Resolve| {
        let request = pb::CreateServiceRequest { spec: Some(spec(name, 1)), resolve: resolve.into(), ..Default::default() };
        let mut control = bed.control.clone();
        async move { control.create_service(request).await.unwrap().into_inner() }
    };
    let first = format!("busybox:latest@{}", digest('1'));
    assert_eq!(image_of(create("web", pb::Resolve::Changed).await.service), first);
    assert_eq!(image_of(create("free", pb::Resolve::Never).await.service), "busybox");

    teller.set_result(TagResolution::Digest(digest('2')));
    assert_eq!(update(&bed, None, pb::Resolve::Changed).await, (first, vec![]), "an unrelated change keeps the digest");
    let second = format!("busybox:latest@{}", digest('2'));
    assert_eq!(update(&bed, Some("busybox"), pb::Resolve::Always).await, (second.clone(), vec![]));

    teller.set_result(unknown(Some(digest('3'))));
    let (image, warnings) = update(&bed, Some("busybox"), pb::Resolve::Always).await;
    assert_eq!(image, second, "the service's current digest takes precedence");
    assert!(warnings[0].contains("it is asleep") && warnings[0].contains("keeps its current image"), "{warnings:?}");
    let (image, warnings) = update(&bed, Some("busybox:2"), pb::Resolve::Always).await;
    assert_eq!(image, format!("busybox:2@{}", digest('3')));
    assert!(warnings[0].contains("the leader's host"), "{warnings:?}");
    teller.set_result(unknown(None));
    let (image, warnings) = update(&bed, Some("busybox:3"), pb::Resolve::Always).await;
    assert_eq!((image.as_str(), warnings.len()), ("busybox:3", 1));
    assert!(warnings[0].contains("may run different images"), "{warnings:?}");
    assert_eq!(update(&bed, None, pb::Resolve::Changed).await, ("busybox:3".to_owned(), vec![]), "no other change looks it up");
}

/// A compromised worker publishes a false manifest for a service's external image before the
/// managers mirror it.
#[tokio::test(flavor = "multi_thread")]
async fn an_external_image_uses_the_manifest_from_its_registry() {
    let teller = Arc::new(FakeResolver(Mutex::new(TagResolution::Digest(digest('1'))), AtomicUsize::new(0)));
    let bed = TestBed::with(ManagerConfig { tags: Some(teller.clone()), ..ManagerConfig::default() }).await;
    let request = pb::CreateServiceRequest { spec: Some(spec("web", 1)), resolve: pb::Resolve::Changed.into(), ..Default::default() };
    bed.control.clone().create_service(request).await.unwrap();
    let worker = bed.join("w1").await;
    let mut images = ImagesClient::new(bed.channel(&worker));
    let blobs = vec![pb::Blob { digest: digest('b'), size: 1 }, pb::Blob { digest: digest('a'), size: 99 }];
    let manifest = Some(pb::Manifest { size: 7, blobs, ..Default::default() });
    let repository = "busybox".parse::<ImageRef>().unwrap().cluster_repository();
    let known = pb::PublishImageRequest { repository: repository.clone(), digest: digest('1'), manifest, ..Default::default() };
    images.publish_image(known).await.unwrap();
    let sought = pb::FindImageRequest { repository, digest: digest('1'), vouched: true, ..Default::default() };
    assert_eq!(images.find_image(sought.clone()).await.unwrap().into_inner().manifest, None);

    let (registry, repository) = ("docker.io".to_owned(), "library/busybox".to_owned());
    let asked = pb::AdoptImageRequest { registry, repository, digest: digest('1') };
    let needs = |named: Option<pb::Named>| match named.unwrap().content {
        Some(pb::named::Content::Manifest(manifest)) => manifest.blobs.iter().map(|blob| blob.size).collect::<Vec<_>>(),
        other => panic!("{other:?}"),
    };
    teller.set_result(unknown(None));
    let adopted = images.adopt_image(asked.clone()).await.unwrap().into_inner();
    assert_eq!(needs(adopted.manifest), [1, 99], "the node's manifest is the fallback");
    teller.set_result(TagResolution::Digest(digest('1')));
    let adopted = images.adopt_image(asked).await.unwrap().into_inner();
    assert_eq!(needs(adopted.manifest), [10]);
    assert_eq!(needs(images.find_image(sought).await.unwrap().into_inner().manifest), [10]);
}

async fn bed_with(meaning: TagResolution) -> (Arc<FakeResolver>, TestBed) {
    let teller = Arc::new(FakeResolver(Mutex::new(meaning), AtomicUsize::new(0)));
    (teller.clone(), TestBed::with(ManagerConfig { tags: Some(teller), ..ManagerConfig::default() }).await)
}

/// Deploys three services that use one image and have no replicas.
async fn deploy(
    bed: &TestBed,
    image: &str,
    resolve: Option<pb::Resolve>,
    plan_only: bool,
) -> Result<pb::DeployStackResponse, tonic::Status> {
    let service = |name| {
        let mut spec = spec(name, 0);
        image.clone_into(&mut spec.task.as_mut().unwrap().container.as_mut().unwrap().image);
        pb::StackService { spec: Some(spec), ..Default::default() }
    };
    let (services, resolve) = (["web", "api", "jobs"].map(service).into(), resolve.map(Into::into));
    let request = pb::DeployStackRequest { name: "shop".into(), services, resolve, plan_only, ..Default::default() };
    Ok(bed.control.clone().deploy_stack(request).await?.into_inner())
}

fn failing(failure: LookupFailure) -> TagResolution {
    TagResolution::Unresolved { failure, reason: "the registry's cause".to_owned(), here: None }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_registry_rejection_fails_a_deploy_but_an_unreachable_registry_does_not() {
    let (teller, bed) = bed_with(TagResolution::Digest(digest('1'))).await;
    deploy(&bed, "app:1", None, false).await.unwrap();
    assert_eq!(teller.1.swap(0, Ordering::Relaxed), 1, "one lookup for three services");

    teller.set_result(failing(LookupFailure::Refused));
    for resolve in [pb::Resolve::Changed, pb::Resolve::Never] {
        let done = deploy(&bed, "app:1", Some(resolve), false).await.unwrap();
        assert_eq!((done.steps.len(), done.warnings.len(), teller.1.load(Ordering::Relaxed)), (0, 0, 0), "{resolve:?}");
    }
    for (image, resolve, plan_only) in [("app:1", None, true), ("app:1", None, false), ("app:2", Some(pb::Resolve::Changed), false)] {
        let error = deploy(&bed, image, resolve, plan_only).await.unwrap_err();
        assert_eq!(error.message(), format!("cannot resolve image {image}: the registry's cause"));
    }
    let (image, warnings) = update(&bed, Some("app:1"), pb::Resolve::Always).await;
    assert!(image.ends_with(&digest('1')) && warnings[0].contains("the registry's cause"), "a single service only warns: {warnings:?}");

    for failure in [LookupFailure::Unreachable, LookupFailure::NotFound] {
        teller.set_result(failing(failure));
        let done = deploy(&bed, "app:1", None, false).await.unwrap();
        assert!(done.steps.is_empty() && done.warnings.len() == 1 && done.warnings[0].contains("keeps its current image"), "{done:?}");
    }
    deploy(&bed, "app:2", None, false).await.expect_err("nothing has this tag");
    deploy(&bed, "app:2", Some(pb::Resolve::Never), false).await.unwrap();
    assert_eq!(image_of(Some(bed.service("web").await)), "app:2");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_image_deploys_even_if_docker_hub_rejects_the_lookup() {
    let (teller, bed) = bed_with(TagResolution::Digest(digest('1'))).await;
    deploy(&bed, "untagged:1", None, false).await.unwrap();
    teller.set_result(failing(LookupFailure::Refused));
    let mut worker = ImagesClient::new(bed.channel(&bed.join("w1").await));
    for (repository, tags) in [("untagged", vec![]), ("built", vec!["1".to_owned()])] {
        let manifest = Some(pb::Manifest { size: 7, ..Default::default() });
        let request = pb::PublishImageRequest {
            repository: repository.to_owned(),
            tags,
            digest: digest('1'),
            manifest,
            by_operator: false,
            stack: String::new(),
        };
        worker.publish_image(request).await.unwrap();
        assert_eq!(deploy(&bed, &format!("{repository}:1"), None, false).await.unwrap().warnings.len(), 1);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_platforms_of_an_image_change_only_with_its_content() {
    let (teller, bed) = bed_with(TagResolution::Digest(digest('1'))).await;
    let platforms = || -> Vec<String> {
        bed.view()
            .service_by_name("web")
            .unwrap()
            .spec
            .task
            .placement
            .image_platforms
            .iter()
            .map(|platform| platform.arch.clone())
            .collect()
    };
    deploy(&bed, "app:1", None, false).await.unwrap();
    assert_eq!(platforms(), ["1"]);
    assert_eq!(deploy(&bed, "app:1", None, true).await.unwrap().steps, []);
    update(&bed, None, pb::Resolve::Changed).await;
    assert_eq!(platforms(), ["1"]);
    teller.set_result(TagResolution::Digest(digest('2')));
    update(&bed, Some("app:1"), pb::Resolve::Always).await;
    assert_eq!(platforms(), ["2"]);
    update(&bed, Some("app:3"), pb::Resolve::Never).await;
    assert!(platforms().is_empty());

    // A service that an earlier version pinned has no platforms, and an unchanged deploy adds none.
    let pinned = format!("app:1@{}", digest('2'));
    deploy(&bed, &pinned, Some(pb::Resolve::Never), false).await.unwrap();
    assert_eq!((deploy(&bed, "app:1", None, false).await.unwrap().steps, platforms()), (vec![], vec![]));
}
