//! Plans for a small swarm and a Compose project, given as Docker's JSON.

use std::collections::BTreeSet;

use cluster_compose::stack::Stack;
use cluster_docker_api::translate;
use cluster_types::{NodeId, Protocol, Role};
use serde_json::{Value, json};

use super::{Draft, Plan, draft, stopped_spec};
use crate::json::text;
use crate::survey::{Host, Survey};
use crate::units;

const ANONYMOUS: &str = "0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef";

/// A swarm of the manager `a` and the worker `b`.
fn survey() -> Survey {
    let mut survey = Survey::default();
    for (number, name) in [(1, "a"), (2, "b")] {
        let mut host = Host::new(NodeId::from_bits(number), name);
        host.role = if number == 1 { Role::Manager } else { Role::Worker };
        host.info = json!({ "Name": name, "Swarm": { "NodeID": format!("id-{name}") } });
        host.bound_ports = [(8080, Protocol::Tcp)].into();
        let config = json!({ "Env": ["PATH=/bin"], "Cmd": ["serve"] });
        host.images.insert("sha256:abc".to_owned(), json!({ "Id": "sha256:abc", "RepoTags": ["site:latest"], "Config": config }));
        host.networks.push(json!({ "Id": "local", "Name": "blog_default", "Driver": "bridge", "Scope": "local", "Labels": { crate::names::PROJECT_LABEL: "blog" } }));
        survey.swarm.nodes.push(json!({ "ID": format!("id-{name}"), "Spec": { "Labels": { "zone": name } } }));
        survey.hosts.push(host);
    }
    survey.swarm.managers = vec![NodeId::from_bits(1)];
    survey
        .swarm
        .networks
        .push(json!({ "Id": "net", "Name": "shop_default", "Driver": "overlay", "Labels": { "com.docker.stack.namespace": "shop" } }));
    survey
}

fn add_container(host: &mut Host, mut container: Value, volumes: &[(&str, &str)]) {
    for (name, target) in volumes {
        host.volumes.push(json!({ "Name": name, "Driver": "local", "Mountpoint": format!("/docker/volumes/{name}/_data") }));
        crate::json::push(&mut container["Mounts"], json!({ "Type": "volume", "Name": name, "Destination": target, "RW": true }));
    }
    container["Id"] = format!("c{}{}", host.name, host.containers.len()).into();
    (container["Image"], container["State"]["Running"]) = (json!("sha256:abc"), json!(container["State"]["Running"] != false));
    host.containers.push(container);
}

/// Adds a service of the stack `shop`, with a container on each of some hosts.
fn add_service(survey: &mut Survey, mut spec: Value, hosts: &[usize], volumes: &[(&str, &str)]) {
    let name = text(&spec["Name"]).to_owned();
    spec["Labels"]["com.docker.stack.namespace"] = json!("shop");
    spec["Mode"]["Replicated"]["Replicas"] = json!(hosts.len());
    spec["TaskTemplate"]["ContainerSpec"]["Image"] = json!("site:latest");
    spec["TaskTemplate"]["Networks"] = json!([{ "Target": "net", "Aliases": ["old"] }]);
    for host in hosts {
        let container = json!({ "Name": format!("/{name}.1"), "Config": { "Labels": { units::SERVICE_LABEL: name } } });
        add_container(&mut survey.hosts[*host], container, volumes);
    }
    survey.swarm.services.push(json!({ "ID": name, "Endpoint": spec["EndpointSpec"], "Spec": spec }));
}

fn add_compose(survey: &mut Survey, key: &str, mut container: Value, volumes: &[(&str, &str)]) {
    for (label, value) in [("project", "blog"), ("oneoff", "False"), ("service", key)] {
        container["Config"]["Labels"][format!("com.docker.compose.{label}")] = json!(value);
    }
    (container["Name"], container["Config"]["Image"]) = (json!(format!("/blog-{key}-1")), json!("site"));
    container["Config"]["Cmd"] = json!(["serve"]);
    container["NetworkSettings"]["Networks"]["blog_default"] = json!({ "Aliases": [key, "blog-web-admin"] });
    add_container(&mut survey.hosts[0], container, volumes);
}

fn plan_all(survey: &Survey) -> Draft {
    let units = units::all(survey);
    draft(survey, &units, &BTreeSet::from_iter(0..units.len()), false)
}

fn load(draft: &Draft, stack: &str) -> Stack {
    assert_eq!(draft.refusals, [""; 0]);
    draft.plan.load(stack).unwrap()
}

/// A stack with a database and a site, and a project with a migration that has exited.
fn example() -> Survey {
    let mut survey = survey();
    let secret =
        json!({ "SecretID": "s1", "SecretName": "password", "File": { "Name": "password", "UID": "0", "GID": "0", "Mode": 0o400 } });
    let container = json!({ "Secrets": [secret], "Mounts": [{ "Type": "volume", "Source": "shop_data", "Target": "/data" }] });
    add_service(
        &mut survey,
        json!({ "Name": "shop_db", "TaskTemplate": { "ContainerSpec": container } }),
        &[1],
        &[("shop_data", "/data"), (ANONYMOUS, "/logs")],
    );
    let ports = json!({ "Ports": [{ "TargetPort": 80, "PublishedPort": 8080, "Protocol": "tcp", "PublishMode": "ingress" }] });
    add_service(&mut survey, json!({ "Name": "shop_web", "EndpointSpec": ports }), &[0, 0], &[]);
    survey.hosts[1].insides.insert(
        "cb0".to_owned(),
        (json!([{ "Path": "/etc" }, { "Path": "/etc/key", "Kind": 1 }, { "Path": "/tmp/x", "Kind": 1 }]), [].into()),
    );
    add_compose(&mut survey, "migrate", json!({ "State": { "Running": false } }), &[]);
    let labels = json!({ "com.docker.compose.depends_on": "migrate:service_completed_successfully:false" });
    let web = json!({
        "Config": { "Env": ["PATH=/bin", "PRICE=$5"], "Labels": labels }, "HostConfig": { "RestartPolicy": { "Name": "always" }, "Tmpfs": { "/run": "size=1m,exec" } },
        "Mounts": [{ "Type": "bind", "Source": "/srv/blog", "Destination": "/srv", "RW": false }],
    });
    add_compose(&mut survey, "web", web, &[("blog_files", "/files")]);
    survey
}

#[test]
fn the_file_of_a_service_has_all_settings_of_its_spec() {
    let second = 1_000_000_000_u64;
    let container = json!({
        "Command": ["sh"], "Args": ["-c", "echo $HOME"], "Env": ["A=${B}", "C=yes"], "Dir": "/w", "User": "1:2", "Groups": ["3"], "Hostname": "h", "Init": true,
        "Labels": { "a": "1.10" }, "Hosts": ["10.0.0.1 one"], "DNSConfig": { "Nameservers": ["10.0.0.2"], "Search": ["a.test"], "Options": ["ndots:2"] },
        "ReadOnly": true, "TTY": true, "OpenStdin": true, "CapabilityAdd": ["CAP_NET_ADMIN"], "CapabilityDrop": ["CAP_MKNOD"], "Sysctls": { "net.core.somaxconn": "9" },
        "Ulimits": [{ "Name": "nofile", "Soft": 1, "Hard": -1 }], "StopSignal": "SIGINT", "StopGracePeriod": 90 * second, "Privileges": { "NoNewPrivileges": true },
        "Healthcheck": { "Test": ["CMD-SHELL", "exit 0"], "Interval": second / 2, "Retries": 7 },
        "Mounts": [{ "Type": "bind", "Source": "/etc/localtime", "Target": "/t", "BindOptions": { "Propagation": "rslave" } }, { "Type": "tmpfs", "Target": "/m", "TmpfsOptions": { "SizeBytes": 4096, "Mode": 0o700 } }],
    });
    let template = json!({
        "ContainerSpec": container, "RestartPolicy": { "Condition": "on-failure", "Delay": second, "MaxAttempts": 3, "Window": 60 * second },
        "Resources": { "Limits": { "NanoCPUs": second / 4, "MemoryBytes": 100_000_000, "Pids": 50 }, "Reservations": { "NanoCPUs": second / 10, "MemoryBytes": 1 << 24 } },
        "Placement": { "Constraints": ["node.labels.zone==a"], "MaxReplicas": 2, "Preferences": [{ "Spread": { "SpreadDescriptor": "node.labels.zone" } }] },
        "LogDriver": { "Name": "json-file", "Options": { "max-size": "1m" } },
    });
    let update = json!({ "Parallelism": 0, "Order": "start-first", "FailureAction": "rollback", "MaxFailureRatio": 0.25 });
    let mut survey = survey();
    add_service(
        &mut survey,
        json!({ "Name": "shop_web", "TaskTemplate": template, "UpdateConfig": update, "EndpointSpec": { "Mode": "dnsrr" } }),
        &[0, 0],
        &[],
    );
    let mut given = survey.swarm.services[0]["Spec"].clone();
    crate::json::take(&mut given["TaskTemplate"], "Networks");
    let (mut expected, service) = (translate::service(&given).spec, load(&plan_all(&survey), "shop").services.remove(0));
    (expected.name, expected.labels) = ("shop-web".to_owned(), Default::default());
    expected.task.container.compose.clone_from(&service.spec.task.container.compose);
    expected.release_policy_mut();
    assert_eq!(service.spec, expected);
    assert_eq!(service.networks[0].aliases, ["old", "web"]);
}

#[test]
fn a_stack_keeps_its_data_and_finds_it_again_after_a_return() {
    let draft = plan_all(&example());
    let (plan, stack) = (&draft.plan, load(&draft, "shop"));
    let volumes = Vec::from_iter(stack.services[0].spec.task.container.volumes().map(|volume| (&*volume.name, volume.is_anonymous())));
    assert_eq!(volumes, [("shop_data", false), ("shop_db_logs-{{.Task.Slot}}", true)]);
    let moved = Vec::from_iter(plan.volumes.iter().map(|volume| (&*plan.hosts[&volume.node], &*volume.paths.name)));
    assert_eq!(moved, [("a", "blog_files"), ("b", "shop_data"), ("b", "shop_db_logs-1")]);
    let restored = &plan.services[0].restored["TaskTemplate"];
    assert_eq!(restored["Placement"]["Constraints"], json!(["node.id==id-b"]));
    assert_eq!(restored["ContainerSpec"]["Mounts"][1]["Source"], "shop_db_logs-{{.Task.Slot}}");
    assert_eq!(plan.ports.len(), 2, "an ingress port is held on all hosts");
    assert!(matches!(&draft.losses[..], [only] if only.contains("on b: /etc/key (")), "{:?}", draft.losses);
    let stopped = stopped_spec(&plan.services[1].spec, "shop");
    assert_eq!((&stopped["Mode"]["Replicated"]["Replicas"], stopped["EndpointSpec"].get("Ports")), (&json!(0), None));
    assert_eq!(stopped["Labels"], json!({ "cluster.adoption": "shop" }), "`docker stack deploy` must not find it");
}

#[test]
fn a_project_keeps_its_own_settings_and_does_not_repeat_its_migration() {
    let draft = plan_all(&example());
    let stack = load(&draft, "blog");
    let [web] = &stack.services[..] else { panic!("{:?}", stack.services) };
    let container = &web.spec.task.container;
    assert_eq!((&container.env[..], container.args.len(), &container.command), (&["PRICE=$5".to_owned()][..], 0, &None));
    assert_eq!(Vec::from_iter(web.spec.task.placement.constraints.iter().map(ToString::to_string)), ["node.hostname == a"]);
    assert_eq!(web.spec.compose().unwrap().mounts["/run"].tmpfs, ["exec"]);
    assert_eq!(
        (&stack.inactive_services[..], &web.networks[0].aliases[..]),
        (&["blog-migrate".to_owned()][..], &["blog-web-admin", "web"].map(String::from)[..])
    );
    assert_eq!(Vec::from_iter(draft.plan.containers.iter().map(|it| (it.wave, it.goal.running))), [(0, 0), (1, 1)]);
}

#[test]
fn all_refusals_are_reported_at_once() {
    let mut survey = example();
    let container = json!({ "Isolation": "hyperv", "Mounts": [{ "Type": "volume", "Source": "cache", "Target": "/c" }] });
    let template = json!({ "ContainerSpec": container, "Placement": { "Constraints": ["node.role==manager"] } });
    add_service(&mut survey, json!({ "Name": "shop_cache", "TaskTemplate": template }), &[0, 1], &[("cache", "/c")]);
    survey.swarm.nodes.push(json!({ "ID": "other", "Status": { "State": "ready" }, "Description": { "Hostname": "c" } }));
    survey.swarm.services[0]["UpdateStatus"]["State"] = json!("updating");
    survey.stacks.insert("blog".to_owned());
    survey.volumes.insert("shop_data".to_owned());
    let refusals = plan_all(&survey).refusals;
    let expected = [
        "has a stack blog",
        "Isolation",
        "different volumes cache on a and on b",
        "does not satisfy",
        "updating",
        "shop_data is taken",
        "node c serves",
    ];
    assert_eq!(refusals.len(), expected.len(), "{refusals:#?}");
    refusals.iter().zip(expected).for_each(|(refusal, part)| assert!(refusal.contains(part), "{part}: {refusals:#?}"));
}

/// An adoption can stay open across an upgrade.
#[test]
fn the_plans_of_earlier_versions_are_read_whole() {
    for path in cluster_golden::golden_paths("adoption-plan.json") {
        let stored: Value = serde_json::from_slice(&std::fs::read(path).unwrap()).unwrap();
        let plan: Plan = serde_json::from_value(stored.clone()).unwrap();
        assert_eq!(json!(plan), stored);
        assert_eq!(Vec::from_iter(plan.files.keys().map(|stack| plan.load(stack).unwrap().services.len())), [1, 2]);
    }
}

#[test]
fn a_volume_with_a_quota_moves_with_its_data() {
    let mut survey = survey();
    add_compose(&mut survey, "db", json!({ "HostConfig": { "Binds": ["blog_data:/data"] } }), &[("blog_data", "/data")]);
    survey.hosts[0].volumes[0]["Options"] = json!({ "size": "10G" });
    let draft = plan_all(&survey);
    assert_eq!((draft.refusals, draft.plan.volumes.len()), (Vec::new(), 1));
    assert!(!draft.plan.file("blog").contains("10G") && draft.notes.iter().any(|note| note.contains("does not limit the size")));
}

#[test]
fn a_container_that_runs_between_failures_is_not_awaited_in_a_swarm_and_is_refused_in_a_project() {
    for (started, states, awaited) in [("59", ["failed", "failed"], 0), ("40", ["failed", "failed"], 1), ("59", ["failed", "shutdown"], 1)]
    {
        let mut survey = survey();
        let ports = json!({ "Ports": [{ "TargetPort": 80, "PublishedPort": 8080 }] });
        add_service(&mut survey, json!({ "Name": "shop_web", "EndpointSpec": ports }), &[0], &[]);
        add_compose(&mut survey, "web", json!({ "RestartCount": states.iter().filter(|state| **state == "failed").count() }), &[]);
        survey.swarm.tasks.extend(states.map(|state| json!({ "ServiceID": "shop_web", "Status": { "State": state } })));
        survey.hosts[0].info["SystemTime"] = json!("2020-01-01T13:01:00+01:00");
        survey.hosts[0].containers.iter_mut().for_each(|it| it["State"]["StartedAt"] = json!(format!("2020-01-01T12:00:{started}.5Z")));
        let draft = plan_all(&survey);
        assert_eq!((draft.plan.goals["shop-web"].running, draft.plan.ports.len()), (awaited, awaited * 2));
        assert_eq!(draft.refusals.iter().filter(|it| it.starts_with("blog-web: it keeps failing")).count(), 1 - awaited);
    }
}

#[test]
fn a_service_that_does_not_run_returns_to_the_host_of_its_volume() {
    for has_container in [true, false] {
        let mut survey = survey();
        let template = json!({ "ContainerSpec": { "Mounts": [{ "Type": "volume", "Source": "shop_data", "Target": "/data" }] } });
        add_service(&mut survey, json!({ "Name": "shop_db", "TaskTemplate": template }), &[1], &[("shop_data", "/data")]);
        survey.hosts[1].containers[0]["State"]["Running"] = json!(false);
        survey.hosts[1].containers.retain(|_| has_container);
        let restored = &plan_all(&survey).plan.services[0].restored;
        assert_eq!(restored["TaskTemplate"]["Placement"]["Constraints"], json!(["node.id==id-b"]));
    }
}

#[test]
fn a_bind_mount_constrains_a_stopped_service_and_one_in_a_cluster_of_one_node() {
    for (is_running, hosts) in [(false, 2), (true, 1)] {
        let mut survey = survey();
        survey.hosts.truncate(hosts);
        let mounts = json!([{ "Type": "bind", "Source": "/srv/blog", "Destination": "/data", "RW": true }]);
        add_compose(&mut survey, "db", json!({ "State": { "Running": is_running }, "Mounts": mounts }), &[]);
        assert!(plan_all(&survey).plan.file("blog").contains("node.hostname == a"));
    }
}

#[test]
fn a_swarm_service_that_does_not_run_stays_with_its_last_task_or_with_its_directory() {
    for (missing, last, expected) in [(vec![0], "", Some("b")), (vec![], "id-a", Some("a")), (vec![], "", None), (vec![0, 1], "", None)] {
        let mut survey = survey();
        let template = json!({ "ContainerSpec": { "Mounts": [{ "Type": "bind", "Source": "/srv", "Target": "/data" }] } });
        add_service(&mut survey, json!({ "Name": "shop_job", "TaskTemplate": template }), &[], &[]);
        missing.into_iter().for_each(|host: usize| _ = survey.hosts[host].missing_paths.insert("/srv".to_owned()));
        let status = json!({ "State": "complete", "ContainerStatus": { "ContainerID": last } });
        survey.swarm.tasks.push(json!({ "ServiceID": "shop_job", "NodeID": last, "Status": status }));
        let draft = plan_all(&survey);
        assert_eq!(draft.homes.get("shop-job").map(|home| home.host.as_str()), expected);
        assert_eq!(draft.notes.iter().any(|note| note.contains("its host is unknown")), expected.is_none());
    }
}

#[test]
fn a_service_whose_removed_replicas_still_run_is_refused() {
    let mut survey = survey();
    add_service(&mut survey, json!({ "Name": "shop_web" }), &[0, 1], &[]);
    survey.swarm.services[0]["Spec"]["Mode"]["Replicated"]["Replicas"] = json!(1);
    assert_eq!(plan_all(&survey).refusals, ["shop_web: Swarm is still stopping some of its tasks; wait until they have ended"]);
}
