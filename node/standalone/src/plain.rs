//! All plain containers of a host, its networks and its volumes: kept in memory, found by what people call them, and put on disk when they change. The verbs
//! are in the folder.

mod attend;
mod create;
mod enter;
mod entry;
mod loans;
mod networks;
mod open;
mod remove;
mod start;
mod stop;
mod tasks;
mod volumes;

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use cluster_image::{Image, ImageStore};
use cluster_network::HostNetwork;
use cluster_runtime::EmbeddedRuntime;
use cluster_types::{NetworkId, Subnet};

pub use enter::{Attaching, Until};
pub use loans::meant;
pub use start::start_code;
pub use stop::Stop;

use crate::shelf::Shelf;
use crate::{Container, Journal, Lender, Network, PlainError, Volume};
use entry::Entry;

/// What plain containers are given by the daemon.
pub struct PlainConfig {
    /// What is known of them is below this folder.
    pub dir: PathBuf,
    /// Runs them.
    pub runtime: EmbeddedRuntime,
    /// Connects them.
    pub network: HostNetwork,
    /// Has their images.
    pub images: ImageStore,
    /// The addresses that the host has or reaches by itself: no network may have them.
    pub host_subnets: fn() -> Vec<Subnet>,
}

/// See the module.
pub struct Plain {
    config: PlainConfig,
    containers: Shelf,
    networks: Shelf,
    volumes: Shelf,
    /// Has [`Book::ending`].
    endings: Shelf,
    book: Mutex<Book>,
    /// None until the daemon knows whether it is in a cluster.
    lender: tokio::sync::watch::Sender<Option<Arc<dyn Lender>>>,
    /// Held from the look for a borrowed address until a container has it, and while loans are chosen to end.
    lending: tokio::sync::Mutex<()>,
    journal: Journal,
    /// Held while a network is made or removed, or the data path is told.
    networking: tokio::sync::Mutex<()>,
    /// Held while a volume is made or removed, and while a container takes its volumes.
    storing: tokio::sync::Mutex<()>,
}

#[derive(Default)]
struct Book {
    /// By id.
    containers: BTreeMap<String, Arc<Entry>>,
    /// The id that each name stands for.
    names: BTreeMap<String, String>,
    networks: BTreeMap<NetworkId, Network>,
    volumes: BTreeMap<String, Volume>,
    /// The networks that the data path knows. A host on which nobody runs a plain container has no rule for them.
    used: BTreeSet<NetworkId>,
    /// The address that each network gave last.
    last: BTreeMap<NetworkId, Ipv4Addr>,
    /// Loans that the managers may have been told to end. Their blocks give no address any more, though the view still has them.
    ending: BTreeSet<u64>,
}

impl Book {
    fn all(&self) -> impl Iterator<Item = Arc<Container>> + '_ {
        self.containers.values().map(|entry| entry.now())
    }
}

impl Plain {
    /// All containers of the host, those of tasks too, the newest first.
    pub async fn list(&self) -> Vec<Arc<Container>> {
        let mut all = self.tasks().await;
        all.extend(self.containers());
        all.sort_by_key(|container| std::cmp::Reverse(container.created_ns));
        all
    }

    /// The plain ones alone.
    #[must_use]
    pub fn containers(&self) -> Vec<Arc<Container>> {
        self.book().all().collect()
    }

    /// The container with an id, a name, or an id that begins so.
    ///
    /// # Errors
    /// When there is none, or several.
    pub async fn find(&self, reference: &str) -> Result<Arc<Container>, PlainError> {
        if let Some(found) = self.named(reference) {
            return Ok(found);
        }
        let all = self.list().await;
        let named = all.iter().find(|container| container.wish.name == reference);
        let begun: Vec<_> = all.iter().filter(|container| !reference.is_empty() && container.id.starts_with(reference)).collect();
        match (named, begun.as_slice()) {
            (Some(found), _) | (None, &[found]) => Ok(Arc::clone(found)),
            (None, []) => Err(PlainError::Missing(format!("No such container: {reference}"))),
            (None, _) => Err(PlainError::Invalid(format!("multiple IDs found with provided prefix: {reference}"))),
        }
    }

    /// What runs them.
    #[must_use]
    pub fn runtime(&self) -> &EmbeddedRuntime {
        &self.config.runtime
    }

    /// An image that this host has.
    #[must_use]
    pub fn image(&self, reference: &str) -> Option<Image> {
        self.config.images.resolve(reference)
    }

    /// How many it has.
    #[must_use]
    pub fn image_count(&self) -> usize {
        self.config.images.list().len()
    }

    /// What happens here.
    #[must_use]
    pub fn journal(&self) -> &Journal {
        &self.journal
    }

    /// Tells that something happens to a container.
    pub fn tell(&self, container: &Container, action: &str, more: &[(&str, String)]) {
        let own = [("image", container.wish.image.clone()), ("name", container.wish.name.clone())];
        let mut attributes = container.labels().clone();
        attributes.extend(own.iter().chain(more).map(|(key, value)| ((*key).to_owned(), value.clone())));
        self.journal.tell("container", action, &container.id, attributes);
    }

    fn named(&self, reference: &str) -> Option<Arc<Container>> {
        let book = self.book();
        book.containers.get(reference).or_else(|| book.containers.get(book.names.get(reference)?)).map(|entry| entry.now())
    }

    /// What is kept of a container, for a verb that a task's does not have.
    fn entry(&self, container: &Container) -> Result<Arc<Entry>, PlainError> {
        if container.is_task {
            let name = &container.wish.name;
            return Err(PlainError::Conflict(format!(
                "{name} is a task of a service, which starts and replaces it: use `docker service update`"
            )));
        }
        self.book()
            .containers
            .get(&container.id)
            .cloned()
            .ok_or_else(|| PlainError::Missing(format!("No such container: {}", container.id)))
    }

    /// Puts a container on disk as it is now.
    async fn save(&self, entry: &Entry) -> Result<(), PlainError> {
        let _one = entry.saving.lock().await;
        let now = entry.now();
        self.containers.save(&now.task.to_string(), &*now, now.wish.standalone.is_lasting).await
    }

    /// The same for what has happened whether the disk takes it or not. The next daemon asks the runtime.
    async fn note(&self, entry: &Entry) {
        if let Err(error) = self.save(entry).await {
            tracing::warn!(%error, container = entry.now().wish.name, "how it is could not be put on disk");
        }
    }

    fn book(&self) -> MutexGuard<'_, Book> {
        // Nothing panics while it holds the lock.
        self.book.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
