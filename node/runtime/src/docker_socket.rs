//! Redirects bind mounts of the Docker socket to the daemon's Docker API, with the access level set
//! by the container's label. The daemon listens on the sockets, and the launcher mounts them.
//!
//! A restarted daemon creates a new socket, but a bind mount would still refer to the old one. The
//! container therefore mounts the socket's directory, and the mount target is a symlink into it.
//! Only the spec's label counts; image labels are ignored.

use std::fs;
use std::io;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

use cluster_types::host_use::is_docker_socket;
use cluster_types::{ContainerSpec, Mount, MountKind};

use cluster_types::DOCKER_ACCESS_LABEL;

use crate::RuntimeError;
use crate::record::private_dir;

/// The socket's file name.
const SOCKET_NAME: &str = "docker.sock";
/// The mount point of the socket's directory in a container. It is outside `/run` and `/dev`,
/// because users mount over those.
const CONTAINER_SOCKET_DIR: &str = "/.docker-api";
/// The file that is mounted at the socket's target path until it is replaced by the symlink.
const PLACEHOLDER: &str = "/dev/null";

/// The directory of the sockets that the daemon serves to containers. Only root can enter it,
/// because the sockets are accessible to every user in a container.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DockerSockets(pub PathBuf);

impl DockerSockets {
    /// Returns the socket path for `read` or `full` access and creates its directory. The directory
    /// is never removed, because running containers have it mounted.
    ///
    /// # Errors
    /// Fails if the directory cannot be created.
    pub fn path(&self, access: &str) -> io::Result<PathBuf> {
        self.directory(access).map(|directory| directory.join(SOCKET_NAME))
    }

    fn directory(&self, access: &str) -> io::Result<PathBuf> {
        let directory = self.0.join(access);
        private_dir(&directory)?;
        fs::set_permissions(&directory, fs::Permissions::from_mode(0o755))?;
        Ok(directory)
    }
}

/// Returns the socket directory to mount into a container, if any.
pub(crate) fn socket_directory(
    sockets: Option<&DockerSockets>,
    spec: &ContainerSpec,
    is_task: bool,
) -> Result<Option<PathBuf>, RuntimeError> {
    let Some(sockets) = sockets.filter(|_| spec.mounts.iter().any(is_socket_mount)) else { return Ok(None) };
    let failed = |error| RuntimeError::Failed(format!("cannot create the directory for the Docker socket: {error}"));
    match spec.labels.get(DOCKER_ACCESS_LABEL).map_or(if is_task { "read" } else { "full" }, String::as_str) {
        "none" => Ok(None),
        access @ ("read" | "full") => sockets.directory(access).map(Some).map_err(failed),
        other => {
            Err(RuntimeError::Rejected(format!("invalid value `{other}` for label {DOCKER_ACCESS_LABEL}: must be none, read or full")))
        }
    }
}

/// Returns the spec's mounts with the Docker socket mounts replaced. The socket of a real Docker
/// daemon on the host is never mounted.
pub(crate) fn mounts(spec: &ContainerSpec, directory: Option<&Path>) -> Vec<Mount> {
    let bind = |source: &str, target: &str| Mount {
        kind: MountKind::Bind { source: source.into() },
        target: target.into(),
        read_only: true,
        sharing: Default::default(),
    };
    let mut all: Vec<Mount> = spec.mounts.iter().filter(|mount| !is_socket_mount(mount)).cloned().collect();
    if let Some(directory) = directory {
        // The directory is shared, so it is read-only to keep a container from removing or
        // replacing the socket.
        all.push(bind(&directory.to_string_lossy(), CONTAINER_SOCKET_DIR));
        all.extend(targets(spec).map(|target| bind(PLACEHOLDER, target)));
    }
    all
}

/// Returns the paths at which the container mounts the Docker socket.
pub(crate) fn targets(spec: &ContainerSpec) -> impl Iterator<Item = &str> {
    spec.mounts.iter().filter(|mount| is_socket_mount(mount)).map(|mount| mount.target.as_str())
}

/// Returns the actual path of the socket inside a container.
pub(crate) fn container_socket_path() -> PathBuf {
    Path::new(CONTAINER_SOCKET_DIR).join(SOCKET_NAME)
}

fn is_socket_mount(mount: &Mount) -> bool {
    matches!(&mount.kind, MountKind::Bind { source } if is_docker_socket(source))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_docker_socket_is_recognized_under_each_of_its_paths() {
        for source in ["/var/run/docker.sock", "/run/docker.sock", "//var/run/./docker.sock", "/run/cluster/docker.sock"] {
            assert!(is_docker_socket(source), "{source}");
        }
        for source in ["run/docker.sock", "/var/run", "/run/user/1000/docker.sock", "/run/cluster/api.sock", "/var/docker.sock"] {
            assert!(!is_docker_socket(source), "{source}");
        }
    }

    #[test]
    fn the_access_label_selects_the_socket_directory_only_if_the_socket_is_mounted() {
        let dir = tempfile::tempdir().unwrap();
        let sockets = DockerSockets(dir.path().to_owned());
        let socket = Mount {
            kind: MountKind::Bind { source: "/run/docker.sock".into() },
            target: "/d".into(),
            read_only: false,
            sharing: Default::default(),
        };
        let spec = |mounts: &[Mount], access: Option<&str>| ContainerSpec {
            mounts: mounts.to_vec(),
            labels: access.map(|access| (DOCKER_ACCESS_LABEL.to_owned(), access.to_owned())).into_iter().collect(),
            ..ContainerSpec::default()
        };
        let asked = std::slice::from_ref(&socket);
        let given = |mounts, access| socket_directory(Some(&sockets), &spec(mounts, access), true);
        assert_eq!(given(asked, None).unwrap(), Some(dir.path().join("read")));
        assert_eq!(given(asked, Some("full")).unwrap(), Some(dir.path().join("full")));
        assert_eq!((given(asked, Some("none")).unwrap(), given(&[], Some("full")).unwrap()), (None, None));
        assert!(matches!(given(asked, Some("read/../full")), Err(RuntimeError::Rejected(_))));
        assert_eq!(mounts(&spec(asked, Some("none")), None), []);
    }
}
