//! Converts the settings that only containers from Compose files have.

use std::collections::BTreeMap;

use cluster_types::compose::is_resolvable_name;
use cluster_types::{ComposeOptions, MountOptions};

use super::{Converter, deploy};
use crate::model::Service;

impl Converter<'_> {
    pub(super) fn compose_options(
        &mut self,
        path: &str,
        key: &str,
        service: &Service,
        mounts: BTreeMap<String, MountOptions>,
    ) -> ComposeOptions {
        if service.cpu_count != 0 {
            self.note(&format!("{path}.cpu_count"), "cpu_count is ignored: it applies only to Windows");
        }
        ComposeOptions {
            container_prefix: format!("{}-{key}", self.loaded.project.name),
            fixed_name: service.container_name.clone(),
            network_names: self.network_names(service),
            links: self.links(service),
            unset_env: service.environment.iter().filter(|(_, value)| value.is_none()).map(|(name, _)| name.clone()).collect(),
            replaces_unhealthy: service.deploy.as_ref().is_some_and(|deploy| deploy.restart_policy.is_some()),
            cpu_shares: u64::try_from(service.cpu_shares).unwrap_or_default(),
            cpuset: service.cpuset.clone(),
            memory_and_swap: memory_and_swap(service),
            oom_score: i32::try_from(service.oom_score_adj).unwrap_or(i32::MAX),
            mounts,
            cgroup: self.cgroup(path, service),
            ..ComposeOptions::default()
        }
    }

    /// Returns the aliases in `links` and `external_links`, each with the name that it stands for.
    fn links(&self, service: &Service) -> BTreeMap<String, String> {
        let own = service.links.iter().flat_map(|link| self.link_names(link));
        let external =
            service.external_links.iter().filter_map(|link| link.split_once(':')).map(|(name, alias)| (alias.into(), name.into()));
        let links = own.chain(external).filter(|(alias, target)| is_resolvable_name(alias) && is_resolvable_name(target));
        links.map(|(alias, target)| (alias.to_ascii_lowercase(), target.to_ascii_lowercase())).collect()
    }
}

/// Returns the limit on memory plus swap. By default, Docker allows as much swap as memory.
fn memory_and_swap(service: &Service) -> i64 {
    match (i64::try_from(deploy::limits(service).memory).unwrap_or(i64::MAX), service.memswap_limit.0) {
        (0, _) => 0,
        (memory, 0) => memory.saturating_mul(2),
        (_, limit) => limit.max(-1),
    }
}
