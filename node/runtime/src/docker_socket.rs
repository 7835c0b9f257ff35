//! What a container gets that mounts docker's socket: the daemon's, with the rights that its label names. The daemon listens; the launcher mounts.
//!
//! A daemon that starts again makes its socket anew, and a mounted socket would stay the old one. So the container has the socket's folder, and
//! at the target a link to the socket in there (`shim/socket_link.rs`). Only the spec counts: an image has no say.

use std::fs;
use std::io;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

use cluster_types::{ContainerSpec, Mount, MountKind};

use cluster_types::DOCKER_ACCESS_LABEL;

use crate::RuntimeError;
use crate::record::private_dir;

/// The socket's name in its folder.
const NAME: &str = "docker.sock";
/// Where a container has that folder. Not in `/run` or `/dev`: people mount over these.
const FOLDER: &str = "/.docker-api";
/// Holds the target's place until the link is there.
const STAND_IN: &str = "/dev/null";

/// Whether the source of a bind mount means the socket of this host's engine. No such file need be on the host.
#[must_use]
pub fn is_docker_socket(source: &str) -> bool {
    let parts: Vec<&str> = source.split('/').filter(|part| !["", "."].contains(part)).collect();
    source.starts_with('/') && matches!(parts.strip_prefix(&["var"]).unwrap_or(&parts), ["run", NAME] | ["run", "cluster", NAME])
}

/// Where a daemon listens for its containers. Only root enters this folder: the sockets in it are open to every user of a container.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DockerSockets(pub PathBuf);

impl DockerSockets {
    /// The socket for `read` or for `full`. Its folder is made, and is never removed: running containers have it.
    ///
    /// # Errors
    /// When the disk refuses.
    pub fn path(&self, access: &str) -> io::Result<PathBuf> {
        self.folder(access).map(|folder| folder.join(NAME))
    }

    fn folder(&self, access: &str) -> io::Result<PathBuf> {
        let folder = self.0.join(access);
        private_dir(&folder)?;
        fs::set_permissions(&folder, fs::Permissions::from_mode(0o755))?;
        Ok(folder)
    }
}

/// The folder that a container gets, if it gets one.
pub(crate) fn folder(sockets: Option<&DockerSockets>, spec: &ContainerSpec, is_task: bool) -> Result<Option<PathBuf>, RuntimeError> {
    let Some(sockets) = sockets.filter(|_| spec.mounts.iter().any(is_asked)) else { return Ok(None) };
    let failed = |error| RuntimeError::Failed(format!("cannot make the folder of docker's socket: {error}"));
    match spec.labels.get(DOCKER_ACCESS_LABEL).map_or(if is_task { "read" } else { "full" }, String::as_str) {
        "none" => Ok(None),
        access @ ("read" | "full") => sockets.folder(access).map(Some).map_err(failed),
        other => Err(RuntimeError::Rejected(format!("the label {DOCKER_ACCESS_LABEL} is `{other}`: write none, read or full"))),
    }
}

/// The mounts that are made for those of a spec. The socket of a real docker on this host is never one of them.
pub(crate) fn mounts(spec: &ContainerSpec, folder: Option<&Path>) -> Vec<Mount> {
    let bind =
        |source: &str, target: &str| Mount { kind: MountKind::Bind { source: source.into() }, target: target.into(), read_only: true };
    let mut all: Vec<Mount> = spec.mounts.iter().filter(|mount| !is_asked(mount)).cloned().collect();
    if let Some(folder) = folder {
        // Read-only, for all containers share it: none can take the socket away from the others, or put its own there.
        all.push(bind(&folder.to_string_lossy(), FOLDER));
        all.extend(targets(spec).map(|target| bind(STAND_IN, target)));
    }
    all
}

/// Where a container wants the socket.
pub(crate) fn targets(spec: &ContainerSpec) -> impl Iterator<Item = &str> {
    spec.mounts.iter().filter(|mount| is_asked(mount)).map(|mount| mount.target.as_str())
}

/// Where the socket is in a container.
pub(crate) fn inside() -> PathBuf {
    Path::new(FOLDER).join(NAME)
}

fn is_asked(mount: &Mount) -> bool {
    matches!(&mount.kind, MountKind::Bind { source } if is_docker_socket(source))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_socket_has_several_names() {
        for source in ["/var/run/docker.sock", "/run/docker.sock", "//var/run/./docker.sock", "/run/cluster/docker.sock"] {
            assert!(is_docker_socket(source), "{source}");
        }
        for source in ["run/docker.sock", "/var/run", "/run/user/1000/docker.sock", "/run/cluster/api.sock", "/var/docker.sock"] {
            assert!(!is_docker_socket(source), "{source}");
        }
    }

    #[test]
    fn the_label_chooses_the_folder_and_only_beside_the_mount() {
        let dir = tempfile::tempdir().unwrap();
        let sockets = DockerSockets(dir.path().to_owned());
        let socket = Mount { kind: MountKind::Bind { source: "/run/docker.sock".into() }, target: "/d".into(), read_only: false };
        let spec = |mounts: &[Mount], access: Option<&str>| ContainerSpec {
            mounts: mounts.to_vec(),
            labels: access.map(|access| (DOCKER_ACCESS_LABEL.to_owned(), access.to_owned())).into_iter().collect(),
            ..ContainerSpec::default()
        };
        let asked = std::slice::from_ref(&socket);
        let given = |mounts, access| folder(Some(&sockets), &spec(mounts, access), true);
        assert_eq!(given(asked, None).unwrap(), Some(dir.path().join("read")));
        assert_eq!(given(asked, Some("full")).unwrap(), Some(dir.path().join("full")));
        assert_eq!((given(asked, Some("none")).unwrap(), given(&[], Some("full")).unwrap()), (None, None));
        assert!(matches!(given(asked, Some("read/../full")), Err(RuntimeError::Rejected(_))));
        assert_eq!(mounts(&spec(asked, Some("none")), None), []);
    }
}
