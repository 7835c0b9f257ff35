//! Builds the image of the published dashboard from this program and its shared libraries, so that
//! publishing needs no registry.

use std::io;
use std::path::Path;
use std::process::Command;

use aws_lc_rs::digest::{SHA256, digest};
use base64::prelude::{BASE64_STANDARD, Engine as _};
use serde_json::json;

/// The user and group `nobody`.
const USER: &str = "65534:65534";

/// Returns the image as an archive in the format of `docker save`.
pub(super) fn archive(name: &str) -> io::Result<Vec<u8>> {
    let program = std::env::current_exe()?;
    let mut files = vec![("cluster".to_owned(), std::fs::read(&program)?), ("roots.pem".to_owned(), root_certificates().into_bytes())];
    for library in libraries(&program)? {
        files.push((library.trim_start_matches('/').to_owned(), std::fs::read(&library)?));
    }
    let layer = pack(files)?;
    let hash: String = digest(&SHA256, &layer).as_ref().iter().map(|byte| format!("{byte:02x}")).collect();
    let config = json!({
        "architecture": if cfg!(target_arch = "aarch64") { "arm64" } else { "amd64" },
        "os": "linux",
        "config": { "Entrypoint": ["/cluster"], "User": USER, "Env": ["SSL_CERT_FILE=/roots.pem"] },
        "rootfs": { "type": "layers", "diff_ids": [format!("sha256:{hash}")] },
    });
    let manifest = json!([{ "Config": "config.json", "RepoTags": [name], "Layers": ["layer.tar"] }]);
    pack([("manifest.json", manifest.to_string().into_bytes()), ("config.json", config.to_string().into_bytes()), ("layer.tar", layer)])
}

/// Returns the paths of the loader and the shared libraries of a program.
fn libraries(program: &Path) -> io::Result<Vec<String>> {
    let listing = Command::new("ldd").arg(program).output()?.stdout;
    Ok(String::from_utf8_lossy(&listing).split_whitespace().filter(|word| word.starts_with('/')).map(str::to_owned).collect())
}

/// Returns this host's trust store, which verifies the identity provider.
fn root_certificates() -> String {
    let roots = cluster_trust::host_roots().into_iter();
    roots.map(|root| format!("-----BEGIN CERTIFICATE-----\n{}\n-----END CERTIFICATE-----\n", BASE64_STANDARD.encode(root))).collect()
}

fn pack(files: impl IntoIterator<Item = (impl AsRef<Path>, Vec<u8>)>) -> io::Result<Vec<u8>> {
    let mut archive = tar::Builder::new(Vec::new());
    for (path, content) in files {
        let mut header = tar::Header::new_gnu();
        header.set_size(content.len() as u64);
        header.set_mode(0o555);
        header.set_uid(0);
        header.set_gid(0);
        archive.append_data(&mut header, path, content.as_slice())?;
    }
    archive.into_inner()
}
