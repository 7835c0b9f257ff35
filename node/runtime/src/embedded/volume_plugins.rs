//! Mounts and unmounts volumes through Docker's volume plugin protocol, which is JSON over HTTP on
//! a Unix socket. The plugin mounts the volume on the host, and the launcher binds that directory.

mod discovery;

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use cluster_types::VolumeMount;
use cluster_types::volume::{DRIVER_OPTION, plugin};
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::UnixStream;
use tokio::time::timeout;

use super::container::Container;
use crate::spec;
use discovery::Plugin;

/// How long a call may take. A plugin may have to create a disk and attach it to the host.
const CALL_TIMEOUT: Duration = Duration::from_secs(120);
/// How long a mount waits for a plugin that refuses connections, as in Docker.
const RESTART_TIMEOUT: Duration = Duration::from_secs(30);
const RETRY_INTERVAL: Duration = Duration::from_secs(1);
const UNMOUNT_RETRIES: u32 = 3_600;
const MAX_RESPONSE_BYTES: u64 = 1 << 20;

fn plugin_volumes(container: &Container) -> Vec<(&VolumeMount, &str)> {
    let volumes = container.record.config.spec.container.volumes().filter(|volume| spec::is_volume_name(&volume.name));
    volumes.filter_map(|volume| Some((volume, plugin(&volume.options)?))).collect()
}

/// Mounts the container's plugin volumes on the host, unless they are mounted already.
pub(super) async fn mount_all(container: &Container) -> Result<(), String> {
    for (volume, name) in plugin_volumes(container) {
        let (link, id) = (container.directory.plugin_mount(&volume.name), container.record.config.task.to_string());
        let mounted = async {
            let path = mount(&reach(name).await?, volume, &id).await?;
            std::os::unix::fs::symlink(path, &link).map_err(|error| error.to_string())
        };
        if !link.is_symlink() {
            mounted.await.map_err(|reason| format!("volume {}: the plugin {name} failed: {reason}", volume.name))?;
        }
    }
    Ok(())
}

/// Releases the container's plugin volumes, so that another node can attach them. A plugin that is
/// away is asked again in the background, because the daemon may be starting before its plugins.
pub(super) async fn unmount_all(container: &Container) {
    for (volume, plugin) in plugin_volumes(container) {
        let link = container.directory.plugin_mount(&volume.name);
        let request = json!({ "Name": volume.name, "ID": container.record.config.task.to_string() });
        let unmount = Unmount { root: "/".into(), plugin: plugin.to_owned(), request, link };
        if unmount.link.is_symlink() && !unmount.attempt().await {
            cluster_async::spawn(unmount.repeat(RETRY_INTERVAL));
        }
    }
}

/// The release of one mount of a volume.
struct Unmount {
    root: PathBuf,
    plugin: String,
    request: Value,
    /// The symlink that stands for the mount until the plugin has released it.
    link: PathBuf,
}

impl Unmount {
    /// Returns whether the plugin has answered.
    async fn attempt(&self) -> bool {
        let Ok(plugin) = discovery::find(&self.root, &self.plugin) else { return false };
        if UnixStream::connect(&plugin.socket).await.is_err() {
            return false;
        }
        match call(&plugin, "VolumeDriver.Unmount", &self.request).await {
            // The container's directory may be gone by now.
            Ok(_) => drop(std::fs::remove_file(&self.link)),
            Err(reason) => tracing::warn!(reason, volume = %self.request["Name"], plugin = self.plugin, "failed to unmount a volume"),
        }
        true
    }

    async fn repeat(self, interval: Duration) {
        tracing::warn!(volume = %self.request["Name"], plugin = self.plugin, "cannot reach a plugin to unmount a volume; trying again");
        for _ in 0..UNMOUNT_RETRIES {
            tokio::time::sleep(interval).await;
            if self.attempt().await {
                return;
            }
        }
        tracing::warn!(volume = %self.request["Name"], plugin = self.plugin, "gave up unmounting a volume, because its plugin is away");
    }
}

/// Finds a plugin, and waits for one that is restarting.
async fn reach(name: &str) -> Result<Plugin, String> {
    let deadline = Instant::now() + RESTART_TIMEOUT;
    loop {
        let plugin = discovery::find(Path::new("/"), name)?;
        if Instant::now() >= deadline || UnixStream::connect(&plugin.socket).await.is_ok() {
            return Ok(plugin);
        }
        tokio::time::sleep(RETRY_INTERVAL).await;
    }
}

/// Creates the volume if the plugin does not know it, mounts it, and returns its path on the host.
async fn mount(plugin: &Plugin, volume: &VolumeMount, id: &str) -> Result<PathBuf, String> {
    let activated = call(plugin, "Plugin.Activate", &json!({})).await?;
    if !activated["Implements"].as_array().is_some_and(|kinds| kinds.contains(&json!("VolumeDriver"))) {
        return Err("it is not a volume plugin".to_owned());
    }
    let exists =
        async || call(plugin, "VolumeDriver.Get", &json!({ "Name": volume.name })).await.is_ok_and(|found| found["Volume"].is_object());
    if !exists().await {
        let mut options = volume.options.clone();
        options.remove(DRIVER_OPTION);
        // Another replica, on this node or another, may have created it in the meantime.
        match call(plugin, "VolumeDriver.Create", &json!({ "Name": volume.name, "Opts": options })).await {
            Err(reason) if !exists().await => return Err(reason),
            Ok(_) | Err(_) => {}
        }
    }
    let mounted = call(plugin, "VolumeDriver.Mount", &json!({ "Name": volume.name, "ID": id })).await?;
    let path = mounted["Mountpoint"].as_str().filter(|path| path.starts_with('/')).ok_or("it returned no mount point")?;
    Ok(plugin.host_path(Path::new(path)))
}

async fn call(plugin: &Plugin, method: &str, request: &Value) -> Result<Value, String> {
    let response = timeout(CALL_TIMEOUT, post(&plugin.socket, method, &request.to_string())).await;
    let response = response.map_err(|_| format!("{method} timed out"))?.map_err(|error| format!("{}: {error}", plugin.socket.display()))?;
    let response = String::from_utf8_lossy(&response);
    let (head, body) = response.split_once("\r\n\r\n").unwrap_or((&response, ""));
    let value: Value = serde_json::from_str(body).unwrap_or_default();
    match (value["Err"].as_str().filter(|reason| !reason.is_empty()), head.split(' ').nth(1)) {
        (None, Some("200")) => Ok(value),
        (reason, _) => Err(format!("{method}: {:.500}", reason.or(head.lines().next()).unwrap_or("no response"))),
    }
}

/// Sends a request with HTTP/1.0, so that the response is never chunked and ends with the connection.
async fn post(socket: &Path, method: &str, body: &str) -> std::io::Result<Vec<u8>> {
    const MEDIA_TYPE: &str = "application/vnd.docker.plugins.v1.2+json";
    let (mut stream, length, mut response) = (UnixStream::connect(socket).await?, body.len(), Vec::new());
    let head = format!("POST /{method} HTTP/1.0\r\nHost: plugin\r\nAccept: {MEDIA_TYPE}\r\nContent-Type: {MEDIA_TYPE}");
    stream.write_all(format!("{head}\r\nContent-Length: {length}\r\n\r\n{body}").as_bytes()).await?;
    stream.take(MAX_RESPONSE_BYTES).read_to_end(&mut response).await.map(|_| response)
}

#[cfg(test)]
mod tests {
    use tokio::net::UnixListener;

    use super::*;

    /// Mounts a volume through a plugin that gives these responses. Returns the requests too.
    async fn mount_with(responses: &[(u16, Value)]) -> (Result<PathBuf, String>, Vec<String>) {
        let root = tempfile::tempdir().unwrap();
        std::fs::create_dir_all(root.path().join("run/docker/plugins")).unwrap();
        let listener = UnixListener::bind(root.path().join("run/docker/plugins/nas.sock")).unwrap();
        let serve = async {
            let mut requests = Vec::new();
            for (status, body) in responses {
                let (mut stream, mut request) = (listener.accept().await.unwrap().0, Vec::new());
                stream.read_buf(&mut request).await.unwrap();
                while !request.ends_with(b"}") {
                    stream.read_buf(&mut request).await.unwrap();
                }
                let request = String::from_utf8(request).unwrap();
                requests.push(format!("{} {}", request.split(' ').nth(1).unwrap(), request.lines().last().unwrap()));
                stream.write_all(format!("HTTP/1.0 {status} Status\r\n\r\n{body}").as_bytes()).await.unwrap();
            }
            requests
        };
        let options = [(DRIVER_OPTION, "nas"), ("size", "5")].map(|(key, value)| (key.to_owned(), value.to_owned())).into();
        let (plugin, volume) =
            (discovery::find(root.path(), "nas").unwrap(), VolumeMount { name: "db".to_owned(), options, ..Default::default() });
        tokio::join!(mount(&plugin, &volume, "7"), serve)
    }

    #[tokio::test]
    async fn an_unknown_volume_is_created_and_the_errors_of_the_plugin_are_reported() {
        let activated = (200, json!({ "Implements": ["VolumeDriver"] }));
        let unknown = (500, json!({ "Err": "not found" }));
        let (path, requests) = mount_with(&[activated.clone(), unknown, (200, json!({})), (200, json!({ "Mountpoint": "/mnt/db" }))]).await;
        assert_eq!(path.unwrap(), Path::new("/mnt/db"));
        assert_eq!(requests[2], r#"/VolumeDriver.Create {"Name":"db","Opts":{"size":"5"}}"#);
        let (failed, requests) = mount_with(&[activated, (200, json!({ "Volume": {} })), (200, json!({ "Err": "it is busy" }))]).await;
        assert_eq!((failed.unwrap_err().as_str(), requests.len()), ("VolumeDriver.Mount: it is busy", 3));
    }

    #[tokio::test]
    async fn a_volume_that_another_replica_has_just_created_is_mounted() {
        let start =
            [(200, json!({ "Implements": ["VolumeDriver"] })), (500, json!({ "Err": "not found" })), (500, json!({ "Err": "exists" }))];
        let rest = [(200, json!({ "Volume": {} })), (200, json!({ "Mountpoint": "/mnt/db" }))];
        assert_eq!(mount_with(&[&start[..], &rest].concat()).await.0.unwrap(), Path::new("/mnt/db"));
        assert_eq!(mount_with(&[&start[..], &start[1..2]].concat()).await.0.unwrap_err(), "VolumeDriver.Create: exists");
    }

    #[tokio::test]
    async fn an_unmount_reaches_a_plugin_that_returns_later() {
        let root = tempfile::tempdir().unwrap();
        let (directory, link) = (root.path().join("run/docker/plugins"), root.path().join("link"));
        std::fs::create_dir_all(&directory).unwrap();
        std::os::unix::fs::symlink("/mnt/db", &link).unwrap();
        let unmount = Unmount { root: root.path().into(), plugin: "nas".into(), request: json!({ "Name": "db" }), link: link.clone() };
        assert!(!unmount.attempt().await && link.is_symlink());
        let repeated = tokio::spawn(unmount.repeat(Duration::from_millis(10)));
        let listener = UnixListener::bind(directory.join("nas.sock")).unwrap();
        let mut request = Vec::new();
        while !request.ends_with(b"}") {
            let mut stream = listener.accept().await.unwrap().0;
            while !request.ends_with(b"}") && stream.read_buf(&mut request).await.unwrap() > 0 {}
            let _ = stream.write_all(b"HTTP/1.0 200 OK\r\n\r\n{}").await;
        }
        repeated.await.unwrap();
        assert!(request.starts_with(b"POST /VolumeDriver.Unmount") && !link.is_symlink());
    }
}
