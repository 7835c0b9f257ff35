//! Finds a volume plugin in the places where Docker looks: among the plugins that `docker plugin`
//! manages, and among those that run as services of the host.

use std::fs;
use std::os::unix::fs::FileTypeExt as _;
use std::path::{Path, PathBuf};

use serde_json::Value;

const SOCKETS: &str = "run/docker/plugins";
/// The directories of `.spec` files, each of which holds the URL of a plugin.
const SPECS: [&str; 2] = ["etc/docker/plugins", "usr/lib/docker/plugins"];
const MANAGED: &str = "var/lib/docker/plugins";

/// A running plugin.
#[derive(Debug)]
pub(super) struct Plugin {
    pub(super) socket: PathBuf,
    /// The directories of a managed plugin's container, each with its path on the host.
    directories: Vec<(PathBuf, PathBuf)>,
}

impl Plugin {
    /// Translates a path that the plugin has returned.
    pub(super) fn host_path(&self, path: &Path) -> PathBuf {
        let translate = |(inside, outside): &(PathBuf, PathBuf)| Some(outside.join(path.strip_prefix(inside).ok()?));
        self.directories.iter().find_map(translate).unwrap_or_else(|| path.to_owned())
    }
}

/// Finds a plugin on the host whose file system is at `root`.
pub(super) fn find(root: &Path, name: &str) -> Result<Plugin, String> {
    let managed = fs::read_dir(root.join(MANAGED)).into_iter().flatten().flatten().find_map(|entry| managed(root, &entry.path(), name));
    let found = managed.or_else(|| Some(Plugin { socket: service_socket(root, name)?, directories: Vec::new() }));
    found.ok_or_else(|| "it is not installed on this node: install it, or constrain the service to the nodes that have it".to_owned())
}

fn managed(root: &Path, directory: &Path, name: &str) -> Option<Plugin> {
    let state: Value = serde_json::from_slice(&fs::read(directory.join("config.json")).ok()?).ok()?;
    let (stored, config) = (state["plugin"]["Name"].as_str()?, &state["plugin"]["Config"]);
    if stored != name && stored.strip_suffix(":latest") != Some(name) {
        return None;
    }
    let socket = root.join(SOCKETS).join(directory.file_name()?).join(config["Interface"]["Socket"].as_str()?);
    let propagated = config["PropagatedMount"].as_str().filter(|path| !path.is_empty()).map(|path| (path, "propagated-mount"));
    let directories = propagated.into_iter().chain([("/", "rootfs")]).map(|(inside, outside)| (inside.into(), directory.join(outside)));
    Some(Plugin { socket, directories: directories.collect() })
}

fn service_socket(root: &Path, name: &str) -> Option<PathBuf> {
    if name.split('/').any(|part| ["", ".."].contains(&part)) {
        return None;
    }
    let files = |directory: &str, extension: &str| {
        [format!("{name}.{extension}"), format!("{name}/{name}.{extension}")].map(|file| root.join(directory).join(file))
    };
    let is_socket = |path: &PathBuf| fs::metadata(path).is_ok_and(|file| file.file_type().is_socket());
    let from_spec = |path: PathBuf| Some(PathBuf::from(fs::read_to_string(path).ok()?.trim().strip_prefix("unix://")?));
    files(SOCKETS, "sock").into_iter().find(is_socket).or_else(|| SPECS.iter().flat_map(|specs| files(specs, "spec")).find_map(from_spec))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn managed_plugins_and_spec_files_are_found() {
        let root = tempfile::tempdir().unwrap();
        let (root, state) =
            (root.path(), r#"{"plugin":{"Name":"a/b:latest","Config":{"Interface":{"Socket":"b.sock"},"PropagatedMount":"/mnt"}}}"#);
        for (directory, file, text) in [("var/lib/docker/plugins/1f", "config.json", state), (SPECS[0], "nas.spec", "unix:///nas.sock\n")] {
            fs::create_dir_all(root.join(directory)).unwrap();
            fs::write(root.join(directory).join(file), text).unwrap();
        }
        let plugin = find(root, "a/b").unwrap();
        assert_eq!(plugin.socket, root.join("run/docker/plugins/1f/b.sock"));
        assert_eq!(plugin.host_path(Path::new("/mnt/db")), root.join("var/lib/docker/plugins/1f/propagated-mount/db"));
        assert_eq!(find(root, "nas").unwrap().socket, Path::new("/nas.sock"));
        assert!(find(root, "a/b:2").unwrap_err().contains("not installed"));
    }
}
