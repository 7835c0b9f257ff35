//! Parses a container's mounts, which Docker accepts in four forms: `Binds`, `Mounts`, `Tmpfs` and
//! `Volumes`. Anonymous volumes get their names when they are created.

use std::collections::BTreeMap;
use std::path::Path;

use cluster_standalone::StandaloneSpec;
use cluster_types::bytes::parse_bytes;
use cluster_types::compose::is_tmpfs_option;
use cluster_types::linux::effective_tmpfs_options;
use cluster_types::{Mount, MountKind, MountSharing, VolumeMount};
use serde::Deserialize;

use super::HostConfig;
use crate::wire::ApiError;

/// The modes that are not about sharing. The last three have an effect only on macOS.
const OTHER_MODES: [&str; 7] = ["", "ro", "rw", "nocopy", "consistent", "cached", "delegated"];

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(super) struct MountConfig {
    r#type: String,
    source: String,
    target: String,
    read_only: bool,
    bind_options: Options,
    volume_options: Options,
    tmpfs_options: Options,
}

/// The union of the bind, volume and tmpfs options.
#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct Options {
    propagation: String,
    no_copy: bool,
    labels: BTreeMap<String, String>,
    subpath: String,
    driver_config: Driver,
    size_bytes: u64,
    mode: u32,
    options: Vec<Vec<String>>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct Driver {
    name: String,
    options: BTreeMap<String, String>,
}

/// Adds the mounts from `Binds`, `Mounts` and `Tmpfs`.
pub(super) fn add(host: &HostConfig, desired: &mut StandaloneSpec) -> Result<(), ApiError> {
    for text in &host.binds {
        add_mount(desired, bind(text)?, false)?;
    }
    for given in &host.mounts {
        add_mount(desired, given.mount()?, given.tmpfs_options.options.iter().any(|option| option == &["exec"]))?;
    }
    for (target, options) in &host.tmpfs {
        let (further, basic): (Vec<&str>, Vec<&str>) =
            effective_tmpfs_options(options).into_iter().partition(|option| is_tmpfs_option(option));
        add_mount(desired, tmpfs(target, &basic)?, further.contains(&"exec"))?;
        if !further.is_empty() {
            desired.standalone.tmpfs.insert(target.trim_end_matches('/').to_owned(), further.into_iter().map(str::to_owned).collect());
        }
    }
    Ok(())
}

/// Adds anonymous volumes for the paths in the request's or image's `Volumes` that have no other
/// mount.
pub(in crate::container) fn add_anonymous(desired: &mut StandaloneSpec) -> Result<(), ApiError> {
    let targets: Vec<String> =
        desired.given["Config"]["Volumes"].as_object().into_iter().flatten().map(|(target, _)| target.clone()).collect();
    for target in targets {
        if !has_mount_at(desired, &target) {
            add_mount(
                desired,
                Mount { kind: MountKind::Volume(VolumeMount::default()), target, read_only: false, sharing: Default::default() },
                false,
            )?;
        }
    }
    Ok(())
}

fn has_mount_at(desired: &StandaloneSpec, target: &str) -> bool {
    desired.spec.container.mounts.iter().any(|mount| Path::new(&mount.target) == Path::new(target))
}

fn add_mount(desired: &mut StandaloneSpec, mount: Mount, is_executable: bool) -> Result<(), ApiError> {
    let target = mount.target.trim_end_matches('/').to_owned();
    if !target.starts_with('/') || target.split('/').any(|part| part == "..") {
        return Err(ApiError::bad_request(format!(
            "invalid mount path: '{}' mount path must be absolute, and cannot be '/'",
            mount.target
        )));
    }
    if has_mount_at(desired, &target) {
        return Err(ApiError::bad_request(format!("Duplicate mount point: {target}")));
    }
    desired.standalone.executable.extend(is_executable.then(|| target.clone()));
    desired.spec.container.mounts.push(Mount { target, ..mount });
    Ok(())
}

/// Parses `[SOURCE:]TARGET[:MODES]`.
fn bind(text: &str) -> Result<Mount, ApiError> {
    let (source, target, modes) = match *text.split(':').collect::<Vec<_>>() {
        [target] => ("", target, ""),
        [source, target] => (source, target, ""),
        [source, target, modes] => (source, target, modes),
        _ => return Err(ApiError::bad_request(format!("invalid volume specification: '{text}'"))),
    };
    let modes: Vec<&str> = modes.split(',').collect();
    let kind = match source.starts_with('/') {
        true => MountKind::Bind { source: source.to_owned() },
        false => MountKind::Volume(VolumeMount { name: source.to_owned(), no_copy: modes.contains(&"nocopy"), ..VolumeMount::default() }),
    };
    Ok(Mount { kind, target: target.to_owned(), read_only: modes.contains(&"ro"), sharing: sharing(&modes)? })
}

fn sharing(modes: &[&str]) -> Result<MountSharing, ApiError> {
    let mut sharing = MountSharing::default();
    match modes.iter().find(|mode| !sharing.set(mode) && !OTHER_MODES.contains(mode)) {
        Some(mode) => Err(ApiError::bad_request(format!("invalid mode: {mode}"))),
        None => Ok(sharing),
    }
}

/// Parses the options of a tmpfs that a [`Mount`] holds.
fn tmpfs(target: &str, options: &[&str]) -> Result<Mount, ApiError> {
    let (mut size, mut mode) = (None, None);
    for &option in options {
        let wrong =
            || ApiError::bad_request(format!("Invalid tmpfs option {option:?}: use size, mode, uid, gid or a mount flag such as exec"));
        match option.split_once('=').unwrap_or((option, "")) {
            ("size", value) => size = Some(parse_bytes(value).ok().ok_or_else(wrong)?),
            ("mode", value) => mode = Some(u32::from_str_radix(value, 8).map_err(|_| wrong())?),
            ("ro", "") => {}
            _ => return Err(wrong()),
        }
    }
    Ok(Mount {
        kind: MountKind::Tmpfs { size, mode },
        target: target.to_owned(),
        read_only: options.contains(&"ro"),
        sharing: Default::default(),
    })
}

impl MountConfig {
    fn mount(&self) -> Result<Mount, ApiError> {
        let wrong = |why: &str| ApiError::bad_request(format!("invalid mount config for type {:?}: {why}", self.r#type));
        let (Options { no_copy, labels, subpath, driver_config, .. }, Options { size_bytes, mode, .. }) =
            (&self.volume_options, &self.tmpfs_options);
        let kind = match self.r#type.as_str() {
            "bind" if !self.source.starts_with('/') => return Err(wrong("the source must be an absolute path")),
            "bind" => MountKind::Bind { source: self.source.clone() },
            "volume" if !subpath.is_empty() => return Err(wrong("volume subpaths are not supported; mount the whole volume")),
            "volume" if !["", "local"].contains(&driver_config.name.as_str()) => {
                return Err(wrong("only the `local` volume driver is supported"));
            }
            "volume" => MountKind::Volume(VolumeMount {
                name: self.source.clone(),
                no_copy: *no_copy,
                options: driver_config.options.clone(),
                labels: labels.clone(),
            }),
            "tmpfs" => MountKind::Tmpfs { size: Some(*size_bytes).filter(|size| *size > 0), mode: Some(*mode).filter(|mode| *mode > 0) },
            _ => return Err(wrong("mount type unknown")),
        };
        Ok(Mount { kind, target: self.target.clone(), read_only: self.read_only, sharing: sharing(&[&self.bind_options.propagation])? })
    }
}
