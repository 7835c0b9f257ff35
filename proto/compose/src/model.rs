//! The typed model of a project after merging: every value is normalized and every name is
//! resolved.
//!
//! Fields have the names and meanings of the Compose specification. A field that Compose omits when
//! it is empty has a plain type; a field for which "unset" differs from "empty" is an `Option`.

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
    Attachment, Blkio, CredentialSpec, Dependency, Device, EnvFile, Healthcheck, Hook, HostEntry, Logging, ModelReference, Port, Provider,
    Rate, Service, Ulimit, Weight,
};

/// A map of strings.
pub type StringMap = BTreeMap<String, String>;
/// Environment variables. A variable without a value is unset in the container.
pub type Variables = BTreeMap<String, Option<String>>;
/// The values of `x-` keys, unprocessed.
pub type Extensions = BTreeMap<String, Value>;

/// Returns whether a value is empty, and therefore omitted from the output.
fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

/// Defines structs whose empty fields are omitted from the output, except those in an `always`
/// block.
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
                #[serde(skip_serializing_if = "crate::model::is_default")]
                pub $field: $kind,
            )*
            $($(
                #[doc = concat!("`", stringify!($kept), "`")]
                #[doc = ""]
                $(#[$kept_note])*
                pub $kept: $kept_kind,
            )*)?
            /// The `x-` keys.
            #[serde(rename = "#extensions", skip_serializing_if = "crate::model::is_default")]
            pub extensions: crate::model::Extensions,
        }
    )*};
}
use model;

model! {
    /// A project: its services and their shared resources.
    pub struct Project {
        networks: BTreeMap<String, Network>,
        volumes: BTreeMap<String, Volume>,
        secrets: BTreeMap<String, Secret>,
        configs: BTreeMap<String, Config>,
        models: BTreeMap<String, Model>,
        /// Services that are disabled because none of their profiles is active.
        #[serde(skip_serializing)]
        disabled: BTreeMap<String, Service>,
    } always {
        name: String,
        services: BTreeMap<String, Service>,
    }

    /// A network.
    pub struct Network {
        /// The network's actual name, as opposed to its key in the Compose file.
        name: String,
        driver: String,
        driver_opts: StringMap,
        external: bool,
        internal: bool,
        attachable: bool,
        labels: StringMap,
        enable_ipv4: Option<bool>,
        enable_ipv6: Option<bool>,
    } always {
        ipam: Ipam,
    }

    /// A network's IP address management settings.
    pub struct Ipam {
        driver: String,
        config: Vec<Pool>,
    }

    /// A range of addresses.
    pub struct Pool {
        subnet: String,
        gateway: String,
        ip_range: String,
        aux_addresses: StringMap,
    }

    /// A volume.
    pub struct Volume {
        /// The volume's actual name, as opposed to its key in the Compose file.
        name: String,
        driver: String,
        driver_opts: StringMap,
        external: bool,
        labels: StringMap,
    }

    /// A secret. Its content comes from `file` or from the variable named by `environment`.
    pub struct Secret {
        /// The secret's actual name, as opposed to its key in the Compose file.
        name: String,
        file: String,
        environment: String,
        external: bool,
        labels: StringMap,
        driver: String,
        driver_opts: StringMap,
        template_driver: String,
        /// The value of the variable named by `environment`. It is never printed.
        #[serde(skip_serializing)]
        content: Option<String>,
    }

    /// A config. Its content comes from `file`, `content`, or the variable named by `environment`.
    pub struct Config {
        /// The config's actual name, as opposed to its key in the Compose file.
        name: String,
        file: String,
        environment: String,
        content: String,
        external: bool,
        labels: StringMap,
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
