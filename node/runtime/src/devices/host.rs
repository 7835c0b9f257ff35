//! Resolves the host devices in a container spec: single devices, directories of devices, CDI
//! names, or all devices with `--privileged`.

use std::fs;
use std::path::Path;

use cluster_types::{DeviceMount, Isolation};

use super::{Device, DeviceEdits, cdi};

/// The host's device directory.
const DEV_DIR: &str = "/dev";
/// The entries of `/dev` that the runtime creates for every container, so they are not copied from
/// the host.
const PER_CONTAINER_DEVICES: [&str; 12] =
    ["console", "fd", "full", "mqueue", "null", "ptmx", "pts", "random", "shm", "tty", "urandom", "zero"];
/// The maximum directory depth that is searched for devices.
const MAX_DEPTH: usize = 8;

/// Adds the spec's devices to `edits`. The error names the device that is missing on this host.
pub(crate) fn add(isolation: &Isolation, cdi_dirs: &[&Path], edits: &mut DeviceEdits) -> Result<(), String> {
    for device in &isolation.devices {
        match cdi::Name::parse(&device.source).filter(|_| !device.source.starts_with('/')) {
            Some(name) => cdi::apply(name, cdi_dirs, edits)?,
            None => resolve_devices(device)?.into_iter().for_each(|found| add_if_new(edits, found)),
        }
    }
    if isolation.privileged {
        find_devices(DEV_DIR, DEV_DIR, "rwm", MAX_DEPTH).into_iter().for_each(|found| add_if_new(edits, found));
    }
    Ok(())
}

/// Adds a device unless an earlier one has the same path.
fn add_if_new(edits: &mut DeviceEdits, device: Device) {
    if edits.devices.iter().all(|other| other.path != device.path) {
        edits.devices.push(device);
    }
}

fn resolve_devices(device: &DeviceMount) -> Result<Vec<Device>, String> {
    let DeviceMount { source, target, access } = device;
    if !fs::metadata(source).is_ok_and(|found| found.is_dir()) {
        return Device::on_host(source, target).map(|found| vec![Device { access: access.clone(), ..found }]);
    }
    let found = find_devices(source, target, access, MAX_DEPTH);
    if found.is_empty() { Err(format!("there is no device in {source}")) } else { Ok(found) }
}

/// Recursively finds the devices in the host directory `source` and maps them to `target`. Symlinks
/// are skipped, because they only alias other devices.
fn find_devices(source: &str, target: &str, access: &str, depth: usize) -> Vec<Device> {
    let mut found = Vec::new();
    for entry in fs::read_dir(source).into_iter().flatten().flatten() {
        let (Ok(kind), Ok(name)) = (entry.file_type(), entry.file_name().into_string()) else { continue };
        let (from, to) = (format!("{source}/{name}"), format!("{target}/{name}"));
        if source == DEV_DIR && PER_CONTAINER_DEVICES.contains(&name.as_str()) || kind.is_symlink() {
            continue;
        }
        if kind.is_dir() && depth > 0 {
            found.extend(find_devices(&from, &to, access, depth - 1));
        } else if let Ok(device) = Device::on_host(&from, &to) {
            found.push(Device { access: access.to_owned(), ..device });
        }
    }
    found
}
