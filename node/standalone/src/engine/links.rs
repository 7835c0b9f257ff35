//! Resolves and removes a container's legacy links.

use cluster_async::compile_once;

use super::StandaloneEngine;
use crate::{BRIDGE, Container, StandaloneError, link};

impl StandaloneEngine {
    /// Returns the variables for the running containers that a container links to. As in Docker,
    /// only links in the default network set variables.
    pub(super) fn link_variables(&self, container: &Container) -> Vec<String> {
        let Some(endpoint) = container.desired.endpoints.iter().find(|endpoint| endpoint.name == BRIDGE) else { return Vec::new() };
        let variables = |(name, alias): (&str, &str)| {
            let target = self.find_exact(name)?;
            Some(link::variables(&container.desired.name, alias, &target, target.address(endpoint.network)?))
        };
        endpoint.links.iter().map(|text| link::parse(text)).filter_map(variables).flatten().collect()
    }

    /// Removes one of a container's links.
    ///
    /// # Errors
    /// Fails if the container has no link with that alias.
    #[compile_once]
    pub async fn remove_link(&self, container: &Container, alias: &str) -> Result<(), StandaloneError> {
        let entry = self.entry(container)?;
        let _turn = entry.lock_operations().await?;
        let is_it = |text: &str| link::parse(text).1 == alias;
        if !entry.current().desired.endpoints.iter().flat_map(|endpoint| &endpoint.links).any(|text| is_it(text)) {
            return Err(StandaloneError::Missing(format!("No such container: {}/{alias}", container.desired.name)));
        }
        self.update_spec(&entry, |desired| {
            desired.endpoints.iter_mut().for_each(|endpoint| endpoint.links.retain(|text| !is_it(text)));
            if let Some(links) = desired.given.pointer_mut("/HostConfig/Links").and_then(|links| links.as_array_mut()) {
                links.retain(|text| !text.as_str().is_some_and(is_it));
            }
        })
        .await?;
        self.sync_data_path().await
    }
}
