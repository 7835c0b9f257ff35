//! Tests of `extends` and `include`.

use cluster_compose::{Diagnostics, LoadedProject, load};
use serde_json::json;

use super::{Files, request};

fn loaded(files: &[(&str, &str)]) -> Result<LoadedProject, Diagnostics> {
    load(&request(&["compose.yaml"]), &Files::new(files))
}

#[test]
fn a_service_inherits_from_the_service_it_extends() {
    let files = [
        ("compose.yaml", "services: {web: {extends: {file: base/base.yaml, service: web}, environment: [B=2], dns: !reset []}}"),
        (
            "base/base.yaml",
            "services: {web: {extends: common, image: x, volumes: ['./d:/d'], environment: [A=1, B=1], dns: 1.1.1.1}, common: {user: u, env_file: c.env}, other: {nonsense: 1}}",
        ),
        ("base/c.env", "C=3"),
    ];
    let project = loaded(&files).unwrap_or_else(|problems| panic!("{problems}")).project.to_json();
    let web = &project["services"]["web"];
    assert_eq!(web["environment"], json!({"A": "1", "B": "2", "C": "3"}));
    assert_eq!((&web["user"], &web["dns"], &web["extends"]), (&json!("u"), &json!(null), &json!(null)));
    assert_eq!(web["volumes"][0]["source"], "/project/base/d");
}

#[test]
fn a_reset_applies_to_the_extended_service_and_earlier_files() {
    let files = [
        ("compose.yaml", "services: {web: {image: x, dns: 1.1.1.1, environment: [A=1]}}"),
        (
            "later.yaml",
            "services: {web: {extends: base, dns: !reset [], environment: !override [C=3]}, base: {image: y, dns: 8.8.8.8, environment: [B=2]}}",
        ),
    ];
    let loaded = load(&request(&["compose.yaml", "later.yaml"]), &Files::new(&files)).unwrap();
    let web = &loaded.project.services["web"];
    assert!(web.dns.is_empty());
    assert_eq!(web.environment.keys().collect::<Vec<_>>(), ["C"]);
}

#[test]
fn extends_does_not_import_the_top_level_volumes_of_the_base_file() {
    let files = [
        ("compose.yaml", "services: {web: {extends: {file: base.yaml, service: web}}}"),
        ("base.yaml", "services: {web: {image: x, volumes: ['data:/d']}}\nvolumes: {data: }"),
    ];
    assert!(loaded(&files).unwrap_err().to_string().contains("\"data\", which is not defined"));
}

#[test]
fn included_files_have_their_own_directory_and_variables() {
    let files = [
        ("compose.yaml", "include: [$FOLDER/compose.yaml]\nservices: {web: {image: x, depends_on: [db]}}"),
        (".env", "FOLDER=db\nSHARED=main"),
        ("db/compose.yaml", "name: other\nservices: {db: {image: \"$OWN-$SHARED\", volumes: ['./d:/d'], environment: [OWN]}}"),
        ("db/.env", "OWN=own\nSHARED=db"),
    ];
    let project = loaded(&files).unwrap_or_else(|problems| panic!("{problems}")).project;
    let db = &project.services["db"];
    assert_eq!((project.name.as_str(), db.image.as_str()), ("project", "own-main"));
    assert_eq!(db.volumes[0].source, "/project/db/d");
    assert_eq!(db.environment["OWN"].as_deref(), Some("own"));
}

#[test]
fn only_an_override_file_can_change_an_included_service() {
    let files = [
        ("compose.yaml", "include: [{path: [db.yaml, db.override.yaml]}]\nservices: {db: {image: mine}}"),
        ("db.yaml", "services: {db: {image: x}}"),
        ("db.override.yaml", "services: {db: {user: u}}"),
        ("compose.override.yaml", "services: {db: {image: mine}}"),
        ("main.yaml", "include: [db.yaml]"),
    ];
    assert!(loaded(&files).unwrap_err().to_string().contains("services.db conflicts with a different definition in an included file"));
    let project = load(&request(&["main.yaml", "compose.override.yaml"]), &Files::new(&files)).unwrap().project;
    assert_eq!(project.services["db"].image, "mine");
}

#[test]
fn cycles_are_detected() {
    let circles: [&[(&str, &str)]; 6] = [
        &[("compose.yaml", "services: {a: {extends: b}, b: {extends: a}}")],
        &[("compose.yaml", "services: {a: {extends: a}}")],
        &[
            ("compose.yaml", "services: {a: {extends: {file: b.yaml, service: a}}}"),
            ("b.yaml", "services: {a: {extends: {file: compose.yaml, service: a}}}"),
        ],
        &[("compose.yaml", "include: [b.yaml]"), ("b.yaml", "include: [compose.yaml]")],
        &[("compose.yaml", "include: [compose.yaml]")],
        &[("compose.yaml", "services: {a: {image: x, depends_on: [b]}, b: {image: x, depends_on: [c]}, c: {image: x, depends_on: [b]}}")],
    ];
    for files in circles {
        let problems = loaded(files).unwrap_err();
        assert!(problems.0[0].what.contains("cycle detected") && problems.0[0].place.is_some(), "{problems}");
    }
}
