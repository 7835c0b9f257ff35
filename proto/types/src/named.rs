//! Named objects: passive data that users store under a name, such as tokens, secrets and volumes.
//!
//! All kinds share one table, one index, and the code to create, find and remove them. To add a
//! kind, add a variant to [`NamedContent`].

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::adoption::Adoption;
use crate::alert::{Alert, Channel, Silence};
use crate::backup::{BackupTarget, Repository};
use crate::host_use::HostTie;
use crate::release::{Preview, Release};
use crate::standby::StandbySet;
use crate::{
    Author, Certificate, FileKind, Issuer, Manifest, Meta, NamedId, RegistryCredentials, RoutingConfig, Tag, TokenRecord, VersionedFile,
    Volume,
};

/// An object that a user stores under a name.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Named {
    /// The object's version and timestamps.
    pub meta: Meta,
    /// The object's id.
    pub id: NamedId,
    /// The name, which cannot change. It is unique within its kind, except for per-node volumes.
    pub name: String,
    /// Labels.
    pub labels: BTreeMap<String, String>,
    /// The author and message of the last change.
    pub author: Author,
    /// The kind-specific data.
    pub content: NamedContent,
}

/// The kind-specific data of a named object. The variant cannot change.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum NamedContent {
    /// An access token, without its secret.
    Token(TokenRecord),
    /// A secret or a config.
    Value(VersionedFile),
    /// The metadata of a volume.
    Volume(Volume),
    /// A manifest in a repository of the cluster.
    Manifest(Manifest),
    /// A tag in a repository of the cluster.
    Tag(Tag),
    /// The credentials for an external registry.
    Login(RegistryCredentials),
    /// The TLS certificate for a route's domain name.
    Certificate(Box<Certificate>),
    /// An ACME server that issues route certificates.
    Issuer(Box<Issuer>),
    /// The cluster-wide routing settings.
    Routing(RoutingConfig),
    /// A place that stores backups.
    BackupTarget(Box<BackupTarget>),
    /// The record of a repository in a backup target.
    BackupRepository(Box<Repository>),
    /// A destination of notifications.
    Channel(Box<Channel>),
    /// An open or recently resolved alert.
    Alert(Box<Alert>),
    /// A suppression of notifications.
    Silence(Silence),
    /// A release of a stack.
    Release(Box<Release>),
    /// The record of a temporary stack.
    Preview(Preview),
    /// The record of an adoption of Docker's stacks.
    Adoption(Box<Adoption>),
    /// The record of volumes that have a standby. Its name is its ID.
    Standby(Box<StandbySet>),
    /// The node that has the host paths of a replica.
    HostTie(HostTie),
}

/// The kinds of named objects.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum NamedKind {
    /// Access tokens.
    Token,
    /// Secrets or configs.
    File(FileKind),
    /// Volumes.
    Volume,
    /// Manifests.
    Manifest,
    /// Tags.
    Tag,
    /// Credentials for external registries.
    Credentials,
    /// Certificates of routes.
    Certificate,
    /// ACME servers.
    Issuer,
    /// The cluster-wide routing settings.
    Routing,
    /// Backup targets.
    BackupTarget,
    /// The repositories in backup targets.
    BackupRepository,
    /// Notification channels.
    Channel,
    /// Alerts.
    Alert,
    /// Silences.
    Silence,
    /// Releases.
    Release,
    /// Previews.
    Preview,
    /// Adoptions.
    Adoption,
    /// The sets of volumes with a standby.
    Standby,
    /// The ties of replicas to their hosts.
    HostTie,
}

impl NamedContent {
    /// Returns the kind of the object.
    #[must_use]
    pub fn kind(&self) -> NamedKind {
        match self {
            Self::Token(_) => NamedKind::Token,
            Self::Value(values) => NamedKind::File(values.kind),
            Self::Volume(_) => NamedKind::Volume,
            Self::Manifest(_) => NamedKind::Manifest,
            Self::Tag(_) => NamedKind::Tag,
            Self::Login(_) => NamedKind::Credentials,
            Self::Certificate(_) => NamedKind::Certificate,
            Self::Issuer(_) => NamedKind::Issuer,
            Self::Routing(_) => NamedKind::Routing,
            Self::BackupTarget(_) => NamedKind::BackupTarget,
            Self::BackupRepository(_) => NamedKind::BackupRepository,
            Self::Channel(_) => NamedKind::Channel,
            Self::Alert(_) => NamedKind::Alert,
            Self::Silence(_) => NamedKind::Silence,
            Self::Release(_) => NamedKind::Release,
            Self::Preview(_) => NamedKind::Preview,
            Self::Adoption(_) => NamedKind::Adoption,
            Self::Standby(_) => NamedKind::Standby,
            Self::HostTie(_) => NamedKind::HostTie,
        }
    }
}

/// Defines an accessor for each variant.
macro_rules! only {
    ($($doc:literal $name:ident $kind:ident($type:ty);)+) => {
        impl NamedContent {
            $(
                #[doc = concat!($doc, ", if this object is of that kind.")]
                #[must_use]
                pub fn $name(&self) -> Option<&$type> {
                    if let Self::$kind(content) = self { Some(content) } else { None }
                }
            )+
        }
    };
}

only! {
    "Returns the token record" permit Token(TokenRecord);
    "Returns the secret or config" values Value(VersionedFile);
    "Returns the volume" volume Volume(Volume);
    "Returns the manifest" manifest Manifest(Manifest);
    "Returns the tag" tag Tag(Tag);
    "Returns the registry credentials" login Login(RegistryCredentials);
    "Returns the certificate" certificate Certificate(Certificate);
    "Returns the issuer" issuer Issuer(Issuer);
    "Returns the routing settings" routing Routing(RoutingConfig);
    "Returns the backup target" backup_target BackupTarget(BackupTarget);
    "Returns the backup repository" repository BackupRepository(Repository);
    "Returns the channel" channel Channel(Channel);
    "Returns the alert" alert Alert(Alert);
    "Returns the silence" silence Silence(Silence);
    "Returns the release" release Release(Release);
    "Returns the preview" preview Preview(Preview);
    "Returns the adoption" adoption Adoption(Adoption);
    "Returns the set of volumes" standby Standby(StandbySet);
    "Returns the tie to a host" host_tie HostTie(HostTie);
}

impl Named {
    /// Returns the lookup key within the object's kind. This is the name, except for per-node
    /// volumes.
    #[must_use]
    pub fn key(&self) -> String {
        self.content.volume().map_or_else(|| self.name.clone(), |volume| volume.key(&self.name))
    }

    /// Returns the latest version number of a secret or config, or 0 if there is none.
    #[must_use]
    pub fn latest_version(&self) -> u64 {
        self.content.values().and_then(VersionedFile::newest).map_or(0, |value| value.number)
    }
}

impl NamedKind {
    /// Returns the name of the kind as shown to users, as in `cluster token`.
    #[must_use]
    pub fn noun(self) -> &'static str {
        match self {
            Self::Token => "token",
            Self::File(kind) => kind.noun(),
            Self::Volume | Self::Standby => "volume",
            Self::Manifest => "manifest",
            Self::Tag => "image",
            Self::Credentials => "login",
            Self::Certificate => "certificate",
            Self::Issuer => "issuer",
            Self::Routing => "routing",
            Self::BackupTarget => "backup-target",
            Self::BackupRepository => "backup",
            Self::Channel => "channel",
            Self::Alert => "alert",
            Self::Silence => "silence",
            Self::Release => "release",
            Self::Preview => "preview",
            Self::Adoption => "adoption",
            Self::HostTie => "host-tie",
        }
    }
}
