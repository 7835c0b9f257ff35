//! Strategies for the settings and the DNS names of containers from Compose files.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;

use cluster_types::{ComposeOptions, ContainerNames, MemberView, MountOptions};
use proptest::collection::{btree_map, vec};
use proptest::prelude::*;

use super::{labels, text, texts};

prop_compose! {
    pub(super) fn options()(
        (container_prefix, cpuset, links, unset_env) in (text(), text(), labels(), texts()),
        (replaces_unhealthy, has_probation, traffic_ports) in any::<(bool, bool, BTreeSet<u16>)>(),
        (cpu_shares, memory_and_swap, oom_score) in any::<(u64, i64, i32)>(),
        mounts in btree_map(text(), mount(), 0..3),
    ) -> Box<ComposeOptions> {
        Box::new(ComposeOptions {
            container_prefix, links, replaces_unhealthy, has_probation, traffic_ports, cpu_shares, cpuset, memory_and_swap, oom_score, mounts,
            unset_env: unset_env.into_iter().collect(),
        })
    }
}

fn mount() -> impl Strategy<Value = MountOptions> {
    (text(), any::<bool>(), texts()).prop_map(|(subpath, creates_source, tmpfs)| MountOptions { subpath, creates_source, tmpfs })
}

pub(super) fn container_names() -> impl Strategy<Value = ContainerNames> {
    let member =
        (any::<Ipv4Addr>(), texts(), any::<bool>()).prop_map(|(address, names, is_current)| MemberView { address, names, is_current });
    (any::<bool>(), vec(member, 0..3)).prop_map(|(is_direct, members)| ContainerNames { is_direct, members })
}
