//! Conversions for named objects. Secret fields are never included.

use cluster_types::adoption::{Adoption, Home};
use cluster_types::volume::{VolumeDirectory, VolumeInventory};
use cluster_types::{AccessLevel, Id, Named, NamedContent, Payload, RegistryCredentials, TokenRecord, Volume};

use super::{FieldError, optional_timestamp, parsed, required, same_values, to_map, variant};
use crate::pb;

same_values!(AccessLevel, pb::Access: Read = Read, Deploy = Deploy, Operator = Operate);

impl From<&Named> for pb::Named {
    fn from(named: &Named) -> Self {
        Self {
            meta: Some((&named.meta).into()),
            id: named.id.to_string(),
            name: named.name.clone(),
            labels: to_map(&named.labels),
            author: Some((&named.author).into()),
            content: Some((&named.content).into()),
        }
    }
}

impl TryFrom<pb::Named> for Named {
    type Error = FieldError;

    fn try_from(named: pb::Named) -> Result<Self, FieldError> {
        Ok(Self {
            meta: required("meta", named.meta)?,
            id: parsed("id", &named.id)?,
            name: named.name,
            labels: named.labels.into_iter().collect(),
            author: named.author.map(Into::into).unwrap_or_default(),
            content: required("content", named.content)?,
        })
    }
}

impl From<&NamedContent> for pb::named::Content {
    fn from(content: &NamedContent) -> Self {
        match content {
            NamedContent::Token(permit) => {
                let (expires_ms, limits) = (permit.expires.map(|at| at.0), permit.limits.as_ref().map(Into::into));
                Self::Token(pb::Permit { access: pb::Access::from(permit.access).into(), expires_ms, limits })
            }
            NamedContent::Value(values) => Self::Value(values.into()),
            NamedContent::Volume(volume) => Self::Volume(volume.into()),
            NamedContent::Manifest(manifest) => Self::Manifest(manifest.into()),
            NamedContent::Tag(tag) => Self::Tag(tag.into()),
            NamedContent::Login(login) => {
                Self::Login(pb::Login { user: login.user.clone(), helper: login.helper.clone().unwrap_or_default() })
            }
            NamedContent::Certificate(certificate) => Self::Certificate((&**certificate).into()),
            NamedContent::Issuer(issuer) => Self::Issuer((&**issuer).into()),
            NamedContent::Routing(routing) => Self::Routing(routing.into()),
            NamedContent::BackupTarget(target) => Self::BackupTarget((&**target).into()),
            NamedContent::BackupRepository(repository) => Self::BackupRepository((&**repository).into()),
            NamedContent::Channel(channel) => Self::Channel((&**channel).into()),
            NamedContent::Alert(alert) => Self::Alert((&**alert).into()),
            NamedContent::Silence(silence) => Self::Silence(silence.into()),
            NamedContent::Release(release) => Self::Release((&**release).into()),
            NamedContent::Preview(preview) => Self::Preview(preview.into()),
            NamedContent::Standby(set) => Self::Standby((&**set).into()),
            NamedContent::HostTie(tie) => {
                Self::HostTie(pb::HostTie { node: tie.node.to_string(), paths: tie.paths.iter().cloned().collect() })
            }
            NamedContent::Adoption(adoption) => Self::Adoption(pb::Adoption { plan: Vec::new(), ..(&**adoption).into() }),
        }
    }
}

impl TryFrom<pb::named::Content> for NamedContent {
    type Error = FieldError;

    fn try_from(content: pb::named::Content) -> Result<Self, FieldError> {
        match content {
            pb::named::Content::Token(permit) => {
                let access = variant::<pb::Access, _>("access", permit.access)?;
                let (expires, limits) = (optional_timestamp(permit.expires_ms), permit.limits.map(Into::into));
                Ok(Self::Token(TokenRecord { access, digest: [0; 32], expires, limits }))
            }
            pb::named::Content::Value(values) => Ok(Self::Value(values.try_into()?)),
            pb::named::Content::Volume(volume) => Ok(Self::Volume(volume.try_into()?)),
            pb::named::Content::Manifest(manifest) => Ok(Self::Manifest(manifest.into())),
            pb::named::Content::Tag(tag) => Ok(Self::Tag(tag.try_into()?)),
            pb::named::Content::Login(login) => {
                let helper = Some(login.helper).filter(|helper| !helper.is_empty());
                Ok(Self::Login(RegistryCredentials { user: login.user, password: Payload::default(), helper, token_server: None }))
            }
            pb::named::Content::Certificate(certificate) => Ok(Self::Certificate(Box::new(certificate.into()))),
            pb::named::Content::Issuer(issuer) => Ok(Self::Issuer(Box::new(issuer.try_into()?))),
            pb::named::Content::Routing(routing) => Ok(Self::Routing(routing.try_into()?)),
            pb::named::Content::Adoption(adoption) => Ok(Self::Adoption(Box::new(adoption.try_into()?))),
            pb::named::Content::Channel(_)
            | pb::named::Content::Alert(_)
            | pb::named::Content::Silence(_)
            | pb::named::Content::Release(_)
            | pb::named::Content::Standby(_)
            | pb::named::Content::HostTie(_)
            | pb::named::Content::Preview(_) => Err(FieldError::new("content", "is only a description of the stored object")),
            pb::named::Content::BackupTarget(_) | pb::named::Content::BackupRepository(_) => {
                Err(FieldError::new("content", "is incomplete without its keys, which are never sent"))
            }
        }
    }
}

impl From<&cluster_types::standby::StandbySet> for pb::Standby {
    fn from(set: &cluster_types::standby::StandbySet) -> Self {
        Self {
            volumes: set.volumes.keys().cloned().collect(),
            state: set.state().to_owned(),
            node: id_text(set.pair.standby),
            max_loss_ms: super::millis(set.pair.max_loss),
            error: set.error.clone().unwrap_or_default(),
            ..Self::default()
        }
    }
}

impl From<&Adoption> for pb::Adoption {
    fn from(adoption: &Adoption) -> Self {
        let Adoption { step, stacks, volumes, reversed_by, error, plan, homes } = adoption.clone();
        let home = |Home { host, paths, is_observed }| pb::AdoptedHome { host, paths: paths.into_iter().collect(), is_observed };
        let homes = homes.into_iter().map(|(name, it)| (name, home(it))).collect();
        let (stacks, volumes) = (stacks.into_iter().collect(), volumes.into_iter().collect());
        Self { step: step.word().to_owned(), stacks, volumes, reversed_by, error, plan: plan.bytes().to_vec(), homes }
    }
}

impl TryFrom<pb::Adoption> for Adoption {
    type Error = FieldError;

    fn try_from(pb::Adoption { step, stacks, volumes, reversed_by, error, plan, homes }: pb::Adoption) -> Result<Self, FieldError> {
        let home = |pb::AdoptedHome { host, paths, is_observed }| Home { host, paths: paths.into_iter().collect(), is_observed };
        let homes = homes.into_iter().map(|(name, it)| (name, home(it))).collect();
        let (stacks, volumes) = (stacks.into_iter().collect(), volumes.into_iter().collect());
        Ok(Self { step: parsed("step", &step)?, stacks, volumes, reversed_by, error, plan: plan.into(), homes })
    }
}

impl From<&Volume> for pb::Volume {
    fn from(volume: &Volume) -> Self {
        let (node, generation) = (id_text(volume.node), id_text(volume.generation));
        let Volume { each_node, is_missing, .. } = *volume;
        Self { node, each_node, options: to_map(&volume.options), generation, is_missing, ..Self::default() }
    }
}

impl TryFrom<pb::Volume> for Volume {
    type Error = FieldError;

    fn try_from(volume: pb::Volume) -> Result<Self, FieldError> {
        let node = if volume.node.is_empty() { None } else { Some(parsed("node", &volume.node)?) };
        let (each_node, generation, is_missing) = (volume.each_node, volume.generation.parse().ok(), volume.is_missing);
        Ok(Self { node, each_node, options: volume.options.into_iter().collect(), generation, is_missing, ..Self::default() })
    }
}

impl From<VolumeInventory> for pb::VolumeInventory {
    fn from(inventory: VolumeInventory) -> Self {
        let convert = |(name, VolumeDirectory { generation, is_standalone, is_replicated, containers })| {
            (name, pb::VolumeDirectory { generation: id_text(generation), is_standalone, is_replicated, containers })
        };
        Self { directories: inventory.directories.into_iter().map(convert).collect(), spare_bytes: inventory.spare_bytes }
    }
}

impl From<pb::VolumeInventory> for VolumeInventory {
    fn from(inventory: pb::VolumeInventory) -> Self {
        let convert = |(name, pb::VolumeDirectory { generation, is_standalone, is_replicated, containers })| {
            (name, VolumeDirectory { generation: generation.parse().ok(), is_standalone, is_replicated, containers })
        };
        Self { directories: inventory.directories.into_iter().map(convert).collect(), spare_bytes: inventory.spare_bytes }
    }
}

/// Returns the text of an ID, which is empty if there is none.
pub(super) fn id_text<K>(id: Option<Id<K>>) -> String {
    id.map(|id| id.to_string()).unwrap_or_default()
}
