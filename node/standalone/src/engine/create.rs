//! Creates, renames and updates containers. Addresses and ports are not allocated until a container
//! starts, so that a replacement can be created while the old container runs.

use std::sync::Arc;

use cluster_async::compile_once;
use cluster_types::{NetworkMode, TaskId};

use super::entry::Entry;
use super::{Index, StandaloneEngine};
use crate::container::is_valid_name;
use crate::{Container, StandaloneError, StandaloneSpec, State, container_id, now_ns};

impl StandaloneEngine {
    /// Creates a container and any of its volumes that do not exist. The name and the hostname
    /// default to values derived from the ID.
    ///
    /// # Errors
    /// Fails if the name is in use, the image does not exist, or an I/O error occurs.
    #[compile_once]
    pub async fn create(&self, mut desired: StandaloneSpec) -> Result<Arc<Container>, StandaloneError> {
        let task = TaskId::from_bits(rand::random());
        let id = container_id(task);
        if desired.name.is_empty() {
            desired.name = format!("container_{}", &id[..8]);
        }
        if desired.spec.network != NetworkMode::Host
            && !desired.spec.container.isolation.shares_namespace(cluster_types::HostNamespace::Uts)
        {
            desired.spec.container.hostname.get_or_insert_with(|| id[..12].to_owned());
        }
        let image = self
            .config
            .images
            .lease(&desired.spec.container.image)
            .map_err(|_| StandaloneError::Missing(format!("No such image: {}", desired.image)))?;
        self.index().reserve_name(&desired.name, &id)?;
        let name = desired.name.clone();
        let entry = Entry::new(Container { task, id, created_ns: now_ns(), desired, state: State::default(), is_task: false }, Some(image));
        let turn = entry.lock_operations().await;
        if let Err(error) = self.initialize(&entry).await {
            self.index().names.remove(&name);
            drop(self.discard(&entry, true).await);
            return Err(error);
        }
        self.emit(&entry.current(), "create", &[]);
        drop(turn);
        Ok(entry.current())
    }

    async fn initialize(&self, entry: &Arc<Entry>) -> Result<(), StandaloneError> {
        let now = self.acquire_volumes(entry).await?;
        self.save(entry).await?;
        // Prepare the container now, so that files can be copied into it before it starts.
        Ok(self.runtime().prepare_again(&now.stopped_config()).await?)
    }

    /// Renames a container.
    ///
    /// # Errors
    /// Fails if the name is invalid or in use.
    #[compile_once]
    pub async fn rename(&self, container: &Container, name: &str) -> Result<(), StandaloneError> {
        let entry = self.entry(container)?;
        let _turn = entry.lock_operations().await?;
        let old = entry.current().desired.name.clone();
        if old == name {
            return Err(StandaloneError::Invalid("Renaming a container with the same name as its current name".to_owned()));
        }
        self.index().reserve_name(name, &container.id)?;
        let outcome = self.update_spec(&entry, |desired| name.clone_into(&mut desired.name)).await;
        self.index().names.remove(if outcome.is_ok() { old.as_str() } else { name });
        self.emit(&*outcome?, "rename", &[("oldName", format!("/{old}"))]);
        self.sync_data_path().await
    }

    /// Updates the limits and restart policy of a container, even a running one. `change` must not
    /// modify anything else.
    ///
    /// # Errors
    /// Fails if `change` or the kernel rejects the update.
    pub async fn update(
        &self,
        container: &Container,
        change: impl FnOnce(&mut StandaloneSpec) -> Result<(), String>,
    ) -> Result<(), StandaloneError> {
        let entry = self.entry(container)?;
        let _turn = entry.lock_operations().await?;
        let old = entry.current();
        let mut desired = old.desired.clone();
        change(&mut desired).map_err(StandaloneError::Invalid)?;
        if old.state.phase.has_process() {
            let limit = |desired: &StandaloneSpec| self.runtime().update_limits(old.task, &desired.spec.limits, &desired.standalone);
            limit(&desired).inspect_err(|_| drop(limit(&old.desired)))?;
        }
        self.emit(&*self.update_spec(&entry, |old| *old = desired).await?, "update", &[]);
        Ok(())
    }

    /// Changes a container's spec. The change is rolled back if it cannot be saved.
    pub(super) async fn update_spec(
        &self,
        entry: &Entry,
        change: impl FnOnce(&mut StandaloneSpec),
    ) -> Result<Arc<Container>, StandaloneError> {
        let old = entry.current();
        let new = entry.change(|now| change(&mut now.desired));
        self.save(entry).await.inspect_err(|_| drop(entry.change(|now| now.desired = old.desired.clone())))?;
        Ok(new)
    }
}

impl Index {
    fn reserve_name(&mut self, name: &str, id: &str) -> Result<(), StandaloneError> {
        if !is_valid_name(name) {
            return Err(StandaloneError::Invalid(format!("Invalid container name ({name}), only [a-zA-Z0-9][a-zA-Z0-9_.-] are allowed")));
        }
        if let Some(other) = self.names.get(name) {
            return Err(StandaloneError::Conflict(format!(
                "Conflict. The container name \"/{name}\" is already in use by container \"{other}\". You have to remove (or rename) that container to be able to reuse that name."
            )));
        }
        self.names.insert(name.to_owned(), id.to_owned());
        Ok(())
    }
}
