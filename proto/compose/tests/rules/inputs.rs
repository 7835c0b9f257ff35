//! What a release takes from environment files, and what a checkout without them would lose.

use cluster_compose::{LoadRequest, load};

use super::{Files, request};

/// Loads a project with and without a file, and returns the refusal.
fn without(missing: &str, files: &[(&str, &str)], later: &LoadRequest) -> String {
    let earlier = load(&request(&[]), &Files::new(files)).unwrap().local_inputs(&Default::default());
    let rest = Vec::from_iter(files.iter().copied().filter(|(name, _)| *name != missing));
    load(later, &Files::new(&rest)).unwrap().check_inputs(&earlier).err().map(|problems| problems.to_string()).unwrap_or_default()
}

#[test]
fn every_use_of_a_variable_notices_that_its_file_is_missing() {
    let uses = [
        "environment: ['A=${KEY}']",
        "environment: ['A=${KEY:-default}']",
        "environment: [KEY]",
        "build: {context: ., args: [KEY]}",
        "env_file: [{path: .env, required: false}]",
    ];
    for key in uses {
        let compose = format!("services: {{web: {{image: web, {key}}}}}");
        let files = [("compose.yaml", compose.as_str()), (".env", "KEY=1\nUNUSED=1\n")];
        let refusal = without(".env", &files, &request(&[]));
        assert!(refusal.contains("would lose") && refusal.contains("KEY"), "{key}: {refusal}");
        let variables = [("KEY".to_owned(), None), ("UNUSED".to_owned(), None)].into();
        let stored = LoadRequest { stored: [("project".to_owned(), variables)].into(), ..request(&[]) };
        assert!(key.starts_with("build") || without(".env", &files, &stored).is_empty(), "{key}");
    }
}

#[test]
fn a_variable_that_is_unused_or_in_the_shell_is_not_missed() {
    let files = [("compose.yaml", "services: {web: {image: 'web:${TAG}'}}"), (".env", "TAG=1\nUNUSED=1\n")];
    assert_eq!(without(".env", &files, &LoadRequest { variables: [("TAG".to_owned(), "2".to_owned())].into(), ..request(&[]) }), "");
}

#[test]
fn the_files_of_an_included_project_and_optional_files_count_too() {
    let files = [
        ("compose.yaml", "include: [db/compose.yaml]\nservices: {web: {image: web, env_file: [{path: web.env, required: false}]}}"),
        ("db/compose.yaml", "services: {db: {image: 'postgres:${VERSION:-latest}'}}"),
        ("db/.env", "VERSION=15\n"),
        ("web.env", "KEY=1\n"),
    ];
    assert!(without("db/.env", &files, &request(&[])).contains("would lose the values of VERSION"));
    assert!(without("web.env", &files, &request(&[])).contains("the service web would lose the variables KEY"));
}

#[test]
fn a_deploy_that_has_the_settings_from_its_flags_or_shell_keeps_the_record() {
    let files = [
        ("compose.yaml", "services: {web: {image: 'web:${TAG:-latest}'}}"),
        ("db.yaml", "services: {db: {image: db}}"),
        (".env", "COMPOSE_FILE=compose.yaml:db.yaml\nTAG=1\n"),
    ];
    let first = load(&request(&[]), &Files::new(&files)).unwrap().local_inputs(&Default::default());
    let explicit = LoadRequest { variables: [("TAG".to_owned(), "2".to_owned())].into(), ..request(&["compose.yaml", "db.yaml"]) };
    let second = load(&explicit, &Files::new(&files[..2])).unwrap();
    second.check_inputs(&first).unwrap();
    let refusal =
        load(&request(&[]), &Files::new(&files[..2])).unwrap().check_inputs(&second.local_inputs(&first)).unwrap_err().to_string();
    assert!(refusal.contains("settings of db.yaml") && refusal.contains("values of TAG"), "{refusal}");
}

#[test]
fn without_a_record_only_the_deployed_values_that_would_be_lost_are_missed() {
    let deployed = ["KEY=one".to_owned(), "URL=db://app:one@db".to_owned(), "LEVEL=info".to_owned(), "SHA=1".to_owned()];
    let refusal = |settings: &str, has_env: bool| {
        let compose = format!("services: {{web: {{image: 'web:${{TAG:-latest}}', {settings}}}}}");
        let files = [("compose.yaml", compose.as_str()), (".env", "")];
        let loaded = load(&request(&[]), &Files::new(&files[..=usize::from(has_env)])).unwrap();
        loaded.check_deployed(&[("project-web", &deployed[..])].into()).err().map(|problems| problems.to_string()).unwrap_or_default()
    };
    for settings in [
        "environment: {KEY: '${KEY}'}",
        "environment: [KEY]",
        "environment: ['URL=db://app:${KEY}@db']",
        "environment: {URL: 'db://app:${KEY:-example}@db'}",
        "env_file: [{path: .env, required: false}]",
    ] {
        let missing = refusal(settings, false);
        let lost = missing.lines().next().and_then(|line| line.split_once("would lose")).unwrap_or_default().1;
        assert!(lost.contains("KEY") && !lost.contains("TAG"), "{settings}: {missing}");
        assert_eq!(refusal(settings, true), "", "{settings}");
    }
    assert_eq!(refusal("environment: {LEVEL: '${LEVEL:-info}', SHA: '2'}", false), "");
}

#[test]
fn without_a_record_a_service_is_removed_only_if_the_files_are_named() {
    let files = [("compose.yaml", "services: {web: {image: web}, tool: {image: web, profiles: [tools]}}"), (".env", "KEY=1\n")];
    let check = |named: &[&str], deployed: &[&str]| {
        let loaded = load(&request(named), &Files::new(&files)).unwrap();
        loaded.check_deployed(&deployed.iter().map(|name| (*name, &[][..])).collect()).map_err(|problems| problems.to_string())
    };
    assert!(check(&[], &["project-web", "project-worker"]).unwrap_err().contains("project would lose project-worker,"));
    check(&["compose.yaml"], &["project-web", "project-worker"]).unwrap();
    check(&[], &["project-web", "project-tool"]).unwrap();
}
