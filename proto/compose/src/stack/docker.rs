//! Handles Docker socket mounts and `x-docker-access`, which sets a service's access to that
//! socket. The setting becomes a container label that the hosts read.

use cluster_types::{DOCKER_ACCESS_LABEL, Mount, MountKind};

use super::Converter;
use crate::model::{self, Service};

const KEY: &str = "x-docker-access";
const SOCKET: &str = "/var/run/docker.sock";

impl Converter<'_> {
    /// Returns the access label, if the file sets one. Adds a note if the service gets less access
    /// than it would with Docker.
    pub(super) fn docker_access(&mut self, path: &str, service: &Service) -> Option<(String, String)> {
        let mount = service.volumes.iter().position(is_socket).map(|place| format!("{path}.volumes[{place}]"));
        let api = service.use_api_socket.then(|| format!("{path}.use_api_socket"));
        if let Some(api) = &api {
            self.note(
                api,
                "use_api_socket mounts the socket but does not pass registry credentials: the \
                 cluster uses the credentials stored with `cluster login`",
            );
        }
        let Some(given) = service.extensions.get(KEY) else {
            if let Some(asked) = mount.or(api).filter(|_| !service.labels.contains_key(DOCKER_ACCESS_LABEL)) {
                self.note(&asked, format!("the Docker socket is read-only: a service that makes changes through it needs {KEY}: full"));
            }
            return None;
        };
        let (path, access) = (format!("{path}.{KEY}"), given.as_str().filter(|access| ["none", "read", "full"].contains(access)));
        if access.is_none() {
            self.error(&path, format!("invalid value {given:.60} for {KEY}", given = given.to_string()), "use none, read or full");
        } else if mount.or(api).is_none() {
            self.note(&path, format!("{KEY} has no effect: the service does not mount {SOCKET}"));
        } else if service.labels.get(DOCKER_ACCESS_LABEL).is_some_and(|label| Some(label.as_str()) != access) {
            self.note(&path, format!("the label {DOCKER_ACCESS_LABEL} is ignored: {KEY} takes precedence"));
        }
        access.map(|access| (DOCKER_ACCESS_LABEL.to_owned(), access.to_owned()))
    }
}

/// Returns whether `mount` is a bind mount of the Docker socket. Each host replaces that source
/// with its own Docker API socket.
pub(super) fn is_socket(mount: &model::Mount) -> bool {
    let source = mount.source.trim_start_matches('/');
    let is_known = ["run/docker.sock", "run/cluster/docker.sock"].contains(&source.strip_prefix("var/").unwrap_or(source));
    mount.kind == "bind" && !mount.is_relative && is_known
}

/// Returns the mount implied by `use_api_socket`.
pub(super) fn api_socket(service: &Service) -> Option<Mount> {
    let is_wanted = service.use_api_socket && service.volumes.iter().all(|mount| mount.target != SOCKET);
    is_wanted.then(|| Mount {
        kind: MountKind::Bind { source: SOCKET.to_owned() },
        target: SOCKET.to_owned(),
        read_only: false,
        sharing: Default::default(),
    })
}
