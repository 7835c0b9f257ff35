//! Tests of the `x-` keys and `cluster.*` labels that hold the cluster's own settings.

use std::time::Duration;

use cluster_compose::Diagnostics;
use cluster_compose::stack::{LocalEntry, LocalFiles, LocalTree, Stack, stack};
use cluster_types::{
    DependencyCondition, HealthTest, NodeLossPolicy, OverlapPolicy, Ratio, RestartCondition, Schedule, ServiceMode, ServiceSpec,
};

use super::{layers, service};

pub(super) struct NoFiles;

impl LocalFiles for NoFiles {
    fn read_entry(&self, _: &str) -> Result<LocalEntry, String> {
        Ok(LocalEntry::Missing)
    }

    fn read_tree(&self, _: &str) -> Result<Option<LocalTree>, String> {
        Ok(None)
    }
}

pub(super) fn convert(files: &[&str]) -> Result<Stack, Diagnostics> {
    stack(&layers(files).unwrap_or_else(|problems| panic!("{files:?}:\n{problems}")), &NoFiles)
}

/// Returns the spec of the service `web`, which the managers must accept.
pub(super) fn web(file: &str) -> ServiceSpec {
    let stack = convert(&[file]).unwrap_or_else(|problems| panic!("{file}:\n{problems}"));
    let spec = stack.services.into_iter().find(|service| service.key == "web").unwrap().spec;
    let problems = cluster_decide::validate::service(&spec);
    assert!(problems.is_empty(), "{file}: {problems:?}");
    spec
}

/// Returns the notes that contain `words`, each with its line.
pub(super) fn notes(file: &str, words: &str) -> Vec<(u32, String)> {
    let stack = convert(&[file]).unwrap_or_else(|problems| panic!("{file}:\n{problems}"));
    let matching = stack.notes.into_iter().filter(|note| note.what.contains(words));
    matching.map(|note| (note.place.unwrap().line, note.what)).collect()
}

fn schedule(cron: &str, time_zone: &str, overlap: OverlapPolicy) -> Option<Schedule> {
    Some(Schedule { cron: cron.to_owned(), time_zone: time_zone.to_owned(), overlap })
}

#[test]
fn a_schedule_makes_the_service_a_job() {
    let spec = web(&service("x-schedule: '0 3 * * *'"));
    assert_eq!(spec.schedule, schedule("0 3 * * *", "UTC", OverlapPolicy::Forbid));
    assert_eq!(spec.mode, ServiceMode::ReplicatedJob { max_concurrent: 1, total: 1 });

    let keys = "x-schedule: {cron: '@daily', time_zone: Europe/Zurich, overlap: replace}\nx-max-concurrent: '2'\ndeploy: {replicas: 6}";
    let spec = web(&service(keys));
    assert_eq!(spec.schedule, schedule("@daily", "Europe/Zurich", OverlapPolicy::Replace));
    assert_eq!(spec.mode, ServiceMode::ReplicatedJob { max_concurrent: 2, total: 6 });
    assert_eq!(web(&service("x-schedule: '*/10 0-59/5 23 L JAN,12 *'\ndeploy: {mode: global}")).mode, ServiceMode::GlobalJob);
}

#[test]
fn a_scheduled_job_is_restarted_only_after_a_failure_and_not_forever() {
    for (keys, condition, attempts, note_count) in [
        ("", RestartCondition::OnFailure, 3, 0),
        ("restart: unless-stopped", RestartCondition::OnFailure, 3, 1),
        ("deploy: {restart_policy: {condition: any, max_attempts: 7}}", RestartCondition::OnFailure, 7, 1),
        ("restart: on-failure:5", RestartCondition::OnFailure, 5, 0),
        ("restart: 'no'", RestartCondition::None, 0, 0),
    ] {
        let file = service(&format!("x-schedule: '0 3 * * *'\n{keys}"));
        let restart = web(&file).task.restart;
        assert_eq!((restart.condition, restart.max_attempts), (condition, attempts), "{keys}");
        assert_eq!(notes(&file, "restarted only if it fails").len(), note_count, "{keys}");
    }
}

#[test]
fn waiting_for_a_scheduled_job_and_updating_a_job_are_reported() {
    let keys = "x-schedule: '0 3 * * *'\nx-update-progress-deadline: 1m\ndeploy: {update_config: {delay: 1s}}";
    let file = service(keys) + "  app: {image: x, depends_on: [web]}\n";
    assert_eq!(notes(&file, "jobs have no rolling updates").iter().map(|(line, _)| *line).collect::<Vec<_>>(), [5, 6]);
    assert_eq!(notes(&file, "app waits for web").len(), 1);
}

#[test]
fn a_readiness_check_has_the_syntax_of_a_health_check() {
    let readiness = |value: &str| web(&service(&format!("x-readiness: {value}"))).task.container.readiness.unwrap();
    assert_eq!(readiness("test -e /ready").test, HealthTest::CmdShell("test -e /ready".to_owned()));
    assert_eq!(readiness("[CMD, nc, -z, 80]").test, HealthTest::Cmd(["nc", "-z", "80"].map(str::to_owned).to_vec()));
    let check = readiness("{test: [CMD-SHELL, 'true'], interval: 1s, timeout: 2s, retries: 3, start_period: 4s, start_interval: 5s}");
    let seconds = [check.interval, check.timeout, check.start_period, check.start_interval].map(|time| time.unwrap().as_secs());
    assert_eq!((check.test, seconds, check.retries), (HealthTest::CmdShell("true".to_owned()), [1, 2, 4, 5], Some(3)));
}

#[test]
fn canaries_are_a_count_or_a_share_with_an_optional_analysis() {
    let route = "x-route: http://shop.example";
    let traefik = "labels: ['traefik.http.routers.web.rule=Host(`shop.example`)']";
    for (keys, expected) in [
        ("x-canary: 2".to_owned(), (2, None, None)),
        ("x-canary: 0".to_owned(), (0, None, None)),
        ("x-canary: 25%".to_owned(), (3, None, None)),
        (format!("x-canary: 99%\n{route}"), (9, Some(Ratio(990)), None)),
        (format!("x-canary: {{replicas: 1, analyze: true}}\n{route}"), (1, None, Some(120))),
        (format!("x-canary: {{replicas: 1, analyze: false}}\n{route}"), (1, None, None)),
        (format!("x-canary: {{replicas: 10%, analyze: 5m}}\n{traefik}"), (1, Some(Ratio(100)), Some(300))),
    ] {
        let update = convert(&[&service(&format!("scale: 10\n{keys}"))]).unwrap().services[0].spec.update;
        assert_eq!((update.canary, update.canary_share, update.judge.map(|time| time.as_secs())), expected, "{keys}");
    }
    assert_eq!(notes(&service("x-canary: 1"), "x-canary has no effect until").len(), 1);
}

#[test]
fn affinities_refer_to_services_by_their_keys_and_override_files_replace_their_weights() {
    let base = service("x-affinity: [service==db, 'service!=other-cache:10']") + "  db: {image: x}\n";
    let stack = convert(&[&base, "services: {web: {x-affinity: ['service==db:80']}}"]).unwrap();
    let affinities: Vec<String> = stack.services[1].spec.task.placement.affinities.iter().map(ToString::to_string).collect();
    assert_eq!(affinities, ["service != other-cache:10", "service == project-db:80"]);
    let notes = notes(&base, "not in the Compose files");
    assert!(notes.len() == 1 && notes[0].1.contains("other-cache"), "{notes:?}");
}

#[test]
fn a_wrong_value_is_an_error_with_its_line_and_a_fix() {
    for (keys, line, what, help) in [
        ("x-schedule: nightly", 4, "\"nightly\" is not a cron expression", "0 3 * * *"),
        ("x-schedule: '0 24 * * *'", 4, "\"24\" is not a valid hour", "up to 23"),
        ("x-schedule:", 4, "it is empty", "0 3 * * *"),
        ("x-schedule: ['0 3 * * *']", 4, "cannot be a list", "0 3 * * *"),
        ("x-schedule:\n  overlap: replace", 4, "\"cron\" is missing", "add"),
        ("x-schedule:\n  cron: '@daily'\n  timezone: UTC", 6, "unknown key \"timezone\"", "time_zone"),
        ("x-schedule:\n  cron: '@daily'\n  time_zone: '+02:00'", 6, "x-schedule.time_zone", "IANA"),
        ("x-schedule:\n  cron: '@daily'\n  overlap: allow", 6, "x-schedule.overlap: \"allow\"", "forbid or replace"),
        ("x-schedule: '@daily'\nscale: 0", 4, "0 replicas", "raise"),
        ("x-max-concurrent: 2", 4, "not a replicated job", "replicated-job"),
        ("x-readiness: [curl, localhost]", 4, "not a command", "CMD"),
        ("x-readiness:\n  test: a\n  interval: 5", 6, "x-readiness.interval: \"5\"", "30s"),
        ("x-restart-max-delay: 1s\ndeploy: {restart_policy: {delay: 9s}}", 4, "shorter than", "raise"),
        ("x-on-node-lost: move", 4, "\"move\"", "replace=5m"),
        ("x-update-progress-deadline: 0", 4, "no task can start", "1s"),
        ("x-canary: 100%", 4, "\"100%\"", "99%"),
        ("x-canary: {replicas: 1, analyze: true}\nscale: 3", 4, "no route", "x-route"),
        ("x-canary: {replicas: 1, analyze: true}\nx-route: http://a.example", 4, "all replicas", "deploy.replicas"),
        ("x-canary: 1\nx-schedule: '@daily'", 4, "is a job", "remove"),
        ("x-affinity:\n  - service==web\n  - near db", 6, "\"near db\"", "service==db"),
        ("x-placement-ranking: pack", 4, "\"pack\"", "spread or binpack"),
        ("x-auto-rebalance: 1", 4, "\"1\"", "true or false"),
        ("x-platform: arm64", 4, "\"arm64\"", "OS/ARCH"),
        ("x-platform: linux/arm64\nplatform: linux/amd64", 4, "also sets platform", "remove"),
        ("x-endpoint-affinity: {a: b}", 4, "cannot be a map", "client-ip"),
        ("x-docker-access: all", 4, "x-docker-access", "none, read or full"),
        ("labels:\n  cluster.overlap: replace", 5, "requires the label cluster.schedule", "x-schedule"),
        ("labels:\n  cluster.on-node-lost: move", 5, "invalid cluster.on-node-lost", "keep"),
        ("labels:\n  cluster.depends-on: 'web:up'", 5, "invalid cluster.depends-on", "SERVICE:healthy"),
        ("labels:\n  cluster.route: 'ftp://a.example'", 5, "invalid cluster.route", ""),
    ] {
        let Diagnostics(problems) = convert(&[&service(keys)]).unwrap_err();
        let [problem] = problems.as_slice() else { panic!("{keys}: {problems:?}") };
        assert!(problem.what.contains(what) && problem.help.as_deref().unwrap_or_default().contains(help), "{keys}: {problem}");
        assert_eq!(problem.place.as_ref().unwrap().line, line, "{keys}");
    }
    let long = convert(&[&service(&format!("x-on-node-lost: {}", "a".repeat(5_000)))]).unwrap_err();
    assert!(long.0[0].what.len() < 200);
}

#[test]
fn the_labels_of_the_docker_api_have_the_effect_of_the_keys() {
    let labels = "{cluster.schedule: '0 3 * * *', cluster.time-zone: Asia/Tokyo, cluster.overlap: replace, cluster.readiness-cmd: ok, \
                  cluster.readiness-interval: 2s, cluster.on-node-lost: keep, cluster.auto-rebalance: 'true', \
                  cluster.affinity: 'service==web; node.labels.disk==ssd:5', cluster.endpoint-affinity: client-ip}";
    let keys = "x-schedule: {cron: '0 3 * * *', time_zone: Asia/Tokyo, overlap: replace}\nx-readiness: {test: ok, interval: 2s}\n\
                x-on-node-lost: keep\nx-auto-rebalance: true\nx-affinity: [service==web, 'node.labels.disk==ssd:5']\n\
                x-endpoint-affinity: client-ip";
    let expected = web(&service(keys));
    for keys in [format!("labels: {labels}"), format!("deploy: {{labels: {labels}}}")] {
        let mut spec = web(&service(&keys));
        (spec.labels, spec.task.container.labels) = (expected.labels.clone(), expected.task.container.labels.clone());
        assert_eq!(spec, expected, "{keys}");
        assert_eq!(notes(&service(&keys), "label"), []);
    }
    let labels = "labels: {cluster.route: 'http://a.example; http://b.example', cluster.depends-on: 'db:healthy', \
                  cluster.update-progress-deadline: 1m, cluster.schedule: ''}";
    let spec = web(&(service(labels) + "  db: {image: x}\n"));
    assert_eq!((spec.routes.len(), spec.update.progress_deadline, spec.schedule), (2, Duration::from_secs(60), None));
    let dependencies: Vec<_> = spec.depends_on.iter().map(|dependency| (dependency.service.as_str(), dependency.condition)).collect();
    assert_eq!(dependencies, [("project-db", DependencyCondition::Healthy)]);
}

#[test]
fn a_label_without_effect_is_reported() {
    let file = service("x-on-node-lost: keep\nlabels: {cluster.on-node-lost: fresh}");
    assert_eq!(web(&file).task.on_node_lost, NodeLossPolicy::Keep);
    assert_eq!(notes(&file, "x-on-node-lost takes precedence").len(), 1);
    for (keys, advice) in [
        ("labels: {cluster.shedule: '@daily'}", "the key x-schedule"),
        ("labels: {cluster.readiness-timeout: 1s}", "the key x-readiness"),
        ("labels: {cluster.canary: '1'}", "the key x-canary"),
        ("deploy: {labels: {cluster.docker-access: full}}", "the key x-docker-access"),
        ("labels: {cluster.color: red}", "no such setting"),
        ("labels: {x-schedule: '@daily'}", "a key of the service"),
    ] {
        let notes = notes(&service(keys), "has no effect");
        assert!(notes.len() == 1 && notes[0].1.contains(advice), "{keys}: {notes:?}");
    }
    assert_eq!(notes(&service("labels: {cluster.docker-access: full, clustered: 'yes'}"), "has no effect"), []);
}

#[test]
fn a_near_miss_of_a_key_is_a_warning_with_the_right_key() {
    for (key, intended) in [
        ("x-shedule", "x-schedule"),
        ("x-Schedule", "x-schedule"),
        ("x-cron", "x-schedule"),
        ("x-time-zone", "x-schedule"),
        ("x-cluster-schedule", "x-schedule"),
        ("x-routes", "x-route"),
        ("x-ruote", "x-route"),
        ("x-docker_access", "x-docker-access"),
        ("x-onNodeLost", "x-on-node-lost"),
        ("x-readiness-cmd", "x-readiness"),
        ("x-progress_deadline", "x-update-progress-deadline"),
    ] {
        let expected = format!("{key} has no effect in services.web: did you mean {intended}?");
        assert_eq!(notes(&service(&format!("{key}: a")), "has no effect"), [(4, expected)]);
    }
}

#[test]
fn a_key_with_a_wrong_prefix_is_an_error_that_names_the_right_key() {
    let error = |line: &str| layers(&[&service(line)]).unwrap_err().to_string();
    for key in ["x_schedule", "X-Schedule", "xschedule", "x_shedule", "schedule"] {
        assert!(error(&format!("{key}: a")).contains("did you mean \"x-schedule\""), "{key}");
    }
    assert!(!error("deploy: {platform: a}").contains("x-platform"));
}

#[test]
fn a_resource_is_reported_if_no_service_of_any_profile_uses_it() {
    let tool = "  tool: {image: x, profiles: [tools], volumes: ['cache:/cache']}\n";
    let file = service("") + tool + "volumes: {cache: {}, spare: {}}\nnetworks: {back: {}}";
    let found: Vec<String> = notes(&file, "no service uses").into_iter().map(|(_, note)| note).collect();
    assert_eq!(found, ["the network back is ignored: no service uses it", "the volume spare is ignored: no service uses it"]);
}

#[test]
fn a_key_at_the_wrong_level_is_a_warning() {
    for (file, place) in [
        (service("deploy: {x-schedule: a}"), "in services.web.deploy:"),
        (service("deploy: {update_config: {x-canary: 1}}"), "in services.web.deploy.update_config:"),
        (service("ports: [{target: 80, x-route: a}]"), "in services.web.ports[0]:"),
        (service("healthcheck: {x-readyness: a}"), "did you mean x-readiness"),
        (service("") + "networks: {default: {x-route: a}}", "in networks.default:"),
        (format!("x-schedule: a && b\nx-other: &other c\n{}", service("")), "at the top level"),
    ] {
        let notes = notes(&file, "directly under a service");
        assert!(notes.len() == 1 && notes[0].1.contains(place), "{file}: {notes:?}");
    }
}

#[test]
fn holders_of_anchors_and_keys_of_other_tools_are_not_reported() {
    let top = "x-schedule: &nightly '@daily'\nx-platform:\n  &platform\n  platform: linux/amd64\nx-routes:\n  main: &main a\n\
               x-common: &common {x-on-node-lost: keep}\nx-casaos: {main: web}\n";
    let file = format!("{top}{}", service("<<: *common\nx-schedule: *nightly\nx-role: a\nx-bake: a\nx-logging: a\nx-podman: a"));
    assert_eq!(notes(&file, "x-"), []);
    assert_eq!(web(&file).task.on_node_lost, NodeLossPolicy::Keep);
}

/// Returns a file in which `web` and `cron` mount the volume `data`, which has these keys.
fn shared_volume(keys: &str) -> String {
    format!(
        "services:\n  web: {{image: x, volumes: ['data:/data']}}\n  cron: {{image: x, volumes: ['data:/data']}}\nvolumes:\n  data:\n    {keys}\n"
    )
}

#[test]
fn the_backup_settings_of_a_volume_become_settings_of_its_services() {
    let label = |keys: &str| serde_json::to_string(&web(&shared_volume(keys)).settings.backups).unwrap();
    assert_eq!(label("x-backup: no"), r#"{"project_data":{"enabled":false}}"#);
    let dump = "schedule: 15m, dump: {command: save, restore: [load, -]}";
    assert_eq!(label(&format!("x-backup: {{service: cron, {dump}}}")), r#"{"project_data":{"schedule":"15m"}}"#);
    assert!(
        label(&format!("x-backup: {{service: web, {dump}}}")).contains(r#"{"command":["/bin/sh","-ec","save"],"restore":["load","-"]}"#)
    );
    assert_eq!(notes(&shared_volume("x-backups: false"), "x-backups has no effect").len(), 1);
    assert_eq!(notes(&service("x-backup: false"), "x-backup has no effect").len(), 1);
}

#[test]
fn invalid_backup_settings_are_reported_once_with_their_line() {
    for (value, what) in [
        ("sometimes", "invalid x-backup"),
        ("{shedule: 1h}", "unknown key"),
        ("{retention: 7}", "it must be a map"),
        ("{retention: {daily: -1}}", "x-backup.retention.daily"),
        ("{max_pause: 1h}", "x-backup.max_pause"),
        ("{service: web, dump: {command: save}}", "\"restore\" is missing"),
        ("{verify_command: check}", "several services"),
        ("{service: db}", "x-backup.service"),
    ] {
        let Diagnostics(problems) = convert(&[&shared_volume(&format!("x-backup: {value}"))]).unwrap_err();
        let [problem] = problems.as_slice() else { panic!("{value}: {problems:?}") };
        assert!(problem.what.contains(what) && problem.place.as_ref().unwrap().line == 6, "{value}: {problem}");
    }
}

#[test]
fn alert_settings_are_checked_and_reach_the_managers() {
    let policy = |keys| web(&service(keys)).settings.alerts;
    assert!(policy("x-alerts: false").off);
    let full = policy("x-alerts: {cpu: 1.5, memory: 90%, for: 2m, log_patterns: [' 500 ', panic]}");
    assert_eq!((full.cpu.as_deref(), full.log_pattern().as_deref()), (Some("1.5"), Some("(?: 500 )|(?:panic)")));
    assert_eq!(full.thresholds().unwrap().delay, Duration::from_secs(120));
    for (value, words) in
        [("{memory: 90}", "512m"), ("{memroy: 1g}", "memory"), ("{log_patterns: '('}", "unclosed group"), ("[a]", "use false")]
    {
        let error = convert(&[&service(&format!("x-alerts: {value}"))]).unwrap_err().to_string();
        assert!(error.contains(words), "{value}: {error}");
    }
}

#[test]
fn scaling_settings_are_checked_and_reach_the_managers() {
    let policy =
        |value: &str| web(&service(&format!("x-autoscale: {value}"))).autoscale().map(|policy| policy.to_string()).unwrap_or_default();
    assert_eq!(["2..50", "{min: 2, max: '9', cpu: 80%}", "false"].map(policy), ["2..50", "2..9,cpu=80", ""]);
    assert_eq!(web(&service("x-sleep-after: 10m")).task.container.sleep_after(), Some(Duration::from_secs(600)));
    for (value, words) in [("{min: 2}", "no maximum"), ("9..2", "above"), ("{max: 3, cpus: 1}", "cpu"), ("[2, 5]", "2..50")] {
        let error = convert(&[&service(&format!("x-autoscale: {value}"))]).unwrap_err().to_string();
        assert!(error.contains(words), "{value}: {error}");
    }
}

#[test]
fn a_standby_is_a_setting_of_each_service_that_mounts_the_volume() {
    let limit = |keys: &str| web(&shared_volume(keys)).settings.standbys.get("project_data").map(Duration::as_secs);
    let keys = ["x-standby: true", "x-standby: no", "x-standby: {}", "x-standby: {max_loss: 2m}", "x-standby: {max-loss: 20s}"];
    assert_eq!(keys.map(limit), [Some(60), None, Some(60), Some(120), Some(20)]);
    for invalid in ["maybe", "{max_loss: 19s}", "{max_loss: 60}", "{node: a}", "{max_loss: 1m, max-loss: 2m}", "[true]"] {
        let error = convert(&[&shared_volume(&format!("x-standby: {invalid}"))]).err().unwrap_or_else(|| panic!("{invalid}")).to_string();
        assert!(error.contains("x-standby"), "{error}");
    }
    assert_eq!(notes(&shared_volume("x-stand-by: true"), "x-stand-by has no effect").len(), 1);
    assert_eq!(notes(&service("x-standby: true"), "x-standby has no effect").len(), 1);
}
