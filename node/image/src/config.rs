//! Parses an image's configuration file. The OCI and Docker formats are the same.

use std::collections::BTreeMap;

use cluster_oci::Digest;
use serde::Deserialize;

use crate::error::ImageError;
use crate::image::ImageConfig;
use crate::limits::{MAX_CONFIG_BYTES, MAX_LAYERS};
use crate::platform;

/// The parts of a configuration file that the store uses.
#[derive(Debug)]
pub(crate) struct ParsedConfig {
    pub(crate) created: Option<String>,
    pub(crate) config: ImageConfig,
    /// Digests of the uncompressed layers, lowest first.
    pub(crate) diff_ids: Vec<Digest>,
}

#[derive(Deserialize)]
struct ConfigFile {
    #[serde(default)]
    architecture: String,
    #[serde(default)]
    os: String,
    created: Option<String>,
    config: Option<ConfigSection>,
    rootfs: RootFs,
}

#[derive(Deserialize)]
struct RootFs {
    diff_ids: Vec<Digest>,
}

/// The `config` section. Docker writes `null` for unset fields.
#[derive(Deserialize, Default)]
#[serde(rename_all = "PascalCase", default)]
struct ConfigSection {
    user: Option<String>,
    env: Option<Vec<String>>,
    entrypoint: Option<Vec<String>>,
    cmd: Option<Vec<String>>,
    working_dir: Option<String>,
    stop_signal: Option<String>,
    exposed_ports: Option<BTreeMap<String, serde_json::Value>>,
    volumes: Option<BTreeMap<String, serde_json::Value>>,
    labels: Option<BTreeMap<String, String>>,
    healthcheck: Option<serde_json::Value>,
}

/// Parses a configuration, and rejects it if it is for another platform.
pub(crate) fn parse(bytes: &[u8]) -> Result<ParsedConfig, ImageError> {
    let refuse = |reason: String| ImageError::Manifest { what: "configuration", reason };
    if bytes.len() as u64 > MAX_CONFIG_BYTES {
        return Err(refuse(format!("it is larger than {MAX_CONFIG_BYTES} bytes")));
    }
    let file: ConfigFile = serde_json::from_slice(bytes).map_err(|error| refuse(error.to_string()))?;
    if !platform::matches_host(&file.os, &file.architecture) {
        return Err(platform::mismatch_error(format!("{}/{}", file.os, file.architecture)));
    }
    if file.rootfs.diff_ids.is_empty() {
        return Err(refuse("it has no layers, so there is nothing to run".to_owned()));
    }
    if file.rootfs.diff_ids.len() > MAX_LAYERS {
        return Err(refuse(format!("it has more than {MAX_LAYERS} layers")));
    }
    let config = file.config.unwrap_or_default().into();
    Ok(ParsedConfig { created: file.created, config, diff_ids: file.rootfs.diff_ids })
}

/// Parses the section that describes how to run the image. An invalid section yields the defaults.
pub(crate) fn parse_section(settings: &serde_json::Value) -> ImageConfig {
    ConfigSection::deserialize(settings).unwrap_or_default().into()
}

impl From<ConfigSection> for ImageConfig {
    fn from(section: ConfigSection) -> Self {
        let keys = |map: Option<BTreeMap<String, serde_json::Value>>| map.unwrap_or_default().into_keys().collect();
        Self {
            entrypoint: section.entrypoint.unwrap_or_default(),
            cmd: section.cmd.unwrap_or_default(),
            env: section.env.unwrap_or_default(),
            workdir: section.working_dir.unwrap_or_default(),
            user: section.user.unwrap_or_default(),
            stop_signal: section.stop_signal.filter(|signal| !signal.is_empty()),
            exposed_ports: keys(section.exposed_ports),
            volumes: keys(section.volumes),
            labels: section.labels.unwrap_or_default(),
            healthcheck: section.healthcheck.filter(|value| !value.is_null()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use serde_json::json;

    fn text(os: &str, diff_ids: &[Digest]) -> Vec<u8> {
        let arch = platform::architecture();
        let config = json!({"Cmd": ["/bin/sh"], "Env": null, "ExposedPorts": {"80/tcp": {}}, "StopSignal": ""});
        json!({"architecture": arch, "os": os, "config": config, "rootfs": {"type": "layers", "diff_ids": diff_ids}}).to_string().into()
    }

    #[test]
    fn a_docker_configuration_is_read() {
        let layer = Digest::sha256(b"layer");
        let parsed = parse(&text("linux", std::slice::from_ref(&layer))).unwrap();
        assert_eq!(parsed.diff_ids, [layer]);
        assert_eq!((parsed.config.cmd, parsed.config.exposed_ports), (vec!["/bin/sh".to_owned()], vec!["80/tcp".to_owned()]));
        assert_eq!(parsed.config.stop_signal, None);
    }

    #[test]
    fn other_platforms_and_empty_images_are_refused() {
        assert!(matches!(parse(&text("windows", &[Digest::sha256(b"")])), Err(ImageError::Platform { .. })));
        assert!(matches!(parse(&text("linux", &[])), Err(ImageError::Manifest { .. })));
        let many: Vec<_> = (0..=MAX_LAYERS).map(|n| Digest::sha256(&n.to_le_bytes())).collect();
        assert!(matches!(parse(&text("linux", &many)), Err(ImageError::Manifest { .. })));
    }

    proptest! {
        #[test]
        fn reading_never_panics(bytes: Vec<u8>) {
            let _ = parse(&bytes);
        }
    }
}
