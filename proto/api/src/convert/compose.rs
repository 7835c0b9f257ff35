//! Conversions for the settings and the DNS names of containers from Compose files.

use cluster_types::{ComposeOptions, ContainerNames, MemberView, MountOptions};

use super::network::port;
use super::{FieldError, parsed, to_map};
use crate::pb;

impl From<&ComposeOptions> for pb::ComposeOptions {
    fn from(options: &ComposeOptions) -> Self {
        let mount = |(target, options): (&String, &MountOptions)| {
            let MountOptions { subpath, creates_source, tmpfs } = options.clone();
            (target.clone(), pb::MountOptions { subpath, creates_source, tmpfs })
        };
        Self {
            container_prefix: options.container_prefix.clone(),
            links: to_map(&options.links),
            unset_env: options.unset_env.iter().cloned().collect(),
            replaces_unhealthy: options.replaces_unhealthy,
            has_probation: options.has_probation,
            traffic_ports: options.traffic_ports.iter().copied().map(u32::from).collect(),
            cpu_shares: options.cpu_shares,
            cpuset: options.cpuset.clone(),
            memory_and_swap: options.memory_and_swap,
            oom_score: options.oom_score,
            mounts: options.mounts.iter().map(mount).collect(),
        }
    }
}

impl TryFrom<pb::ComposeOptions> for ComposeOptions {
    type Error = FieldError;

    fn try_from(options: pb::ComposeOptions) -> Result<Self, FieldError> {
        let mount =
            |(target, pb::MountOptions { subpath, creates_source, tmpfs })| (target, MountOptions { subpath, creates_source, tmpfs });
        Ok(Self {
            container_prefix: options.container_prefix,
            links: options.links.into_iter().collect(),
            unset_env: options.unset_env.into_iter().collect(),
            replaces_unhealthy: options.replaces_unhealthy,
            has_probation: options.has_probation,
            traffic_ports: options.traffic_ports.into_iter().map(|number| port("traffic_ports", number)).collect::<Result<_, _>>()?,
            cpu_shares: options.cpu_shares,
            cpuset: options.cpuset,
            memory_and_swap: options.memory_and_swap,
            oom_score: options.oom_score,
            mounts: options.mounts.into_iter().map(mount).collect(),
        })
    }
}

impl From<&ContainerNames> for pb::ContainerNames {
    fn from(containers: &ContainerNames) -> Self {
        let member = |member: &MemberView| pb::MemberView {
            address: member.address.to_string(),
            names: member.names.clone(),
            is_current: member.is_current,
        };
        Self { is_direct: containers.is_direct, members: containers.members.iter().map(member).collect() }
    }
}

impl TryFrom<pb::ContainerNames> for ContainerNames {
    type Error = FieldError;

    fn try_from(containers: pb::ContainerNames) -> Result<Self, FieldError> {
        let member = |pb::MemberView { address, names, is_current }| {
            Ok(MemberView { address: parsed("members.address", &address)?, names, is_current })
        };
        Ok(Self {
            is_direct: containers.is_direct,
            members: containers.members.into_iter().map(member).collect::<Result<_, FieldError>>()?,
        })
    }
}
