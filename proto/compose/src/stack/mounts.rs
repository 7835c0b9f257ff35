//! Converts mounts. Bind mounts with a relative source are uploaded with the stack; other sources
//! must exist on the hosts.

use cluster_types::{Mount, MountKind, STACK_LABEL, VolumeMount};

use super::local_files::ConvertedMounts;
use super::{Converter, docker};
use crate::model::{self, Service};

impl Converter<'_> {
    pub(super) fn mounts(&mut self, path: &str, key: &str, service: &Service) -> ConvertedMounts {
        let mut taken = ConvertedMounts::default();
        for (place, mount) in service.volumes.iter().enumerate() {
            let path = format!("{path}.volumes[{place}]");
            match mount.kind.as_str() {
                "bind" if docker::is_socket(mount) => taken.mounts.push(bind_mount(mount)),
                "bind" if mount.is_relative => self.upload_bind_mount(&path, key, mount, &mut taken),
                "bind" => {
                    self.note(&path, format!("{} must exist on every host that runs the service", mount.source));
                    taken.mounts.push(bind_mount(mount));
                }
                "tmpfs" => taken.mounts.push(tmpfs_mount(mount)),
                "volume" => {
                    let volume = self.volume(&path, mount);
                    taken.mounts.push(volume);
                }
                other => self.error(&path, format!("mounts of type {other} are not supported"), "use bind, tmpfs or volume"),
            }
        }
        taken.mounts.extend(docker::api_socket(service));
        self.check_upload_size(path, &taken);
        taken
    }

    /// Converts a volume mount. Volumes that belong to the stack get the stack label, so that
    /// `cluster down` can find them.
    fn volume(&mut self, path: &str, mount: &model::Mount) -> Mount {
        let about = self.loaded.project.volumes.get(&mount.source).cloned().unwrap_or_default();
        if !["", "local"].contains(&about.driver.as_str()) {
            let what = format!("the volume driver {} is not supported: only the `local` driver is available", about.driver);
            self.error(&format!("volumes.{}.driver", mount.source), what, "remove the driver, or use local with driver_opts");
        }
        let own = mount.volume.clone().unwrap_or_default();
        if !own.subpath.is_empty() {
            self.error(path, "mounting a volume subpath is not supported yet", "mount the whole volume");
        }
        let stack = (!about.external && !about.name.is_empty()).then(|| (STACK_LABEL.to_owned(), self.loaded.project.name.clone()));
        let volume = VolumeMount {
            name: about.name,
            no_copy: own.nocopy,
            options: about.driver_opts,
            labels: about.labels.into_iter().chain(own.labels).chain(stack).collect(),
        };
        Mount { kind: MountKind::Volume(volume), target: mount.target.clone(), read_only: mount.read_only }
    }
}

fn bind_mount(mount: &model::Mount) -> Mount {
    Mount { kind: MountKind::Bind { source: mount.source.clone() }, target: mount.target.clone(), read_only: mount.read_only }
}

fn tmpfs_mount(mount: &model::Mount) -> Mount {
    let options = mount.tmpfs.clone().unwrap_or_default();
    let size = u64::try_from(options.size.0).ok().filter(|size| *size > 0);
    let kind = MountKind::Tmpfs { size, mode: Some(options.mode).filter(|mode| *mode > 0) };
    Mount { kind, target: mount.target.clone(), read_only: mount.read_only }
}
