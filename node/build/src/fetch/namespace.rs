//! Sends HTTP requests from another network namespace. A socket belongs to the namespace of the
//! thread that creates it, so the requests run on a thread in that namespace.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use cluster_network::namespace;
use reqwest::dns::{Addrs, Name, Resolve, Resolving};
use reqwest::{ClientBuilder, Response, Url};
use tokio::runtime::{self, Handle};
use tokio::sync::oneshot;

/// A handle to the thread, which exits when the last clone is dropped.
#[derive(Clone)]
pub(crate) struct NamespaceClient {
    runtime: Handle,
    _stop: Arc<oneshot::Sender<()>>,
}

/// Resolves names on the daemon's own runtime, because the host's DNS server may listen on loopback.
struct HostResolver(Handle);

impl NamespaceClient {
    /// Starts a thread in the namespace at `path`.
    pub(crate) async fn start(path: PathBuf) -> Result<Self, String> {
        let (stop, stopped) = oneshot::channel();
        let started = namespace::run_in(path, move || Ok(spawn_runtime(stopped))).await.map_err(|error| error.to_string())?;
        let runtime = started.map_err(|error| format!("cannot start a thread for downloads: {error}"))?;
        Ok(Self { runtime, _stop: Arc::new(stop) })
    }

    /// Sends a GET request. The daemon's proxy settings do not apply, because they may include
    /// credentials.
    pub(super) async fn get(&self, client: ClientBuilder, url: Url) -> Result<reqwest::Result<Response>, String> {
        let client = client.no_proxy().dns_resolver(Arc::new(HostResolver(Handle::current())));
        let request = self.runtime.spawn(async move { client.build()?.get(url).send().await });
        request.await.map_err(|error| error.to_string())
    }
}

/// Runs an async runtime on a new thread, which inherits the caller's namespace.
fn spawn_runtime(stopped: oneshot::Receiver<()>) -> io::Result<Handle> {
    let runtime = runtime::Builder::new_current_thread().enable_all().build()?;
    let handle = runtime.handle().clone();
    std::thread::Builder::new().name("download".to_owned()).spawn(move || runtime.block_on(stopped))?;
    Ok(handle)
}

impl Resolve for HostResolver {
    fn resolve(&self, name: Name) -> Resolving {
        let host = name.as_str().to_owned();
        let lookup = self.0.spawn(async move { tokio::net::lookup_host((host, 0)).await.map(Vec::from_iter) });
        Box::pin(async move { Ok(Box::new(lookup.await??.into_iter()) as Addrs) })
    }
}
