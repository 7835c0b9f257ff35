//! A checkout that lacks `.env` does not remove what the running release took from it.
#![expect(clippy::unwrap_used, reason = "a test should panic on any unexpected result")]

use cluster_lab::{Lab, Project};

fn deployed(lab: &Lab, files: &[(&str, &str)]) -> Project {
    let project = Project::new(lab, "shop");
    files.iter().for_each(|(name, text)| project.write(name, text));
    project.run_ok(lab, "m1", "deploy --yes");
    project
}

fn remove_env(project: &Project) {
    std::fs::remove_file(project.path().join(".env")).unwrap();
}

fn assert_refused(lab: &Lab, project: &Project, command: &str, reason: &str) {
    let refused = project.try_run(lab, "m1", command);
    assert!(refused.code == 2 && refused.err.contains(reason), "{command}: {refused:?}");
}

#[test]
fn one_stored_variable_does_not_stand_in_for_a_whole_env_file() {
    let lab = Lab::cluster(&["m1"], &[]);
    let env = "DATABASE_URL=postgres://db/shop\n";
    let project = deployed(&lab, &[("compose.yaml", "services: {web: {image: web, env_file: .env}}"), (".env", env)]);
    project.run_ok(&lab, "m1", "env set PAYMENT_KEY=one");
    project.run_ok(&lab, "m1", "deploy --yes");
    remove_env(&project);
    for command in ["deploy --yes", "up", "run web true"] {
        assert_refused(&lab, &project, command, "would lose the variables DATABASE_URL");
    }
    project.write("saved.env", env);
    project.run_ok(&lab, "m1", "env import saved.env");
    project.run_ok(&lab, "m1", "deploy --yes");
    assert_eq!(project.run_ok(&lab, "m1", "exec web sh -c 'echo $DATABASE_URL'").out, "postgres://db/shop\n");
}

#[test]
fn a_lost_compose_file_setting_removes_no_service() {
    let lab = Lab::cluster(&["m1"], &[]);
    let files = [
        ("compose.yaml", "services: {web: {image: web}}"),
        ("db.yaml", "services: {db: {image: web}}"),
        (".env", "COMPOSE_FILE=compose.yaml:db.yaml\nKEY=one\n"),
    ];
    let project = deployed(&lab, &files);
    project.run_ok(&lab, "m1", "env import .env");
    remove_env(&project);
    assert_refused(&lab, &project, "deploy --yes", "would lose the services and settings of db.yaml");
    project.write("db.yaml", "services: {db: {image: web, environment: [A=1]}}");
    project.run_ok(&lab, "m1", "deploy --yes -f compose.yaml -f db.yaml");
    assert_refused(&lab, &project, "deploy --yes", "would lose the services and settings of db.yaml");
    assert_eq!(lab.running("m1", "shop-db").len(), 1);
    project.run_ok(&lab, "m1", "deploy --yes -f compose.yaml");
    project.run_ok(&lab, "m1", "deploy --yes");
    assert_eq!(lab.list("m1", &["service", "ls"]).len(), 1);
}

#[test]
fn a_default_does_not_replace_the_value_of_a_missing_file() {
    let lab = Lab::cluster(&["m1"], &[]);
    let compose = "services: {web: {image: web, environment: ['URL=${URL:-sqlite}']}}";
    let project = deployed(&lab, &[("compose.yaml", compose), (".env", "URL=postgres\nUNUSED=1\n")]);
    remove_env(&project);
    assert_refused(&lab, &project, "deploy --yes", "would lose the values of URL\n");
    project.write(".env", "");
    project.run_ok(&lab, "m1", "deploy --yes");
    assert_eq!(project.run_ok(&lab, "m1", "exec web sh -c 'echo $URL'").out, "sqlite\n");
}

#[test]
fn settings_that_move_into_a_file_without_changing_a_service_are_protected() {
    let lab = Lab::cluster(&["m1"], &[]);
    let project = deployed(&lab, &[("compose.yaml", "services: {web: {image: web, environment: [KEY=one]}, db: {image: web}}")]);
    project.write("compose.yaml", "services: {web: {image: web, environment: ['KEY=${KEY}']}}");
    project.write("db.yaml", "services: {db: {image: web}}");
    project.write(".env", "COMPOSE_FILE=compose.yaml:db.yaml\nKEY=one\n");
    assert!(project.run_ok(&lab, "m1", "deploy --yes").err.contains("no changes"));
    assert_eq!(lab.list("m1", &["history", "-p", "shop"]).len(), 1);
    remove_env(&project);
    assert_refused(&lab, &project, "deploy --yes", "would lose the values of KEY");
    assert_refused(&lab, &project, "deploy --yes", "would lose the services and settings of db.yaml");
}
