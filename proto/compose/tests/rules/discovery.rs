//! Tests of file discovery, project names and profiles.

use cluster_compose::{Diagnostics, LoadRequest, LoadedProject, load};

use super::{Files, request};

const WEB: &str = "services: {web: {image: x}}";

fn found(files: &[(&str, &str)], change: impl FnOnce(&mut LoadRequest)) -> Result<LoadedProject, Diagnostics> {
    let mut request = request(&[]);
    change(&mut request);
    load(&request, &Files::new(files))
}

#[test]
fn compose_files_are_discovered_in_parent_directories() {
    let all = [("compose.yml", WEB), ("docker-compose.override.yaml", WEB), ("docker-compose.yml", "no: file")];
    let loaded = found(&all, |request| request.directory = "/project/a/b".to_owned()).unwrap();
    assert_eq!(loaded.files, ["/project/compose.yml", "/project/docker-compose.override.yaml"]);
    assert_eq!((loaded.directory.as_str(), loaded.project.name.as_str()), ("/project", "project"));
    assert!(loaded.warnings.iter().any(|warning| warning.what.contains("several Compose files")));
}

#[test]
fn the_compose_file_variable_selects_the_files() {
    let files = [("a/x.yaml", WEB), ("a/y.yaml", WEB), ("a/compose.override.yaml", "no: file"), (".env", "COMPOSE_FILE=a/x.yaml:a/y.yaml")];
    let loaded = found(&files, |_| ()).unwrap();
    assert_eq!(loaded.files, ["/project/a/x.yaml", "/project/a/y.yaml"]);
    assert_eq!(loaded.directory, "/project/a");
}

#[test]
fn a_missing_or_empty_compose_file_is_an_error() {
    assert!(found(&[], |_| ()).is_err());
    assert!(found(&[("compose.yaml", "# nothing\n")], |_| ()).is_err());
}

#[test]
fn relative_paths_resolve_against_the_first_files_directory_by_default() {
    let files = [("a/x.yaml", "services: {web: {image: x, volumes: ['./d:/d']}}"), ("b/y.yaml", "services: {web: {volumes: ['./e:/e']}}")];
    let sources = |directory: Option<&str>| {
        let change = |request: &mut LoadRequest| {
            request.files = vec!["a/x.yaml".to_owned(), "b/y.yaml".to_owned()];
            request.project_directory = directory.map(ToOwned::to_owned);
        };
        let loaded = found(&files, change).unwrap();
        loaded.project.services["web"].volumes.iter().map(|mount| mount.source.clone()).collect::<Vec<_>>()
    };
    assert_eq!(sources(None), ["/project/a/d", "/project/a/e"]);
    assert_eq!(sources(Some("c")), ["/project/c/d", "/project/c/e"]);
}

#[test]
fn project_name_precedence_is_flag_then_environment_then_file_then_directory() {
    let named = format!("name: My App.v2\n{WEB}");
    let name = |text: &str, given: Option<&str>, variable: Option<&str>| {
        let change = |request: &mut LoadRequest| {
            request.name = given.map(ToOwned::to_owned);
            request.variables.extend(variable.map(|name| ("COMPOSE_PROJECT_NAME".to_owned(), name.to_owned())));
        };
        found(&[("compose.yaml", text)], change).map(|loaded| loaded.project.name)
    };
    assert_eq!(name(WEB, None, None).unwrap(), "project");
    assert_eq!(name(&named, None, None).unwrap(), "myappv2");
    assert_eq!(name(&named, None, Some("shell")).unwrap(), "shell");
    assert_eq!(name(&named, Some("flag"), Some("shell")).unwrap(), "flag");
    assert!(name(&named, Some("My App"), None).is_err());
}

#[test]
fn selecting_a_service_also_selects_its_dependencies() {
    let text = "services: {a: {image: x, depends_on: [b]}, b: {image: x, profiles: [p]}, c: {image: x, profiles: [p], depends_on: [b]}, d: {image: x}}";
    let on = |name: &str| {
        let loaded = found(&[("compose.yaml", text)], |request| request.services = vec![name.to_owned()]);
        loaded.map(|loaded| loaded.project.services.into_keys().collect::<String>()).map_err(|problems| problems.to_string())
    };
    assert_eq!(on("c").as_deref(), Ok("bc"));
    assert!(on("a").unwrap_err().contains("a depends on \"b\", which is disabled"));
    assert!(on("e").unwrap_err().contains("no service \"e\""));
}

#[test]
fn a_service_is_enabled_if_any_of_its_profiles_is_active() {
    let text = "services: {a: {image: x}, b: {image: x, profiles: [debug]}, c: {image: x, profiles: [test, debug]}}\nvolumes: {v: }";
    let on = |profiles: &[&str], variable: &str| {
        let change = |request: &mut LoadRequest| {
            request.profiles = profiles.iter().map(|profile| (*profile).to_owned()).collect();
            request.variables.insert("COMPOSE_PROFILES".to_owned(), variable.to_owned());
        };
        let loaded = found(&[("compose.yaml", text)], change).unwrap();
        loaded.project.services.into_keys().collect::<String>()
    };
    assert_eq!(on(&[], ""), "a");
    assert_eq!(on(&[], "x, test"), "ac");
    assert_eq!(on(&["debug"], "test"), "abc");
    assert_eq!(on(&["*"], ""), "abc");
}
