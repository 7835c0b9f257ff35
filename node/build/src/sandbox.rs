//! Confines a build that may not access the host to what a service's container can reach. Its
//! commands and downloads use network namespaces of their own.

use std::sync::{Mutex, PoisonError};

use cluster_dockerfile::{Network, Step};
use cluster_network::{AttachOptions, HostNetwork};
use cluster_types::{TaskAddress, TaskId};
use tokio::sync::OnceCell;

use crate::fetch::{NamespaceClient, RemoteSources};

/// The network resources of one build.
pub(crate) struct Sandbox {
    network: HostNetwork,
    /// Every task that was given an address, so that a canceled build leaves no namespace behind.
    tasks: Mutex<Vec<TaskId>>,
    downloads: OnceCell<NamespaceClient>,
}

impl Sandbox {
    pub(crate) fn new(network: HostNetwork) -> Self {
        Self { network, tasks: Mutex::default(), downloads: OnceCell::new() }
    }

    /// Rejects a step that needs host access, and moves its downloads out of the host's network.
    pub(crate) async fn confine(&self, step: &Step, remotes: Option<&mut RemoteSources>) -> Result<(), String> {
        if matches!(step, Step::Run(run) if run.network == Network::Host) {
            return Err("the host's network requires the operator role: remove --network=host".to_owned());
        }
        let Some(remotes) = remotes else { return Ok(()) };
        remotes.confine(self.downloads.get_or_try_init(|| self.open_downloads()).await?)
    }

    /// Allocates an address for a task.
    pub(crate) async fn address(&self, task: TaskId) -> Result<TaskAddress, String> {
        self.tasks.lock().unwrap_or_else(PoisonError::into_inner).push(task);
        self.network.build_address().await.map_err(|error| error.to_string())
    }

    async fn open_downloads(&self) -> Result<NamespaceClient, String> {
        let task = TaskId::from_bits(rand::random());
        let address = self.address(task).await?;
        let attachment = self.network.attach(task, &[address], &[], &AttachOptions::default()).await;
        NamespaceClient::start(attachment.map_err(|error| error.to_string())?.netns).await
    }

    /// Removes the build's namespaces.
    pub(crate) async fn close(&self) {
        let tasks = std::mem::take(&mut *self.tasks.lock().unwrap_or_else(PoisonError::into_inner));
        for task in tasks {
            if let Err(error) = self.network.detach(task).await {
                tracing::warn!(%error, "failed to detach a build from the network");
            }
        }
    }
}
