//! Parses a container create request without doing any I/O. An unsupported Docker option is
//! rejected if ignoring it would change the container's behavior, and otherwise produces a warning.

mod config;
mod host;
mod mounts;
mod ports;
mod resources;

use cluster_standalone::{ImageConfig, StandaloneSpec};
use cluster_types::TaskSpec;
use serde_json::{Value, json};

pub(crate) use config::CommandLine;
pub(crate) use host::unsupported;
pub(super) use host::{HostConfig, check_unsupported, check_volume_driver};
pub(super) use mounts::add_anonymous;
pub(super) use resources::Resources;

use crate::wire::{ApiError, go, spelling};
use config::Config;

/// A parsed request. It does not include networks or `--volumes-from` mounts, because the caller
/// must look those up by name.
pub(crate) struct CreateRequest {
    pub(crate) desired: StandaloneSpec,
    pub(super) host: HostConfig,
    pub(crate) warnings: Vec<String>,
}

/// Parses the request body and merges in the defaults of the image, which has that ID and digest.
pub(crate) fn parse(body: &Value, name: &str, (image, id, digest): (&ImageConfig, &str, &str)) -> Result<CreateRequest, ApiError> {
    let given = &spelling::canonical(go::field(body, "HostConfig"));
    let (config, host) = (go::read::<Config>(body)?.merge_image(image)?, go::read::<HostConfig>(given)?);
    let mut warnings = check_unsupported(given)?;
    let mut desired = StandaloneSpec {
        name: name.trim_start_matches('/').to_owned(),
        image: config.image.clone(),
        image_id: id.to_owned(),
        spec: TaskSpec { container: config.spec(digest)?, ..TaskSpec::default() },
        ports: ports::read(&host, &config.exposed_ports, &mut warnings)?,
        input_once: config.stdin_once,
        ..StandaloneSpec::default()
    };
    host.apply(&mut desired, &mut warnings)?;
    mounts::add(&host, &mut desired)?;
    go::read::<Resources>(given)?.apply(&mut desired)?;
    desired.given = json!({ "Config": config, "HostConfig": given });
    Ok(CreateRequest { desired, host, warnings })
}

#[cfg(test)]
mod tests;
