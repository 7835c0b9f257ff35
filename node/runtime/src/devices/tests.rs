//! Tests the resolution of generic resources, host devices and CDI specs.

use std::collections::BTreeMap;

use cluster_types::{DeviceMount, Isolation};
use serde_json::json;

use super::*;

fn grant(kind: &str, names: &[&str]) -> GenericGrant {
    BTreeMap::from([(kind.to_owned(), names.iter().map(|name| (*name).to_owned()).collect())])
}

#[test]
fn named_and_numbered_resources_only_set_environment_variables() {
    let edits = edits(&grant("fpga.x", &["0", "a"]), &[]).unwrap();
    assert_eq!(edits.env, ["CLUSTER_RESOURCE_FPGA_X=0,a", "DOCKER_RESOURCE_FPGA_X=0,a"]);
    assert!(edits.devices.is_empty() && edits.mounts.is_empty());
}

#[test]
fn a_resource_path_must_be_an_existing_device() {
    let found = edits(&grant("null", &["/dev/null"]), &[]).unwrap();
    let device = &found.devices[0];
    assert_eq!((device.path.as_str(), device.block, device.major, device.minor, device.access.as_str()), ("/dev/null", false, 1, 3, "rwm"));
    for missing in ["/dev/nothing-here", "/dev/../etc/passwd", "/dev/shm"] {
        let error = edits(&grant("gpu", &[missing]), &[]).unwrap_err();
        assert!(error.starts_with("generic resource gpu: ") && error.contains(missing), "{error}");
    }
}

#[test]
fn a_cdi_device_applies_the_edits_in_its_spec() {
    let dir = tempfile::tempdir().unwrap();
    let spec = json!({
        "cdiVersion": "0.6.0", "kind": "vendor.com/gpu",
        "containerEdits": { "env": ["ALL=1"], "mounts": [{ "hostPath": "/lib", "containerPath": "/vendor", "options": ["ro", "nosuid"] }] },
        "devices": [
            { "name": "0", "containerEdits": { "deviceNodes": [{ "path": "/dev/gpu0", "hostPath": "/dev/zero", "permissions": "rw", "fileMode": 432 }] } },
            { "name": "1", "containerEdits": { "env": ["ONE=1"], "hooks": [] } }
        ]
    });
    std::fs::write(dir.path().join("vendor.json"), spec.to_string()).unwrap();
    std::fs::write(dir.path().join("broken.json"), "{").unwrap();
    let found = edits(&grant("gpu", &["vendor.com/gpu=0", "vendor.com/gpu=1"]), &[dir.path()]).unwrap();
    assert_eq!(found.env[..2], ["ALL=1", "ONE=1"]);
    let device = &found.devices[0];
    assert_eq!((device.path.as_str(), device.minor, device.access.as_str(), device.mode), ("/dev/gpu0", 5, "rw", 0o660));
    assert_eq!(found.mounts.len(), 1, "a mount that both devices share must appear once");
    assert_eq!(found.mounts[0].options, ["rbind", "ro", "nosuid"]);
    let error = edits(&grant("gpu", &["vendor.com/gpu=2"]), &[dir.path()]).unwrap_err();
    assert!(error.contains("no CDI device vendor.com/gpu=2") && error.contains(dir.path().to_str().unwrap()), "{error}");
}

#[test]
fn a_spec_grants_devices_by_path_by_directory_and_by_cdi_name() {
    let given = |isolation: &Isolation| {
        let mut edits = DeviceEdits::default();
        host::add(isolation, &[], &mut edits).map(|()| edits.devices)
    };
    let device = |source: &str, target: &str| DeviceMount { source: source.into(), target: target.into(), access: "rw".into() };
    let of = |devices: &[DeviceMount]| given(&Isolation { devices: devices.to_vec(), ..Isolation::default() });
    let found = of(&[device("/dev/full", "/dev/disk"), device("/dev/zero", "/dev/disk")]).unwrap();
    assert_eq!((found.len(), found[0].path.as_str(), found[0].minor, found[0].access.as_str()), (1, "/dev/disk", 7, "rw"));
    for (source, why) in
        [("/dev/none", "cannot use the device"), ("/dev/shm", "no device in"), ("/etc/passwd", "is not a device"), ("a/b=c", "no CDI")]
    {
        let error = of(&[device(source, "/dev/x")]).unwrap_err();
        assert!(error.contains(why), "{error}");
    }
    let all = given(&Isolation { privileged: true, ..Isolation::default() }).unwrap();
    assert!(all.iter().all(|device| device.path.starts_with("/dev/") && !["/dev/null", "/dev/ptmx"].contains(&device.path.as_str())));
}
