//! The short syntax of mounts: `[source:]target[:options]`. The form of the source decides whether
//! it is a path or a volume name.

use serde_json::{Value as Json, json};

use crate::path;

/// Expands a mount.
pub(crate) fn mount(text: &str) -> Result<Vec<Json>, String> {
    if text.is_empty() {
        return Err("the mount is empty".to_owned());
    }
    if text.len() <= 2 {
        return Ok(vec![json!({ "type": "volume", "target": path::clean(text) })]);
    }
    let parts = parts(text);
    if parts.iter().any(String::is_empty) {
        return Err(format!("\"{text}\" has an empty section between colons"));
    }
    let (source, target, options) = match parts.as_slice() {
        [target] => ("", target, ""),
        [source, target] => (source.as_str(), target, ""),
        [source, target, options] => (source.as_str(), target, options.as_str()),
        _ => return Err(format!("\"{text}\" has too many colons")),
    };
    let bind = is_path(source);
    let mut mount = json!({ "type": if bind { "bind" } else { "volume" }, "target": path::clean(target) });
    if !source.is_empty() {
        mount["source"] = source.into();
    }
    // With the short syntax, a missing source directory is created.
    mount[if bind { "bind" } else { "volume" }] = if bind { json!({ "create_host_path": true }) } else { json!({}) };
    options.split(',').for_each(|option| apply_option(&mut mount, option));
    Ok(vec![mount])
}

/// Applies one option. Unknown options are ignored, as in Compose.
fn apply_option(mount: &mut Json, option: &str) {
    match option {
        "ro" => mount["read_only"] = true.into(),
        "rw" => mount["read_only"] = false.into(),
        "nocopy" => mount["volume"]["nocopy"] = true.into(),
        "z" | "Z" => mount["bind"]["selinux"] = option.into(),
        "private" | "rprivate" | "shared" | "rshared" | "slave" | "rslave" => mount["bind"]["propagation"] = option.into(),
        _ => {}
    }
}

/// Splits at colons. A colon after a single letter belongs to a Windows drive name, so it is not a
/// separator.
fn parts(text: &str) -> Vec<String> {
    let mut parts = vec![String::new()];
    for letter in text.chars() {
        let Some(part) = parts.last_mut() else { break };
        let drive = part.chars().count() == 1 && part.chars().all(char::is_alphabetic);
        if letter == ':' && !drive { parts.push(String::new()) } else { part.push(letter) }
    }
    parts
}

fn is_path(source: &str) -> bool {
    let mut letters = source.chars();
    let drive = letters.next().is_some_and(char::is_alphabetic) && letters.next() == Some(':');
    source.starts_with(['.', '/', '~']) || source.starts_with("\\\\") || drive
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn short_mount_syntax_is_parsed() {
        let made = json!({ "create_host_path": true });
        let cases = [
            ("/data", json!({ "type": "volume", "target": "/data", "volume": {} })),
            ("db:/data/", json!({ "type": "volume", "source": "db", "target": "/data", "volume": {} })),
            ("data/db:/x", json!({ "type": "volume", "source": "data/db", "target": "/x", "volume": {} })),
            ("./a:/b:ro", json!({ "type": "bind", "source": "./a", "target": "/b", "bind": made, "read_only": true })),
            ("~/a:/b:roz", json!({ "type": "bind", "source": "~/a", "target": "/b", "bind": made })),
            ("C:\\a:/b", json!({ "type": "bind", "source": "C:\\a", "target": "/b", "bind": made })),
            ("db:/b:nocopy", json!({ "type": "volume", "source": "db", "target": "/b", "volume": { "nocopy": true } })),
            ("/b:/b:z,rslave", {
                let bind = json!({ "create_host_path": true, "selinux": "z", "propagation": "rslave" });
                json!({ "type": "bind", "source": "/b", "target": "/b", "bind": bind })
            }),
        ];
        for (text, mount) in cases {
            assert_eq!(super::mount(text).unwrap(), [mount], "{text}");
        }
        for text in ["", "db::b", ":/data", "db:/a:ro:x", "db:/data:"] {
            assert!(mount(text).is_err(), "{text}");
        }
    }
}
