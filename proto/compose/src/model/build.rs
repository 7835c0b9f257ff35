//! The `build` and `develop` sections of a service.

use std::collections::BTreeMap;

use super::{FileReference, Hook, HostEntry, StringMap, Ulimit, Variables, model};
use crate::value::Bytes;

model! {
    /// How the image of a service is built.
    pub struct Build {
        context: String,
        dockerfile: String,
        dockerfile_inline: String,
        entitlements: Vec<String>,
        args: Variables,
        provenance: String,
        sbom: String,
        ssh: Vec<String>,
        labels: StringMap,
        cache_from: Vec<String>,
        cache_to: Vec<String>,
        no_cache: bool,
        additional_contexts: StringMap,
        pull: bool,
        extra_hosts: Vec<HostEntry>,
        isolation: String,
        network: String,
        target: String,
        secrets: Vec<FileReference>,
        shm_size: Bytes,
        tags: Vec<String>,
        ulimits: BTreeMap<String, Ulimit>,
        platforms: Vec<String>,
        privileged: bool,
    }

    /// The settings for Compose's watch mode.
    pub struct Develop {
        watch: Vec<Watch>,
    }

    /// The action to take when files under one path change.
    pub struct Watch {
        target: String,
        include: Vec<String>,
        ignore: Vec<String>,
        initial_sync: bool,
    } always {
        path: String,
        action: String,
        exec: Hook,
    }
}
