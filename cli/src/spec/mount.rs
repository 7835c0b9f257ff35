//! Parses `--mount`, such as `type=bind,source=/data,target=/data,readonly` or
//! `source=data,target=/data`.

use std::collections::BTreeMap;

use cluster_client::spec::value;
use cluster_types::{Mount, MountKind, MountSharing, VolumeMount};

#[derive(Default)]
struct MountOptions {
    kind: Option<String>,
    source: Option<String>,
    target: Option<String>,
    read_only: bool,
    size: Option<u64>,
    mode: Option<u32>,
    volume: VolumeMount,
    sharing: MountSharing,
}

/// Parses a mount in Docker's syntax.
pub(crate) fn mount(text: &str) -> Result<Mount, String> {
    let mut parts = MountOptions::default();
    for part in fields(text) {
        parts.set(&part)?;
    }
    let target = parts.target.clone().ok_or_else(|| format!("`{text}` has no target"))?;
    Ok(Mount { read_only: parts.read_only, sharing: parts.sharing, kind: parts.kind(text)?, target })
}

/// Splits at commas. As in Docker, a quoted field may contain commas:
/// `"volume-opt=o=addr=10.0.0.1,rw"`.
fn fields(text: &str) -> Vec<String> {
    let (mut parts, mut quoted) = (vec![String::new()], false);
    for c in text.chars() {
        match c {
            '"' => quoted = !quoted,
            ',' if !quoted => parts.push(String::new()),
            c => parts.last_mut().into_iter().for_each(|part| part.push(c)),
        }
    }
    parts
}

impl MountOptions {
    fn set(&mut self, part: &str) -> Result<(), String> {
        let (key, value) = part.split_once('=').map_or((part, None), |(key, value)| (key, Some(value)));
        let given = || value.map(str::to_owned).ok_or_else(|| format!("`{key}` needs a value"));
        match key.trim().to_ascii_lowercase().as_str() {
            "type" => self.kind = Some(given()?.to_ascii_lowercase()),
            "source" | "src" => self.source = Some(given()?),
            "target" | "destination" | "dst" => self.target = Some(given()?),
            "readonly" | "ro" => self.read_only = parse_bool(value)?,
            "tmpfs-size" => self.size = Some(value::bytes(&given()?)?),
            "tmpfs-mode" => self.mode = Some(octal(&given()?)?),
            "volume-nocopy" => self.volume.no_copy = parse_bool(value)?,
            "volume-driver" => drop(driver(&given()?)?),
            "volume-opt" => drop(insert(&mut self.volume.options, &given()?)?),
            "volume-label" => drop(insert(&mut self.volume.labels, &given()?)?),
            "bind-propagation" => {
                self.sharing.propagation = given().map(|mode| if mode == "private" { "rprivate".into() } else { mode })?.parse()?
            }
            "relabel" => self.sharing.relabel = Some(given()?.parse()?),
            key if key.starts_with("bind-") || key.starts_with("volume-") || key == "consistency" => {
                return Err(format!("the mount option `{key}` is not supported yet"));
            }
            other => {
                let keys = "type, source, target, readonly, relabel, bind-propagation, volume-nocopy, volume-opt, volume-label, tmpfs-size or tmpfs-mode";
                return Err(format!("unknown mount option `{other}`: use {keys}"));
            }
        }
        Ok(())
    }

    fn kind(self, text: &str) -> Result<MountKind, String> {
        let tmpfs_only = self.size.is_some() || self.mode.is_some();
        let volume_only = self.volume != VolumeMount::default();
        match self.kind.as_deref() {
            Some("bind" | "tmpfs") if volume_only => Err("volume-nocopy, volume-opt and volume-label require type=volume".to_owned()),
            // Docker's default type is volume.
            Some("volume") | None if tmpfs_only => Err("tmpfs-size and tmpfs-mode require type=tmpfs".to_owned()),
            Some("volume") | None => Ok(MountKind::Volume(VolumeMount { name: self.source.unwrap_or_default(), ..self.volume })),
            Some("bind") if tmpfs_only => Err("tmpfs-size and tmpfs-mode require type=tmpfs".to_owned()),
            Some("bind") => self.source.map(|source| MountKind::Bind { source }).ok_or_else(|| format!("`{text}` has no source")),
            Some("tmpfs") if self.source.is_some() => Err("a tmpfs mount cannot have a source".to_owned()),
            Some("tmpfs") => Ok(MountKind::Tmpfs { size: self.size, mode: self.mode }),
            Some(other) => Err(format!("mounts of type {other} are not supported yet: use type=volume, type=bind or type=tmpfs")),
        }
    }
}

/// Inserts the `KEY=VALUE` of a repeatable option. The value may contain commas if the whole field
/// is quoted.
fn insert(pairs: &mut BTreeMap<String, String>, text: &str) -> Result<Option<String>, String> {
    let (key, value) = value::pair(text)?;
    Ok(pairs.insert(key, value))
}

/// Parses a volume driver. Only `local` is supported.
pub(crate) fn driver(text: &str) -> Result<String, String> {
    if text == "local" { Ok(text.to_owned()) } else { Err(format!("the volume driver `{text}` is not supported: use local")) }
}

fn parse_bool(value: Option<&str>) -> Result<bool, String> {
    match value {
        None | Some("true" | "1") => Ok(true),
        Some("false" | "0") => Ok(false),
        Some(other) => Err(format!("invalid value `{other}`: use true or false")),
    }
}

fn octal(text: &str) -> Result<u32, String> {
    u32::from_str_radix(text, 8).ok().filter(|mode| *mode <= 0o7777).ok_or_else(|| format!("`{text}` is not an octal mode such as 1777"))
}
