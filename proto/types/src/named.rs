//! Named objects: what users keep under a name and nothing follows from by itself. One table, one index and one way to make, find and remove
//! them serve all kinds; a further kind is a variant of [`Content`] with its type.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::{Author, Certificate, Issuer, Login, Manifest, Meta, NamedId, Permit, Routing, Tag, ValueKind, Values, Volume};

/// What a user keeps under a name.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Named {
    /// Version and times.
    pub meta: Meta,
    /// Its id.
    pub id: NamedId,
    /// Unique among its kind, but for volumes that each node has. Cannot change.
    pub name: String,
    /// Labels.
    pub labels: BTreeMap<String, String>,
    /// Who wrote it last, and why.
    pub author: Author,
    /// What it is.
    pub content: Content,
}

/// What a named object is. The variant cannot change.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Content {
    /// An access token, but for its secret.
    Token(Permit),
    /// A secret or a config.
    Value(Values),
    /// A volume, but for its data.
    Volume(Volume),
    /// A manifest in a repository of the cluster.
    Manifest(Manifest),
    /// A tag in a repository of the cluster.
    Tag(Tag),
    /// A user of a registry outside.
    Login(Login),
    /// The certificate for a name of routes.
    Certificate(Box<Certificate>),
    /// An authority that such certificates are ordered from.
    Issuer(Box<Issuer>),
    /// What holds for all routes.
    Routing(Routing),
}

/// The kinds of named objects.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum NamedKind {
    /// Access tokens.
    Token,
    /// Secrets, or configs.
    Value(ValueKind),
    /// Volumes.
    Volume,
    /// Manifests.
    Manifest,
    /// Tags.
    Tag,
    /// Users of registries outside.
    Login,
    /// Certificates of routes.
    Certificate,
    /// Authorities for these.
    Issuer,
    /// What holds for all routes.
    Routing,
}

impl Content {
    /// Its kind.
    #[must_use]
    pub fn kind(&self) -> NamedKind {
        match self {
            Self::Token(_) => NamedKind::Token,
            Self::Value(values) => NamedKind::Value(values.kind),
            Self::Volume(_) => NamedKind::Volume,
            Self::Manifest(_) => NamedKind::Manifest,
            Self::Tag(_) => NamedKind::Tag,
            Self::Login(_) => NamedKind::Login,
            Self::Certificate(_) => NamedKind::Certificate,
            Self::Issuer(_) => NamedKind::Issuer,
            Self::Routing(_) => NamedKind::Routing,
        }
    }
}

/// What each kind alone has.
macro_rules! only {
    ($($doc:literal $name:ident $kind:ident($type:ty);)+) => {
        impl Content {
            $(
                #[doc = concat!($doc, ", when it is one.")]
                #[must_use]
                pub fn $name(&self) -> Option<&$type> {
                    if let Self::$kind(content) = self { Some(content) } else { None }
                }
            )+
        }
    };
}

only! {
    "The access token" permit Token(Permit);
    "The secret or config" values Value(Values);
    "The volume" volume Volume(Volume);
    "The manifest" manifest Manifest(Manifest);
    "The tag" tag Tag(Tag);
    "The user of a registry" login Login(Login);
    "The certificate" certificate Certificate(Certificate);
    "The authority" issuer Issuer(Issuer);
    "What holds for all routes" routing Routing(Routing);
}

impl Named {
    /// What it is found by among its kind: its name, but for volumes that each node has.
    #[must_use]
    pub fn key(&self) -> String {
        self.content.volume().map_or_else(|| self.name.clone(), |volume| volume.key(&self.name))
    }

    /// The number of the newest version; 0 where there is none.
    #[must_use]
    pub fn newest(&self) -> u64 {
        self.content.values().and_then(Values::newest).map_or(0, |value| value.number)
    }
}

impl NamedKind {
    /// The noun for people, as in `cluster token`.
    #[must_use]
    pub fn noun(self) -> &'static str {
        match self {
            Self::Token => "token",
            Self::Value(kind) => kind.noun(),
            Self::Volume => "volume",
            Self::Manifest => "manifest",
            Self::Tag => "image",
            Self::Login => "login",
            Self::Certificate => "certificate",
            Self::Issuer => "issuer",
            Self::Routing => "routing",
        }
    }
}
