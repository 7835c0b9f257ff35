//! The stack `shop` has been adopted, and Docker ran it on `node-1`.

use cluster_types::adoption::{Adoption, Step};
use cluster_types::*;

use super::*;
use crate::testbed::{Testbed, spec};

fn service(name: &str, path: &str) -> ServiceSpec {
    let mut spec = spec(name, 1);
    let kind = MountKind::Bind { source: path.to_owned() };
    let mount = Mount { kind, target: "/data".to_owned(), read_only: false, sharing: Default::default() };
    spec.task.container.mounts.extend((!path.is_empty()).then_some(mount));
    spec.labels.insert(STACK_LABEL.to_owned(), "shop".to_owned());
    spec
}

fn adopted(is_observed: bool) -> Testbed {
    let mut bed = Testbed::new(2);
    let home = |paths: &[&str]| Home { host: "node-1".into(), paths: paths.iter().map(|it| ((*it).into(), true)).collect(), is_observed };
    let homes = [("shop-db".into(), home(&["/srv/db"])), ("shop-proxy".into(), home(&[]))].into();
    let content =
        NamedContent::Adoption(Adoption { step: Step::Finished, stacks: ["shop".into()].into(), homes, ..Adoption::default() }.into());
    let named = Named {
        id: NamedId::from_bits(1),
        meta: Meta::default(),
        author: Author::default(),
        name: "shop".into(),
        labels: Default::default(),
        content,
    };
    bed.apply(vec![Change::Create(Object::Named(named.into()))]);
    bed
}

fn stays(bed: &Testbed, mut spec: ServiceSpec) -> bool {
    let warning = keep(&bed.view(), "shop", &mut spec);
    assert_eq!(warning.is_some(), spec.task.placement.constraints.iter().any(|it| it.value == "node-1"));
    warning.is_some()
}

#[test]
fn a_service_stays_while_it_uses_its_host_and_names_no_other() {
    for (name, path, constraint, expected) in [
        ("shop-db", "/srv/db", "", true),
        ("shop_db", "/mnt/db", "node.role==worker", true),
        ("shop-migrate", "/srv", "", true),
        ("shop-other", "/srv/other", "", false),
        ("shop-db", "", "", false),
        ("shop-db", "/srv/db", "node.hostname==node-2", false),
    ] {
        let mut spec = service(name, path);
        spec.task.placement.constraints.extend(constraint.parse());
        assert_eq!(stays(&adopted(false), spec), expected, "{name} {path} {constraint}");
    }
}

#[test]
fn a_site_stays_for_as_long_as_its_proxy_runs() {
    let mut bed = adopted(true);
    assert!(!stays(&bed, service("shop-site", "")));
    bed.create(1, service("shop-proxy", "/var/run/docker.sock"));
    assert!(stays(&bed, service("shop-site", "")));
}

#[test]
fn an_upload_of_a_written_path_is_refused_until_it_has_been_accepted() {
    let with_upload = |source: &str, overwrite_ms| {
        let mut spec = service("shop-migrate", "");
        let upload = Upload { source: source.to_owned(), storage: UploadStorage::Shared, overwrite_ms, ..Upload::default() };
        spec.task.container.compose.get_or_insert_default().uploads.insert("/data".to_owned(), upload);
        spec
    };
    let mut bed = adopted(false);
    let is_refused = |bed: &Testbed, source, overwrite_ms| copy_error(&bed.view(), "shop", &with_upload(source, overwrite_ms)).is_some();
    assert_eq!([is_refused(&bed, "./db", 0), is_refused(&bed, "./other", 0), is_refused(&bed, "./db", 1)], [true, false, false]);
    bed.create(1, with_upload("./db", 1));
    assert!(!is_refused(&bed, "./db", 0));
}
