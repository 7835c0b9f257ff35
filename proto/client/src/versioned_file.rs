//! Views of secrets and configs: their versions and the services that use them, but never their
//! content.

use std::marker::PhantomData;

use cluster_api::{FieldError, pb};
use cluster_types::{FileKind, Named, VersionedFile};
use serde_json::{Value as Json, json};

use crate::client::Client;
use crate::failure::Failure;
use crate::inspect::rfc3339;
use crate::resource::Resource;

/// Selects secrets or configs at the type level.
pub trait VersionedFileResource: Send + Sync + 'static {
    /// The selected kind.
    const KIND: FileKind;
    /// The name of this kind in messages.
    const NOUN: &'static str;
    /// The hint to show when a name is not found and no similar name exists.
    const FIX: &'static str;
}

/// The marker type for secrets.
#[derive(Debug, Clone, Copy)]
pub struct Secret;
/// The marker type for configs.
#[derive(Debug, Clone, Copy)]
pub struct Config;

impl VersionedFileResource for Secret {
    const KIND: FileKind = FileKind::Secret;
    const NOUN: &'static str = "secret";
    const FIX: &'static str = "list secrets: cluster secret ls     or create it: cluster secret create NAME FILE";
}

impl VersionedFileResource for Config {
    const KIND: FileKind = FileKind::Config;
    const NOUN: &'static str = "config";
    const FIX: &'static str = "list configs: cluster config ls     or create it: cluster config create NAME FILE";
}

/// A secret or config without its content.
#[derive(Debug, Clone, PartialEq)]
pub struct VersionedFileView<K> {
    /// The stored object, with the content of its versions removed.
    pub named: Named,
    /// The versions, extracted from `named`.
    pub values: VersionedFile,
    /// The size of each version.
    pub sizes: Vec<u64>,
    /// The services that use this secret or config, each with the number of the version that it
    /// uses.
    pub users: Vec<(String, u64)>,
    noun: PhantomData<K>,
}

impl<K: VersionedFileResource> TryFrom<pb::Named> for VersionedFileView<K> {
    type Error = FieldError;

    fn try_from(named: pb::Named) -> Result<Self, FieldError> {
        let (sizes, users) = match &named.content {
            Some(pb::named::Content::Value(values)) => (
                values.versions.iter().map(|version| version.size).collect(),
                values.users.iter().map(|user| (user.service.clone(), user.number)).collect(),
            ),
            _ => Default::default(),
        };
        let named = Named::try_from(named)?;
        let values = named.content.values().cloned().ok_or_else(|| FieldError::new("content", format!("is not a {}", K::NOUN)))?;
        Ok(Self { named, values, sizes, users, noun: PhantomData })
    }
}

impl<K: VersionedFileResource> Resource for VersionedFileView<K> {
    type Message = pb::Named;
    const NOUN: &'static str = K::NOUN;
    const FIX: &'static str = K::FIX;

    async fn page(client: &Client, reference: String, page_token: String) -> Result<(Vec<pb::Named>, String), Failure> {
        let kind = pb::ValueKind::from(K::KIND).into();
        let page = client.read(client.control().list_values(pb::ListValuesRequest { kind, reference, page_token })).await?;
        Ok((page.items, page.next_page_token))
    }

    fn name(&self) -> &str {
        &self.named.name
    }
}

impl<K: VersionedFileResource> VersionedFileView<K> {
    /// Returns the number of the latest version.
    pub fn latest_version(&self) -> u64 {
        self.values.newest().map_or(0, |value| value.number)
    }

    /// Returns the size of the latest version.
    pub fn size(&self) -> u64 {
        self.sizes.last().copied().unwrap_or_default()
    }

    /// Renders Docker's JSON object, with extra keys for versions and services.
    pub fn inspect(&self) -> Json {
        let version = |(value, size): (&cluster_types::FileVersion, &u64)| json!({ "Number": value.number, "CreatedAt": rfc3339(value.at), "By": value.author.by, "Message": value.author.message, "Size": size });
        let mut spec = json!({ "Name": self.named.name, "Labels": self.named.labels });
        if self.values.is_template {
            spec["Templating"] = json!({ "Name": "golang" });
        }
        json!({
            "ID": self.named.id.to_string(),
            "Version": { "Index": self.named.meta.version.0 },
            "CreatedAt": rfc3339(self.named.meta.created),
            "UpdatedAt": rfc3339(self.named.meta.updated),
            "Spec": spec,
            "Versions": self.values.versions.iter().zip(&self.sizes).map(version).collect::<Vec<_>>(),
            "Services": self.users.iter().map(|(name, number)| json!({ "Name": name, "Version": number })).collect::<Vec<_>>(),
        })
    }
}
