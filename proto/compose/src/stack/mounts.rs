//! Converts mounts. Bind mounts with a relative source are uploaded with the stack; other sources
//! must exist on the hosts.

use std::collections::BTreeSet;

use cluster_types::compose::is_tmpfs_option;
use cluster_types::linux::effective_tmpfs_options;
use cluster_types::volume::DRIVER_OPTION;
use cluster_types::{Mount, MountKind, MountSharing, Propagation, STACK_LABEL, VolumeMount, VolumeOptions};

use super::local_files::{ConvertedMounts, creates_directory};
use super::{Converter, docker};
use crate::model::{self, Service};

impl<'a> Converter<'a> {
    pub(super) fn mounts(&mut self, path: &str, key: &str, service: &Service) -> ConvertedMounts {
        let mut converted = ConvertedMounts::default();
        for (index, mount) in service.volumes.iter().enumerate() {
            self.mount(&format!("{path}.volumes[{index}]"), key, mount, &mut converted);
        }
        self.inherit_mounts(path, service, &mut converted);
        converted.mounts.extend(docker::api_socket(service));
        for entry in &service.tmpfs {
            self.tmpfs(&format!("{path}.tmpfs"), entry, &mut converted);
        }
        let has_shm = converted.mounts.iter().any(|mount| mount.target == "/dev/shm");
        if let Some(size) = u64::try_from(service.shm_size.0).ok().filter(|size| *size > 0 && !has_shm) {
            let kind = MountKind::Tmpfs { size: Some(size), mode: Some(0o1777) };
            converted.mounts.push(Mount { kind, target: "/dev/shm".to_owned(), read_only: false, sharing: Default::default() });
        }
        self.mount_writable_subdirectories(&format!("{path}.volumes"), key, service, &mut converted);
        converted
    }

    fn mount(&mut self, path: &str, key: &str, mount: &model::Mount, converted: &mut ConvertedMounts) {
        match mount.kind.as_str() {
            "bind" if docker::is_socket(mount) => converted.mounts.push(bind_mount(mount)),
            "bind" if mount.is_relative => self.upload_bind_mount(path, key, mount, converted),
            "bind" if creates_directory(mount) => {
                self.note(path, format!("{} is on the host that runs the task, and each host has its own", mount.source));
                converted.options.entry(mount.target.clone()).or_default().creates_source = true;
                converted.mounts.push(bind_mount(mount));
            }
            "bind" => {
                self.note(path, format!("{} must exist on every host that runs the service", mount.source));
                converted.mounts.push(bind_mount(mount));
            }
            "tmpfs" => converted.mounts.push(tmpfs_mount(mount)),
            "volume" => {
                if let Some(volume) = mount.volume.as_ref().filter(|volume| !volume.subpath.is_empty()) {
                    converted.options.entry(mount.target.clone()).or_default().subpath.clone_from(&volume.subpath);
                }
                converted.mounts.push(self.volume(mount));
            }
            other => self.error(path, format!("mounts of type {other} are not supported"), "use bind, tmpfs or volume"),
        }
    }

    /// Returns the services that `volumes_from` names, directly or through other services, each
    /// with whether its mounts become read-only. A later entry takes precedence and comes first.
    pub(super) fn volume_sources(&self, service: &Service) -> impl Iterator<Item = (&'a String, &'a Service, bool)> + use<'a> {
        let mut pending: Vec<(String, bool)> = service.volumes_from.iter().map(|entry| (entry.clone(), false)).collect();
        let mut sources: Vec<(&String, &Service, bool)> = Vec::new();
        while let Some((entry, is_read_only)) = pending.pop() {
            let (key, mode) = entry.split_once(':').unwrap_or((&entry, ""));
            let Some((key, source)) = self.loaded.project.services.get_key_value(key) else { continue };
            if sources.iter().all(|(known, ..)| *known != key) {
                let is_read_only = is_read_only || mode == "ro";
                sources.push((key, source, is_read_only));
                pending.extend(source.volumes_from.iter().map(|entry| (entry.clone(), is_read_only)));
            }
        }
        sources.into_iter()
    }

    /// Adds the bind mounts and named volumes of `volumes_from`. The managers add the anonymous volumes.
    fn inherit_mounts(&mut self, path: &str, service: &Service, converted: &mut ConvertedMounts) {
        if let Some(entry) = service.volumes_from.iter().find(|entry| entry.starts_with("container:")) {
            let what = format!("volumes_from: {entry} is not a service of this project");
            self.error(&format!("{path}.volumes_from"), what, "mount its volumes by name, as external volumes");
        }
        let mut targets: BTreeSet<&str> = service.volumes.iter().map(|mount| mount.target.as_str()).collect();
        for (key, source, is_read_only) in self.volume_sources(service) {
            for (index, mount) in source.volumes.iter().enumerate().filter(|(_, mount)| !mount.source.is_empty()) {
                if targets.insert(&mount.target) {
                    let mount = model::Mount { read_only: mount.read_only || is_read_only, ..mount.clone() };
                    self.mount(&format!("services.{key}.volumes[{index}]"), key, &mount, converted);
                }
            }
        }
    }

    /// Converts an entry of `tmpfs`, such as `/run:size=64m,mode=1777,exec`.
    fn tmpfs(&mut self, path: &str, entry: &str, converted: &mut ConvertedMounts) {
        let (target, options) = entry.split_once(':').unwrap_or((entry, ""));
        let (mut size, mut mode, mut read_only) = (None, None, false);
        for option in effective_tmpfs_options(options) {
            let bytes = option.strip_prefix("size=").and_then(|size| cluster_types::bytes::parse_bytes(size).ok());
            match (bytes, option.strip_prefix("mode=").and_then(|mode| u32::from_str_radix(mode, 8).ok())) {
                _ if is_tmpfs_option(option) => converted.options.entry(target.to_owned()).or_default().tmpfs.push(option.to_owned()),
                (Some(bytes), _) => size = Some(bytes).filter(|bytes| *bytes > 0),
                (_, Some(bits)) => mode = Some(bits),
                _ if option == "ro" => read_only = true,
                _ => self.note(path, format!("the tmpfs option {option} is ignored: it is not supported")),
            }
        }
        converted.mounts.push(Mount {
            kind: MountKind::Tmpfs { size, mode },
            target: target.to_owned(),
            read_only,
            sharing: Default::default(),
        });
    }

    /// Converts a volume mount. Volumes that belong to the stack get the stack label, so that
    /// `cluster down` can find them.
    fn volume(&mut self, mount: &model::Mount) -> Mount {
        let about = self.loaded.project.volumes.get(&mount.source).cloned().unwrap_or_default();
        let options = self.volume_options(&mount.source, &about);
        let own = mount.volume.clone().unwrap_or_default();
        let stack = (!about.external && !about.name.is_empty()).then(|| (STACK_LABEL.to_owned(), self.loaded.project.name.clone()));
        let volume = VolumeMount {
            name: about.name,
            no_copy: own.nocopy,
            options,
            labels: about.labels.into_iter().chain(own.labels).chain(stack).collect(),
        };
        let sharing = MountSharing { propagation: Propagation::Private, ..sharing(mount) };
        Mount { kind: MountKind::Volume(volume), target: mount.target.clone(), read_only: mount.read_only, sharing }
    }

    fn volume_options(&mut self, key: &str, volume: &model::Volume) -> VolumeOptions {
        let (driver, mut options) = (&volume.driver, volume.driver_opts.clone());
        if !["", "local"].contains(&driver.as_str()) {
            let what = format!("the volume plugin {driver} must run on every node that may use {key}, and provide the same data on each");
            self.note(&format!("volumes.{key}.driver"), what);
            options.insert(DRIVER_OPTION.to_owned(), driver.clone());
        } else if options.remove("size").is_some() {
            self.note(&format!("volumes.{key}.driver_opts.size"), format!("size is ignored: the volume {key} has no quota"));
        }
        options
    }
}

fn bind_mount(mount: &model::Mount) -> Mount {
    Mount {
        kind: MountKind::Bind { source: mount.source.clone() },
        target: mount.target.clone(),
        read_only: mount.read_only,
        sharing: sharing(mount),
    }
}

/// Volumes are shared by default, so `z` would only make their services restart.
fn sharing(mount: &model::Mount) -> MountSharing {
    let mut sharing = MountSharing::default();
    for mode in mount.bind.iter().flat_map(|bind| [&bind.propagation, &bind.selinux]) {
        if mount.kind == "bind" || mode != "z" {
            sharing.set(mode);
        }
    }
    sharing
}

fn tmpfs_mount(mount: &model::Mount) -> Mount {
    let options = mount.tmpfs.clone().unwrap_or_default();
    let size = u64::try_from(options.size.0).ok().filter(|size| *size > 0);
    let kind = MountKind::Tmpfs { size, mode: Some(options.mode).filter(|mode| *mode > 0) };
    Mount { kind, target: mount.target.clone(), read_only: mount.read_only, sharing: Default::default() }
}
