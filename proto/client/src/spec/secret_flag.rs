//! Parses `--secret` and `--config`: which secret or config a container gets, and at which path.

use cluster_types::{FileKind, FileMount};

/// Parses `db` or `source=db,target=/etc/db,uid=100,gid=100,mode=0400`. The managers resolve names
/// to IDs. A relative target is placed in Docker's default directory.
pub fn parse_mount(kind: FileKind, text: &str) -> Result<FileMount, String> {
    let mut mount = FileMount::newest(kind, "", "");
    let mut target = None;
    for part in text.split(',') {
        let Some((key, value)) = part.split_once('=').map(|(key, value)| (key.trim().to_ascii_lowercase(), value.trim())) else {
            if text.contains([',', '=']) {
                return Err(format!("`{part}` is not KEY=VALUE: use source=NAME,target=PATH"));
            }
            text.clone_into(&mut mount.name);
            break;
        };
        match key.as_str() {
            "source" | "src" => value.clone_into(&mut mount.name),
            "target" => target = Some(value.to_owned()),
            "uid" => mount.uid = number(&key, value)?,
            "gid" => mount.gid = number(&key, value)?,
            "mode" => mount.mode = u32::from_str_radix(value, 8).map_err(|_| format!("`{value}` is not an octal mode such as 0400"))?,
            other => return Err(format!("unknown {} option `{other}`: use source, target, uid, gid or mode", kind.noun())),
        }
    }
    if mount.name.is_empty() {
        return Err(format!("the name of the {} is missing: add source=NAME", kind.noun()));
    }
    let target = FileMount::newest(kind, &mount.name, target.as_deref().unwrap_or(&mount.name)).target;
    Ok(FileMount { target, ..mount })
}

fn number(key: &str, value: &str) -> Result<u32, String> {
    value.parse().map_err(|_| format!("{key}={value}: expected a number"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dockers_short_and_long_syntax_is_parsed() {
        let short = |text| parse_mount(FileKind::Secret, text).map(|mount| (mount.name, mount.target, mount.uid, mount.mode));
        assert_eq!(short("db"), Ok(("db".into(), "/run/secrets/db".into(), 0, 0o444)));
        assert_eq!(short("source=db,target=pw,uid=7,mode=0400"), Ok(("db".into(), "/run/secrets/pw".into(), 7, 0o400)));
        assert_eq!(short("src=db,target=/etc/pw"), Ok(("db".into(), "/etc/pw".into(), 0, 0o444)));
        assert_eq!(parse_mount(FileKind::Config, "nginx.conf").map(|mount| mount.target), Ok("/nginx.conf".into()));
        for wrong in ["", "target=/x", "db,target=/x", "source=db,mode=rw", "source=db,uid=me", "source=db,owner=me"] {
            assert!(short(wrong).is_err(), "{wrong}");
        }
    }
}
