//! Prepares everything that a container needs before it starts: its image, network and directory. A
//! failed step rolls back the earlier ones.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use cluster_network::{AttachOptions, Attachment, HostNetwork, NetworkError};
use cluster_types::{Cause, Checks, ContainerPhase, HostNamespace as Common, NetworkMode};

use super::config::LocalImage;
use super::container::Container;
use super::{Shared, etc_files, failed, uploads, volumes};
use crate::cgroup::{parent, scope};
use crate::confinement::{self, Confinement, choice};
use crate::process_id::ProcessId;
use crate::record::{self, Record, private_dir};
use crate::{ContainerConfig, ImageLease, RuntimeError, devices, docker_socket};

/// How long a container from a Compose file waits for its own name to resolve.
const NAME_TIMEOUT: Duration = Duration::from_secs(3);

/// Prepares a container. Does nothing if it already exists.
pub(super) async fn prepare(shared: &Arc<Shared>, config: &ContainerConfig) -> Result<(), RuntimeError> {
    if shared.map().contains_key(&config.task) {
        return Ok(());
    }
    let (record, hold) = acquire_resources(shared, config).await?;
    if let Err(error) = write_directory(shared, &record) {
        super::remove::discard(shared, config.task).await?;
        return Err(failed("write the container's directory")(error));
    }
    register(shared, record, hold);
    Ok(())
}

/// Acquires a container's image, devices and network.
pub(super) async fn acquire_resources(shared: &Shared, config: &ContainerConfig) -> Result<(Record, ImageLease), RuntimeError> {
    let (mut image, hold) = shared.config.images.ensure(&config.spec.container.image).await?;
    let uploads::Images { ids: upload_images, trees, leases } = uploads::pull(shared, &config.spec.container).await?;
    image.trees.extend(trees);
    volumes::check_no_imports(&shared.config.volumes_dir, &config.spec.container)?;
    let cdi_dirs = devices::CDI_DIRS.map(Path::new);
    let mut edits = devices::edits(&config.generic, &cdi_dirs).map_err(RuntimeError::Rejected)?;
    devices::host::add(&config.spec.container.isolation, &cdi_dirs, &mut edits).map_err(RuntimeError::Rejected)?;
    let docker_socket =
        docker_socket::socket_directory(shared.config.docker.as_ref(), &config.spec.container, config.standalone.is_none())?;
    let cgroup = cgroup(shared, config)?;
    let parent = parent_process(shared, config)?;
    let confinement = Some(confine(shared, config, docker_socket.is_some()).await.map_err(RuntimeError::Rejected)?);
    let attachment = attach(shared, config).await?;
    let mut record =
        Record { confinement, cgroup, edits, docker_socket, upload_images, parent, ..record(shared, config, image, attachment) };
    if let Some(parent) = name_parent(shared, config) {
        inherit_hostname(&mut record, &parent.record);
    }
    Ok((record, Box::new((hold, leases))))
}

/// Chooses the container's AppArmor profile and SELinux label.
async fn confine(shared: &Shared, config: &ContainerConfig, has_docker_socket: bool) -> Result<Confinement, String> {
    let (host, container) = (confinement::host_support(false).await, &config.spec.container);
    let parent = config.network_parent.filter(|_| config.joins().is_some()).and_then(|task| shared.find(task).ok());
    let is_other = |other: &&Arc<Container>| {
        other.record.label().is_some() && other.record.config.task != config.task && other.phase() != ContainerPhase::Exited
    };
    let others: Vec<Arc<Container>> = shared.map().values().filter(is_other).cloned().collect();
    let request = choice::Request {
        task: config.task,
        container,
        has_docker_socket,
        parent: parent.map(|parent| parent.record.confinement.clone().unwrap_or_default()),
        others: others.iter().filter_map(|other| Some((&other.record.config.spec.container, other.record.label()?))).collect(),
    };
    let chosen = choice::choose(&request, &host)?;
    choice::check_with_policy(container, &chosen).map(|()| chosen)
}

/// Returns the main process of the container whose PID or IPC namespace this one joins.
fn parent_process(shared: &Shared, config: &ContainerConfig) -> Result<Option<ProcessId>, RuntimeError> {
    let Some(joins) = config.joins() else { return Ok(None) };
    let started = config.network_parent.and_then(|task| super::exec::running(shared, task).ok());
    let reason = || format!("cannot share a namespace of {}: its container is no longer running on this node", joins.service);
    started.map(|started| Some(started.init)).ok_or_else(|| RuntimeError::Failed(reason()))
}

/// Returns the network parent of a sidecar that also shares its host name, hosts file and
/// resolv.conf.
fn name_parent(shared: &Shared, config: &ContainerConfig) -> Option<Arc<Container>> {
    shared.map().get(&config.network_parent.filter(|_| config.follows_docker() && config.spec.sidecar_of().is_some())?).cloned()
}

/// Gives a sidecar its parent's host name and domain, unless it has its own.
fn inherit_hostname(record: &mut Record, parent: &Record) {
    let container = &mut Arc::make_mut(&mut record.config.spec).container;
    if container.isolation.shares_namespace(Common::Uts) {
        return;
    }
    if container.hostname.is_none() {
        record.hostname.clone_from(&parent.hostname);
    }
    if container.domain.is_none() && record.hostname == parent.hostname {
        container.domain.clone_from(&parent.config.spec.container.domain);
    }
}

/// Adds the container to the table in the `Prepared` phase and notifies subscribers.
pub(super) fn register(shared: &Shared, record: Record, hold: ImageLease) {
    let task = record.config.task;
    shared.map().insert(task, Arc::new(Container::prepared(shared.container_dir(task), record, Some(hold))));
    shared.notify(task);
}

/// Builds the record from which the container is started.
pub(super) fn record(shared: &Shared, config: &ContainerConfig, image: LocalImage, attachment: Option<Attachment>) -> Record {
    let container = &config.spec.container;
    let addresses = attachment.as_ref().map(|attachment| attachment.addresses.clone()).unwrap_or_default();
    let checks = Checks::of(container, image.settings.health.as_ref());
    Record {
        address: addresses.first().map(|has| has.address.to_string()),
        config: ContainerConfig { addresses, ..config.clone() },
        image_id: image.id,
        image: image.settings,
        layers: image.layers,
        netns: attachment.as_ref().map(|attachment| attachment.netns.clone()),
        cgroup: format!("{}/{}", shared.cgroup_parent(), group_name(config)),
        layout: shared.layout.for_container(config),
        hostname: hostname(config),
        log: shared.config.log.with_overrides(&container.logging),
        boot: shared.boot.clone(),
        ports: attachment.map(|attachment| attachment.ports).unwrap_or_default(),
        checks,
        edits: devices::DeviceEdits::default(),
        volumes: shared.config.volumes_dir.clone(),
        trees: image.trees,
        docker_socket: None,
        upload_images: Vec::new(),
        parent: None,
        confinement: None,
        docker_id: crate::standalone::container_id(config.task),
    }
}

async fn attach(shared: &Shared, config: &ContainerConfig) -> Result<Option<Attachment>, RuntimeError> {
    match (&config.spec.network, &shared.config.network) {
        (NetworkMode::Service(name), _) => share_network(shared, config, name).map(Some),
        (NetworkMode::Host | NetworkMode::None, _) => Ok(None),
        (NetworkMode::Default, None) => {
            Err(RuntimeError::Rejected("this daemon has no container network; use `host` or `none`".to_owned()))
        }
        (NetworkMode::Default, Some(_)) if config.addresses.is_empty() => {
            Err(RuntimeError::Rejected("the managers assigned this task no network address; this is a bug".to_owned()))
        }
        (NetworkMode::Default, Some(network)) => {
            if let Some(address) = config.addresses.first().filter(|_| config.spec.container.compose.is_some()) {
                // After the timeout, the container starts anyway, and its name follows shortly.
                let _ = tokio::time::timeout(NAME_TIMEOUT, network.wait_for_name(config.service, address)).await;
            }
            let attached = network.attach(config.task, &config.addresses, &config.ports, &attach_options(config)).await;
            attached.map(Some).map_err(|error| {
                let is_of_port = matches!(error, NetworkError::PortTaken { .. } | NetworkError::NoPort | NetworkError::NoAddress { .. });
                let error = failed("attach the container to the network")(error);
                if is_of_port { RuntimeError::Caused(Cause::Port, Box::new(error)) } else { error }
            })
        }
    }
}

/// Returns the network namespace and addresses of the network parent, which is the container whose
/// network this one shares. The parent's ports are not included.
fn share_network(shared: &Shared, config: &ContainerConfig, name: &str) -> Result<Attachment, RuntimeError> {
    let other = config.network_parent.and_then(|task| shared.map().get(&task).cloned());
    let other = other.filter(|other| other.phase() == ContainerPhase::Running);
    let record = other.as_ref().map(|other| &other.record);
    let (record, netns) = record.and_then(|record| Some((record, record.netns.clone()?))).ok_or_else(|| {
        RuntimeError::Failed(format!("cannot share the network of {name}: its container is no longer running on this node"))
    })?;
    Ok(Attachment { netns, addresses: record.config.addresses.clone(), ports: Vec::new(), options: AttachOptions::default() })
}

fn attach_options(config: &ContainerConfig) -> AttachOptions {
    let container = &config.spec.container;
    AttachOptions {
        // Validation ensures that the servers are IP addresses.
        name_servers: container.dns.iter().filter_map(|server| server.parse().ok()).collect(),
        links: container.compose.as_ref().map(|options| options.links.clone()).unwrap_or_default(),
        imitates_bridge: config.follows_docker(),
    }
}

pub(super) fn write_directory(shared: &Shared, record: &Record) -> std::io::Result<()> {
    let directory = shared.container_dir(record.config.task);
    private_dir(&directory.0)?;
    let host = shared.config.network.as_ref().and_then(HostNetwork::host_address);
    let parent = name_parent(shared, &record.config);
    etc_files::write(&directory, record, host, parent.as_ref().map(|parent| (&parent.directory, &parent.record)))?;
    // Write the record last, so that recovery can recognize a directory without a record as
    // incomplete.
    record::save(&directory.container(), record, record.config.is_durable())
}

/// Returns the container's cgroup, which is below the node's own unless the container names a parent.
fn cgroup(shared: &Shared, config: &ContainerConfig) -> Result<String, RuntimeError> {
    let ([own, _], name) = (shared.cgroup_parents(), group_name(config));
    let group = parent::container_group(&config.tuning().cgroup.parent, &own, &name, scope::is_used(&shared.layout));
    Ok(group.map_err(RuntimeError::Rejected)?.unwrap_or_else(|| format!("{}/{name}", shared.cgroup_parent())))
}

/// Returns the cgroup name: the sanitized container name and the task's short ID.
fn group_name(config: &ContainerConfig) -> String {
    let plain = |c: char| if c.is_ascii_alphanumeric() || c == '_' { c } else { '-' };
    let name: String = config.name.chars().take(64).map(plain).collect();
    format!("{name}-{}", config.task.short())
}

fn hostname(config: &ContainerConfig) -> String {
    let given = config.spec.container.hostname.clone();
    let is_hosts = config.spec.network == NetworkMode::Host || config.spec.container.isolation.shares_namespace(Common::Uts);
    given.unwrap_or_else(|| match is_hosts {
        true => rustix::system::uname().nodename().to_string_lossy().into_owned(),
        // A hostname is limited to 64 bytes (`HOST_NAME_MAX`).
        false => config.name.chars().take(63).collect(),
    })
}
