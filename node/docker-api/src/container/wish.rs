//! Parses a container create request without doing any I/O. An unsupported Docker option is
//! rejected if ignoring it would change the container's behavior, and otherwise produces a warning.

mod config;
mod host;
mod mounts;
mod ports;
mod resources;

use cluster_standalone::{Image, Wish};
use cluster_types::TaskSpec;
use serde_json::{Value, json};

pub(crate) use config::Words;
pub(super) use host::{Host, unheeded};
pub(super) use mounts::add_anonymous;
pub(super) use resources::Resources;

use crate::wire::{Fault, go};
use config::Config;

/// A parsed request. Networks and volumes from other containers are not included, because they must
/// be looked up by name.
pub(super) struct Asked {
    pub(super) wish: Wish,
    pub(super) host: Host,
    pub(super) warnings: Vec<String>,
}

/// Parses the request body and merges in the image's defaults.
pub(super) fn read(body: &Value, name: &str, image: &Image) -> Result<Asked, Fault> {
    let given = go::field(body, "HostConfig");
    let (config, host) = (go::read::<Config>(body)?.over(&image.config)?, go::read::<Host>(given)?);
    let mut warnings = unheeded(given)?;
    let mut wish = Wish {
        name: name.trim_start_matches('/').to_owned(),
        image: config.image.clone(),
        image_id: image.id.clone(),
        spec: TaskSpec { container: config.spec(&image.digest)?, ..TaskSpec::default() },
        ports: ports::read(&host, &config.exposed_ports, &mut warnings)?,
        input_once: config.stdin_once,
        ..Wish::default()
    };
    host.apply(&mut wish, &mut warnings)?;
    mounts::add(&host, &mut wish, &mut warnings)?;
    go::read::<Resources>(given)?.apply(&mut wish)?;
    wish.given = json!({ "Config": config, "HostConfig": given });
    Ok(Asked { wish, host, warnings })
}

#[cfg(test)]
mod tests;
