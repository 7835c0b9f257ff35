//! Strategies for the settings and the DNS names of containers from Compose files.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;

use cluster_types::{
    CgroupOptions, ComposeOptions, ContainerNames, DeviceIo, Hook, JoinedNamespaces, MemberView, MountOptions, Upload, UploadStorage,
};
use proptest::collection::{btree_map, vec};
use proptest::option;
use proptest::prelude::*;

use super::{labels, text, texts};

prop_compose! {
    pub(super) fn options()(
        (container_prefix, cpuset, links, unset_env, fixed_name, network_names) in (text(), text(), labels(), texts(), text(), texts()),
        (replaces_unhealthy, traffic_ports) in any::<(bool, BTreeSet<u16>)>(),
        (cpu_shares, memory_and_swap, oom_score) in any::<(u64, i64, i32)>(),
        mounts in btree_map(text(), mount(), 0..3),
        joins in option::of((text(), any::<(bool, bool)>()).prop_map(|(service, (pid, ipc))| JoinedNamespaces { service, pid, ipc })),
        (cgroup, uploads, post_start, pre_stop) in (cgroup(), btree_map(text(), upload(), 0..3), vec(hook(), 0..2), vec(hook(), 0..2)),
    ) -> Box<ComposeOptions> {
        Box::new(ComposeOptions {
            retired: (),
            container_prefix, links, replaces_unhealthy, traffic_ports, cpu_shares, cpuset, memory_and_swap, oom_score, mounts,
            cgroup, uploads, post_start, pre_stop, joins,
            unset_env: unset_env.into_iter().collect(),
            fixed_name, network_names: network_names.into_iter().collect(),
        })
    }
}

fn cgroup() -> BoxedStrategy<CgroupOptions> {
    let device = any::<(u32, [u64; 4])>().prop_map(|(weight, [read_bps, write_bps, read_iops, write_iops])| DeviceIo {
        weight,
        read_bps,
        write_bps,
        read_iops,
        write_iops,
    });
    (text(), any::<(u64, Option<u32>, bool, u32)>(), btree_map(text(), device, 0..2))
        .prop_map(|(parent, (cpu_period, swappiness, disables_oom_kill, io_weight), devices)| CgroupOptions {
            parent,
            cpu_period,
            swappiness,
            disables_oom_kill,
            io_weight,
            devices,
        })
        .boxed()
}

fn upload() -> BoxedStrategy<Upload> {
    let nested = (text(), text()).prop_map(|(directory, subpath)| UploadStorage::Nested { directory, subpath });
    let storage = prop_oneof![Just(UploadStorage::Private), Just(UploadStorage::PerNode), Just(UploadStorage::Shared), nested];
    ((text(), text(), text(), text()), any::<(bool, bool, u32, u64)>(), storage)
        .prop_map(|((project, source, digest, image), (is_file, read_only, baseline_chunks, overwrite_ms), storage)| Upload {
            project,
            source,
            digest,
            image,
            is_file,
            read_only,
            storage,
            baseline_chunks,
            overwrite_ms,
        })
        .boxed()
}

fn hook() -> BoxedStrategy<Hook> {
    (texts(), texts(), option::of(text()), option::of(text()))
        .prop_map(|(command, env, dir, user)| Hook { command, env, dir, user })
        .boxed()
}

fn mount() -> impl Strategy<Value = MountOptions> {
    (text(), any::<bool>(), texts()).prop_map(|(subpath, creates_source, tmpfs)| MountOptions { subpath, creates_source, tmpfs })
}

pub(super) fn container_names() -> impl Strategy<Value = ContainerNames> {
    let member =
        (any::<Ipv4Addr>(), texts(), any::<bool>()).prop_map(|(address, names, is_current)| MemberView { address, names, is_current });
    (any::<bool>(), vec(member, 0..3)).prop_map(|(is_direct, members)| ContainerNames { is_direct, members })
}
