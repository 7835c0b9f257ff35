//! Conversions for the settings and the DNS names of containers from Compose files.

use cluster_types::{
    CgroupOptions, ComposeOptions, ContainerNames, DeviceIo, Hook, JoinedNamespaces, MemberView, MountOptions, Upload, UploadStorage,
};

use super::network::port;
use super::{FieldError, parsed, to_map};
use crate::pb;
use crate::pb::upload::Storage;

impl From<&ComposeOptions> for pb::ComposeOptions {
    fn from(options: &ComposeOptions) -> Self {
        let mount = |(target, options): (&String, &MountOptions)| {
            let MountOptions { subpath, creates_source, tmpfs } = options.clone();
            (target.clone(), pb::MountOptions { subpath, creates_source, tmpfs })
        };
        Self {
            container_prefix: options.container_prefix.clone(),
            fixed_name: options.fixed_name.clone(),
            network_names: options.network_names.iter().cloned().collect(),
            links: to_map(&options.links),
            unset_env: options.unset_env.iter().cloned().collect(),
            replaces_unhealthy: options.replaces_unhealthy,
            traffic_ports: options.traffic_ports.iter().copied().map(u32::from).collect(),
            cpu_shares: options.cpu_shares,
            cpuset: options.cpuset.clone(),
            memory_and_swap: options.memory_and_swap,
            oom_score: options.oom_score,
            mounts: options.mounts.iter().map(mount).collect(),
            cgroup: (options.cgroup != CgroupOptions::default()).then(|| options.cgroup.clone().into()),
            uploads: options.uploads.iter().map(|(target, upload)| (target.clone(), upload.clone().into())).collect(),
            post_start: options.post_start.iter().cloned().map(Into::into).collect(),
            pre_stop: options.pre_stop.iter().cloned().map(Into::into).collect(),
            joins: options.joins.clone().map(|JoinedNamespaces { service, pid, ipc }| pb::JoinedNamespaces { service, pid, ipc }),
        }
    }
}

impl TryFrom<pb::ComposeOptions> for ComposeOptions {
    type Error = FieldError;

    fn try_from(options: pb::ComposeOptions) -> Result<Self, FieldError> {
        let mount =
            |(target, pb::MountOptions { subpath, creates_source, tmpfs })| (target, MountOptions { subpath, creates_source, tmpfs });
        Ok(Self {
            retired: (),
            container_prefix: options.container_prefix,
            fixed_name: options.fixed_name,
            network_names: options.network_names.into_iter().collect(),
            links: options.links.into_iter().collect(),
            unset_env: options.unset_env.into_iter().collect(),
            replaces_unhealthy: options.replaces_unhealthy,
            traffic_ports: options.traffic_ports.into_iter().map(|number| port("traffic_ports", number)).collect::<Result<_, _>>()?,
            cpu_shares: options.cpu_shares,
            cpuset: options.cpuset,
            memory_and_swap: options.memory_and_swap,
            oom_score: options.oom_score,
            mounts: options.mounts.into_iter().map(mount).collect(),
            cgroup: options.cgroup.map(Into::into).unwrap_or_default(),
            uploads: options
                .uploads
                .into_iter()
                .map(|(target, upload)| Ok((target, upload.try_into()?)))
                .collect::<Result<_, FieldError>>()?,
            post_start: options.post_start.into_iter().map(Into::into).collect(),
            pre_stop: options.pre_stop.into_iter().map(Into::into).collect(),
            joins: options.joins.map(|pb::JoinedNamespaces { service, pid, ipc }| JoinedNamespaces { service, pid, ipc }),
        })
    }
}

impl From<CgroupOptions> for pb::CgroupOptions {
    fn from(options: CgroupOptions) -> Self {
        let CgroupOptions { parent, cpu_period, swappiness, disables_oom_kill, io_weight, devices } = options;
        let device = |(path, DeviceIo { weight, read_bps, write_bps, read_iops, write_iops })| {
            (path, pb::DeviceIo { weight, read_bps, write_bps, read_iops, write_iops })
        };
        Self { parent, cpu_period, swappiness, disables_oom_kill, io_weight, devices: devices.into_iter().map(device).collect() }
    }
}

impl From<pb::CgroupOptions> for CgroupOptions {
    fn from(options: pb::CgroupOptions) -> Self {
        let pb::CgroupOptions { parent, cpu_period, swappiness, disables_oom_kill, io_weight, devices } = options;
        let device = |(path, pb::DeviceIo { weight, read_bps, write_bps, read_iops, write_iops })| {
            (path, DeviceIo { weight, read_bps, write_bps, read_iops, write_iops })
        };
        Self { parent, cpu_period, swappiness, disables_oom_kill, io_weight, devices: devices.into_iter().map(device).collect() }
    }
}

impl From<Hook> for pb::Hook {
    fn from(Hook { command, env, dir, user }: Hook) -> Self {
        Self { command, env, dir, user }
    }
}

impl From<pb::Hook> for Hook {
    fn from(pb::Hook { command, env, dir, user }: pb::Hook) -> Self {
        Self { command, env, dir, user }
    }
}

impl From<Upload> for pb::Upload {
    fn from(Upload { project, source, digest, image, is_file, read_only, storage, baseline_chunks, overwrite_ms }: Upload) -> Self {
        let (storage, (directory, subpath)) = match storage {
            UploadStorage::Private => (Storage::Private, Default::default()),
            UploadStorage::PerNode => (Storage::PerNode, Default::default()),
            UploadStorage::Shared => (Storage::Shared, Default::default()),
            UploadStorage::Nested { directory, subpath } => (Storage::Nested, (directory, subpath)),
        };
        Self {
            project,
            source,
            digest,
            image,
            is_file,
            read_only,
            storage: storage.into(),
            directory,
            subpath,
            baseline_chunks,
            overwrite_ms,
        }
    }
}

impl TryFrom<pb::Upload> for Upload {
    type Error = FieldError;

    fn try_from(upload: pb::Upload) -> Result<Self, FieldError> {
        let pb::Upload { project, source, digest, image, is_file, read_only, storage, directory, subpath, baseline_chunks, overwrite_ms } =
            upload;
        let storage = match Storage::try_from(storage).map_err(|_| FieldError::new("uploads.storage", "is not a known value"))? {
            Storage::Private => UploadStorage::Private,
            Storage::PerNode => UploadStorage::PerNode,
            Storage::Shared => UploadStorage::Shared,
            Storage::Nested => UploadStorage::Nested { directory, subpath },
        };
        Ok(Self { project, source, digest, image, is_file, read_only, storage, baseline_chunks, overwrite_ms })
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
