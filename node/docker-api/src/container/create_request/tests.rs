//! Tests for parsing container create requests.

use cluster_standalone::{ImageConfig, RestartPolicy};
use cluster_types::MountKind;

use super::*;

fn parse_request(body: Value) -> Result<CreateRequest, ApiError> {
    let words = |text: &str| text.split(' ').map(str::to_owned).collect();
    let config = ImageConfig {
        entrypoint: words("init"),
        cmd: words("serve 80"),
        env: words("A=1 B=2"),
        exposed_ports: words("80/tcp"),
        ..Default::default()
    };
    let (id, digest) = ("sha256:1".to_owned(), "sha256:2".to_owned());
    parse(&body, "/web", (&config, &id, &digest))
}

#[test]
fn a_custom_entrypoint_drops_the_images_arguments() {
    for (body, line) in [
        (json!({ "Cmd": null, "Entrypoint": null }), "init serve 80"),
        (json!({ "Cmd": "x" }), "init x"),
        (json!({ "Entrypoint": ["sh"] }), "sh"),
        (json!({ "Entrypoint": [""], "Cmd": ["ls", "-l"] }), "ls -l"),
    ] {
        let spec = parse_request(body).unwrap().desired.spec.container;
        assert_eq!([spec.command.unwrap(), spec.args].concat().join(" "), line);
    }
    assert_eq!(parse_request(json!({ "Entrypoint": [""] })).err().unwrap().message, "no command specified");
}

#[test]
fn the_stored_request_round_trips() {
    let host = json!({
        "Binds": ["data:/data:ro", "/etc:/host/"], "Tmpfs": { "/run": "exec,size=1m" }, "Memory": 8 << 20, "PublishAllPorts": true,
        "PortBindings": { "53/udp": [{ "HostIp": "127.0.0.1", "HostPort": "5353" }] }, "RestartPolicy": { "Name": "on-failure", "MaximumRetryCount": 3 },
    });
    let desired = parse_request(json!({ "Env": ["B=3"], "Healthcheck": { "Test": ["CMD", "x"], "Retries": 0 }, "HostConfig": host }))
        .unwrap()
        .desired;
    assert_eq!(
        (desired.spec.container.env.join(" ").as_str(), desired.restart, desired.standalone.memory_and_swap),
        ("B=3 A=1", RestartPolicy::OnFailure(3), 16 << 20)
    );
    assert_eq!(desired.ports.iter().map(|port| (port.target, port.published)).collect::<Vec<_>>(), [(53, 5353), (80, 0)]);
    assert_eq!(
        (&desired.spec.container.mounts[2].kind, &desired.standalone.executable[0][..]),
        (&MountKind::Tmpfs { size: Some(1 << 20), mode: None }, "/run")
    );
    let again = go::overlaid(desired.given["Config"].clone(), &json!({ "HostConfig": desired.given["HostConfig"] }));
    assert_eq!(parse_request(again).unwrap().desired, desired);
}

#[test]
fn cgroup_settings_and_tmpfs_options_reach_the_runtime() {
    let rate = |rate: u64| json!([{ "Path": "/dev/sda", "Rate": rate }]);
    let config = json!({
        "CgroupParent": "/batch", "CpuPeriod": 50_000, "CpuQuota": 40_000, "MemorySwappiness": 0, "OomKillDisable": true, "BlkioWeight": 300,
        "BlkioWeightDevice": [{ "Path": "/dev/sda", "Weight": 400 }], "BlkioDeviceReadBps": rate(1), "BlkioDeviceWriteBps": rate(2),
        "BlkioDeviceReadIOps": rate(3), "BlkioDeviceWriteIOps": rate(4), "Tmpfs": { "/run/": "ro,exec,noatime,uid=7,noexec,rw" },
    });
    let mut desired = parse_request(json!({ "HostConfig": config })).unwrap().desired;
    let device = cluster_types::DeviceIo { weight: 400, read_bps: 1, write_bps: 2, read_iops: 3, write_iops: 4 };
    let (parent, devices) = ("/batch".to_owned(), [("/dev/sda".to_owned(), device)].into());
    let cgroup =
        cluster_types::CgroupOptions { parent, cpu_period: 50_000, swappiness: Some(0), disables_oom_kill: true, io_weight: 300, devices };
    assert_eq!((&desired.standalone.cgroup, desired.spec.limits.nano_cpus), (&cgroup, 800_000_000));
    assert_eq!(desired.standalone.tmpfs["/run"], ["noatime", "uid=7"]);
    assert!(desired.standalone.executable.is_empty() && !desired.spec.container.mounts[0].read_only);
    assert_eq!([false, true].map(|has_cgroup_v2| host::check_options(&config, has_cgroup_v2).unwrap().len()), [0, 2]);
    for (update, nano_cpus) in [(json!({ "CpuPeriod": 80_000 }), 500_000_000), (json!({ "CpuQuota": 20_000 }), 250_000_000)] {
        go::read::<Resources>(&update).unwrap().apply(&mut desired).unwrap();
        assert_eq!(desired.spec.limits.nano_cpus, nano_cpus, "{update}");
    }
}

#[test]
fn field_names_are_case_insensitive_but_labels_are_not() {
    let host = json!({ "portBindings": { "80/tcp": [{ "HostIP": "127.0.0.1" }] } });
    let desired = parse_request(json!({ "labels": { "image": "A" }, "hostConfig": host })).unwrap().desired;
    assert_eq!((desired.ports[0].address, desired.spec.container.labels["image"].as_str()), (Some([127, 0, 0, 1].into()), "A"));
    assert!(parse_request(json!({ "hostconfig": { "runtime": "runsc" } })).is_err());
}

#[test]
fn unsupported_options_cause_a_warning_or_an_error() {
    let with = |host: Value| parse_request(json!({ "HostConfig": host }));
    assert_eq!(
        with(json!({ "CpusetMems": "0", "MemorySwappiness": -1 })).unwrap().warnings,
        ["HostConfig.CpusetMems is not supported and was ignored."]
    );
    for host in [
        json!({ "Runtime": "runsc" }),
        json!({ "PidMode": "private" }),
        json!({ "SecurityOpt": ["seccomp={}"] }),
        json!({ "Binds": ["/a:/b:everywhere"] }),
        json!({ "Binds": ["/a:/b", "/c:/b/"] }),
        json!({ "Binds": ["/a:/"] }),
        json!({ "AutoRemove": true, "RestartPolicy": { "Name": "always" } }),
        json!({ "Memory": "much" }),
        json!({ "BlkioWeight": 5 }),
        json!({ "MemorySwappiness": 101 }),
        json!({ "CgroupParent": "../x" }),
        json!({ "Tmpfs": { "/run": "bind" } }),
        json!({ "MaskedPaths": ["/proc/kcore", "/etc/shadow"] }),
    ] {
        assert!(with(host.clone()).is_err(), "{host}");
    }
}
