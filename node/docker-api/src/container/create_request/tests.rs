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
    parse(&body, "/web", &Image { id, names: Vec::new(), digest, index: None, created: None, size: 0, config, layers: Vec::new() })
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
        with(json!({ "BlkioWeight": 300, "MemorySwappiness": -1 })).unwrap().warnings,
        ["HostConfig.BlkioWeight is not supported and was ignored."]
    );
    for host in [
        json!({ "Runtime": "runsc" }),
        json!({ "PidMode": "container:a" }),
        json!({ "SecurityOpt": ["seccomp={}"] }),
        json!({ "Binds": ["/a:/b:rshared"] }),
        json!({ "Binds": ["/a:/b", "/c:/b/"] }),
        json!({ "Binds": ["/a:/"] }),
        json!({ "AutoRemove": true, "RestartPolicy": { "Name": "always" } }),
        json!({ "Memory": "much" }),
        json!({ "MaskedPaths": ["/proc/kcore", "/etc/shadow"] }),
    ] {
        assert!(with(host.clone()).is_err(), "{host}");
    }
}
