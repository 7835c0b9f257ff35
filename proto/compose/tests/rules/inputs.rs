//! What a release takes from environment files, and what a checkout without them would lose.

use cluster_compose::stack::stack_beside;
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

/// Returns the refusal of `now` for a stack that was deployed from the services `before`, without a record.
fn unrecorded(before: &str, now: &str, named: &[&str], has_env: bool) -> String {
    let convert = |services: &str, named: &[&str], has_env: bool| {
        let compose = format!("services: {{{services}}}\nvolumes: {{data: }}");
        let files = [("compose.yaml", compose.as_str()), (".env", "")];
        let files = Files::new(&files[..=usize::from(has_env)]);
        let loaded = load(&request(named), &files).unwrap();
        let stack = stack_beside(&loaded, &super::extensions::NoFiles, &[]).unwrap();
        (loaded, stack)
    };
    let ((_, deployed), (loaded, stack)) = (convert(before, &[], true), convert(now, named, has_env));
    let problems = loaded.check_deployed(&stack, &Vec::from_iter(deployed.services.iter().map(|service| &service.spec))).err();
    problems.map(|problems| problems.to_string().lines().next().unwrap().to_owned()).unwrap_or_default()
}

#[test]
fn without_a_record_only_the_deployed_values_that_would_be_lost_are_missed() {
    let before = "web: {image: web, environment: {KEY: one, URL: 'db://app:one@db', LEVEL: info, SHA: '1'}}";
    let web = |settings: &str| format!("web: {{image: 'web:${{TAG:-latest}}', {settings}}}");
    for settings in [
        "environment: {KEY: '${KEY}'}",
        "environment: [KEY]",
        "environment: ['URL=db://app:${KEY}@db']",
        "environment: {URL: 'db://app:${KEY:-example}@db'}",
        "env_file: [{path: .env, required: false}]",
    ] {
        let missing = unrecorded(before, &web(settings), &["compose.yaml"], false);
        assert!(missing.contains("would lose") && missing.contains("KEY") && !missing.contains("TAG"), "{settings}: {missing}");
        assert_eq!(unrecorded(before, &web(settings), &[], true), "", "{settings}");
    }
    let changed = web("environment: {KEY: one, URL: other, LEVEL: '${LEVEL:-info}', SHA: '2', NEW: '1'}");
    assert_eq!(unrecorded(before, &changed, &[], false), "");
}

#[test]
fn without_a_record_something_is_taken_away_only_if_the_files_are_named() {
    for (before, lost) in [
        ("web: {image: web}, worker: {image: web}", "project-worker"),
        ("web: {image: web, environment: [MODE=prod]}", "the variable MODE of project-web"),
        ("web: {image: web, ports: ['8080:80']}", "the port 80 of project-web"),
        ("web: {image: web, volumes: ['data:/data']}", "the mount /data of project-web"),
        ("web: {image: web, volumes: ['/srv/db:/data']}", "the mount /data of project-web"),
    ] {
        let refusal = unrecorded(before, "web: {image: web}", &[], false);
        assert!(refusal.ends_with(&format!("would lose {lost}")), "{refusal}");
        assert_eq!(unrecorded(before, "web: {image: web}", &["compose.yaml"], false), "");
        assert_eq!(unrecorded(before, before, &[], false), "");
    }
    assert_eq!(unrecorded("web: {image: web}, tool: {image: web}", "web: {image: web}, tool: {image: web, profiles: [a]}", &[], false), "");
}
