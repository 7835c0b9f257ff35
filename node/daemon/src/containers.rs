//! Opens the configured container runtime, with its image store, network and DNS server.

use std::sync::Arc;
use std::time::Duration;

use cluster_agent::{DataPath, HostStore, NoDataPath, NoHostStore};
use cluster_backup_host::BackupHost;
use cluster_build::{BuildConcurrency, Builder};
use cluster_image::{ImageStore, StoreConfig};
use cluster_network::{HostNetwork, NetworkConfig};
use cluster_router::Routers;
use cluster_runtime::{EmbeddedConfig, EmbeddedRuntime, LogLimits, Runtime, ShimCommand};
use cluster_standalone::{StandaloneConfig, StandaloneEngine};
use cluster_standby::Standbys;

use crate::data_path::HostDataPath;
use crate::successor::UpgradeLauncher;
use cluster_distribution::{ImageService, NodeRegistry, tags};
use cluster_host::config::{CERTIFICATE_DIRS, DaemonConfig};
use cluster_host::error::DaemonError;
use cluster_host::{pool, requirements};
use cluster_membership::Engine;
use cluster_types::REGISTRY_PORT;

/// The interval between checks for low disk space.
const DISK_CHECK_INTERVAL: Duration = Duration::from_secs(60);

/// The container runtime and the services that it depends on.
#[derive(Clone)]
pub(crate) struct Containers {
    pub(crate) runtime: Arc<dyn Runtime>,
    /// The same runtime, unless it is the fake one.
    pub(crate) embedded: Option<EmbeddedRuntime>,
    /// The image store, the builder and the registry. The fake runtime has none.
    pub(crate) images: Option<ImageService>,
    /// The standalone containers. The fake runtime has none.
    pub(crate) plain: Option<Arc<StandaloneEngine>>,
    /// Replicates the volumes that have a standby. The fake runtime has none.
    pub(crate) standbys: Option<Standbys>,
    /// Handles remote requests for images and disk usage.
    pub(crate) store: Arc<dyn HostStore>,
    /// The container network. The fake runtime has none.
    pub(crate) network: Option<HostNetwork>,
    /// Applies network views.
    pub(crate) data_path: Arc<dyn DataPath>,
}

impl Containers {
    /// Returns a host that has nothing but a fake runtime.
    pub(crate) fn fake(runtime: Arc<dyn Runtime>) -> Self {
        let (store, data_path) = (Arc::new(NoHostStore), Arc::new(NoDataPath));
        Self { runtime, embedded: None, images: None, plain: None, standbys: None, store, network: None, data_path }
    }

    /// Returns the services that the agent and the manager use.
    pub(crate) fn engine(&self, config: &DaemonConfig) -> Engine {
        Engine {
            runtime: Arc::clone(&self.runtime),
            network: self.network.clone(),
            data_path: Arc::clone(&self.data_path),
            store: Arc::clone(&self.store),
            successor: Arc::new(UpgradeLauncher::new(config)),
            tags: self.images.as_ref().map(|images| tags::resolver(images.builder.images.clone(), Arc::clone(&images.registry))),
            registry_port: self.images.as_ref().map(|_| REGISTRY_PORT),
            standalone: self.plain.as_ref().map(StandaloneEngine::watch_usage),
        }
    }
}

/// Opens the runtime, the image store, the network and the DNS server.
///
/// # Errors
/// The host does not meet a requirement, or a kernel, disk or `nft` operation fails.
pub(crate) async fn open(config: &DaemonConfig) -> Result<Containers, DaemonError> {
    cluster_async::spawn(release_memory());
    requirements::check().await?;
    let store = StoreConfig {
        insecure: config.insecure_registries.clone(),
        token_servers: config.registry_token_servers.clone(),
        mirrors: config.registry_mirrors.clone(),
        certificate_dirs: CERTIFICATE_DIRS.map(Into::into).into(),
        ..StoreConfig::default()
    };
    let images =
        ImageStore::open_with(&config.data_dir.join("images"), store).map_err(DaemonError::host("failed to open the image store"))?;
    let registry = Arc::new(NodeRegistry::open(config.data_dir.join("registry"), images.clone())?);
    let tag = load_or_create_tag(config)?;
    let network = NetworkConfig { tag: tag.clone(), dir: config.data_dir.join("network") };
    let network = HostNetwork::open(network).await.map_err(DaemonError::host("failed to set up the container network"))?;
    let settings = EmbeddedConfig {
        data_dir: config.data_dir.join("runtime"),
        volumes_dir: config.data_dir.join("volumes"),
        tag: tag.clone(),
        images: tags::current_images(images.clone(), Arc::clone(&registry)),
        network: Some(network.clone()),
        shim: ShimCommand::default(),
        log: LogLimits::default(),
        #[cfg(not(feature = "docker-api"))]
        docker: None,
        #[cfg(feature = "docker-api")]
        docker: Some(cluster_docker_api::listeners::sockets(config)),
    };
    let runtime = EmbeddedRuntime::open(settings).await.map_err(DaemonError::host("failed to open the container runtime"))?;
    let standbys = Standbys::open(runtime.clone(), config.socket.with_extension("permits")).await;
    let (dir, host_subnets) = (config.data_dir.join("plain"), pool::subnets_of_host);
    let plain = StandaloneConfig { dir, runtime: runtime.clone(), network: network.clone(), images: images.clone(), host_subnets };
    let engine = StandaloneEngine::open(plain).await.map_err(DaemonError::host("failed to load the standalone containers"))?;
    let (plain, claimed, engine) = (Some(Arc::clone(&engine)), Arc::downgrade(&engine), Arc::downgrade(&engine));
    // Start this only after all containers are loaded, so that their images count as in use.
    cluster_async::spawn(reclaim_space(images.clone()));
    let routers = Routers::discover(config.socket.with_extension("routers")).await;
    let data_path = Arc::new(HostDataPath::start(network.clone(), routers, config.data_dir.join("requests")));
    let builder = Builder { images: images.clone(), shim: ShimCommand::default(), tag, turns: BuildConcurrency::default() };
    builder.kill_orphaned_builds().await.map_err(DaemonError::host("failed to stop orphaned builds"))?;
    if let Err(error) = network.remove_build_network().await {
        tracing::warn!(%error, "failed to remove the network of earlier builds");
    }
    let store = Arc::new(cluster_distribution::HostImageStore {
        builder: builder.clone(),
        runtime: runtime.clone(),
        registry: Arc::clone(&registry),
        network: network.clone(),
        socket: config.socket.clone(),
        backups: BackupHost::new(runtime.clone(), Arc::clone(&registry) as _, config.data_dir.join("backups")),
        standbys: standbys.clone(),
        standalone_volumes: Box::new(move || engine.upgrade().map(|engine| engine.own_volume_names()).unwrap_or_default()),
        claim_volumes: Box::new(move |claims| claimed.upgrade().map_or((), |engine| engine.claim_volumes(claims))),
    });
    let (images, network) = (Some(ImageService { builder, registry }), Some(network));
    Ok(Containers {
        embedded: Some(runtime.clone()),
        runtime: Arc::new(runtime),
        images,
        plain,
        standbys: Some(standbys),
        store,
        network,
        data_path,
    })
}

/// Periodically removes unused images if the disk is nearly full, even if other data filled it.
async fn reclaim_space(images: ImageStore) {
    loop {
        if let Err(error) = images.free_space().await {
            tracing::warn!(%error, "failed to remove unused images");
        }
        tokio::time::sleep(DISK_CHECK_INTERVAL).await;
    }
}

/// Periodically returns freed heap memory, such as that from builds and from many tasks, to the kernel.
async fn release_memory() {
    loop {
        tokio::time::sleep(DISK_CHECK_INTERVAL).await;
        cluster_runtime::allocator::trim();
    }
}

/// Returns the short tag that distinguishes this daemon's interfaces, nftables tables and cgroups
/// from those of other daemons on the host. It is generated on first use.
fn load_or_create_tag(config: &DaemonConfig) -> Result<String, DaemonError> {
    let path = config.data_dir.join("tag");
    if let Ok(tag) = std::fs::read_to_string(&path) {
        return Ok(tag);
    }
    let tag = format!("{:05x}", rand::random::<u32>() >> 12);
    std::fs::write(&path, &tag).map_err(DaemonError::host("failed to write the file `tag` in the data directory"))?;
    Ok(tag)
}
