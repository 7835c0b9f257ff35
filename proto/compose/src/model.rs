//! A project as all its files together say it: every value in its one form, every name resolved, nothing left to look up.
//!
//! The fields have the names of the Compose specification and mean what it says. A value that Compose prints only when it differs from nothing
//! is plain; one for which "not said" is another thing than "nothing" is an `Option`.

mod build;
mod deploy;
mod mount;
mod service;

use std::collections::BTreeMap;

use serde_json::Value;

pub use build::{Build, Develop, Watch};
pub use deploy::{
    Deploy, DeviceRequest, DiscreteResource, GenericResource, Limits, Placement, Preference, Reservations, Resources, RestartPolicy,
    UpdateConfig,
};
pub use mount::{BindOptions, FileReference, ImageOptions, Mount, TmpfsOptions, VolumeOptions};
pub use service::{
    Attachment, Blkio, CredentialSpec, Dependency, Device, EnvFile, Healthcheck, Hook, Host, Logging, ModelReference, Port, Provider, Rate,
    Service, Ulimit, Weight,
};

/// Names with texts.
pub type Names = BTreeMap<String, String>;
/// Variables with their values. One without a value is taken away, whatever the image says.
pub type Variables = BTreeMap<String, Option<String>>;
/// What stands under `x-` keys, as it is written.
pub type Extensions = BTreeMap<String, Value>;

/// Whether a value says nothing, so that it is not printed.
fn blank<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

/// Structs whose fields are left out of the print when they say nothing, except those behind `always`.
macro_rules! model {
    ($($(#[$about:meta])* pub struct $name:ident {
        $($(#[$note:meta])* $field:ident: $kind:ty,)*
    } $(always { $($(#[$kept_note:meta])* $kept:ident: $kept_kind:ty,)* })?)*) => {$(
        $(#[$about])*
        #[derive(Debug, Clone, Default, PartialEq, serde::Serialize, serde::Deserialize)]
        #[serde(default)]
        pub struct $name {
            $(
                #[doc = concat!("`", stringify!($field), "`")]
                #[doc = ""]
                $(#[$note])*
                #[serde(skip_serializing_if = "crate::model::blank")]
                pub $field: $kind,
            )*
            $($(
                #[doc = concat!("`", stringify!($kept), "`")]
                #[doc = ""]
                $(#[$kept_note])*
                pub $kept: $kept_kind,
            )*)?
            /// The `x-` keys.
            #[serde(rename = "#extensions", skip_serializing_if = "crate::model::blank")]
            pub extensions: crate::model::Extensions,
        }
    )*};
}
use model;

model! {
    /// A project: services and what they share.
    pub struct Project {
        networks: BTreeMap<String, Network>,
        volumes: BTreeMap<String, Volume>,
        secrets: BTreeMap<String, Secret>,
        configs: BTreeMap<String, Config>,
        models: BTreeMap<String, Model>,
        /// Services that are off, because none of their profiles is on.
        #[serde(skip_serializing)]
        disabled: BTreeMap<String, Service>,
    } always {
        name: String,
        services: BTreeMap<String, Service>,
    }

    /// A network.
    pub struct Network {
        /// Its name outside of the project.
        name: String,
        driver: String,
        driver_opts: Names,
        external: bool,
        internal: bool,
        attachable: bool,
        labels: Names,
        enable_ipv4: Option<bool>,
        enable_ipv6: Option<bool>,
    } always {
        ipam: Ipam,
    }

    /// Which addresses a network has.
    pub struct Ipam {
        driver: String,
        config: Vec<Pool>,
    }

    /// A range of addresses.
    pub struct Pool {
        subnet: String,
        gateway: String,
        ip_range: String,
        aux_addresses: Names,
    }

    /// A volume.
    pub struct Volume {
        /// Its name outside of the project.
        name: String,
        driver: String,
        driver_opts: Names,
        external: bool,
        labels: Names,
    }

    /// A secret. Its text is in `file` or in the variable that `environment` names.
    pub struct Secret {
        /// Its name outside of the project.
        name: String,
        file: String,
        environment: String,
        external: bool,
        labels: Names,
        driver: String,
        driver_opts: Names,
        template_driver: String,
        /// The value of the variable that `environment` names. It is never printed.
        #[serde(skip_serializing)]
        content: Option<String>,
    }

    /// A config. Its text is in `file`, in `content`, or in the variable that `environment` names.
    pub struct Config {
        /// Its name outside of the project.
        name: String,
        file: String,
        environment: String,
        content: String,
        external: bool,
        labels: Names,
        template_driver: String,
    }

    /// A language model.
    pub struct Model {
        name: String,
        model: String,
        context_size: i64,
        runtime_flags: Vec<String>,
    }
}
