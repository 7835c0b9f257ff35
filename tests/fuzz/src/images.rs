//! Fuzzes image archives. Each part is also fuzzed inside an otherwise valid archive, because a
//! fuzzer cannot guess digests. No input may change anything outside the store.
//!
//! The first byte of an input selects the part, and the rest is its content.

use std::fs;
use std::io::Cursor;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use cluster_image::ImageStore;
use serde_json::json;
use sha2::{Digest as _, Sha256};
use tokio::runtime::Runtime;

use crate::Target;

const WITNESS: &str = "untouched";

pub(crate) fn open() -> Target {
    let runtime = Runtime::new().expect("a runtime");
    Box::new(move |input| {
        let Some((part, content)) = input.split_first() else { return };
        let outer = tempfile::tempdir().expect("a directory");
        fs::write(outer.path().join("witness"), WITNESS).expect("a witness");
        let store = ImageStore::open(&outer.path().join("store")).expect("a store");
        let _ = runtime.block_on(store.import(Cursor::new(archive(*part, content)), Some("fuzzed:1")));
        drop(store);
        assert_untouched(outer.path());
        ImageStore::open(&outer.path().join("store")).expect("an import does not corrupt the store");
    })
}

fn assert_untouched(outer: &Path) {
    let mut names: Vec<_> = fs::read_dir(outer).expect("the directory").flatten().map(|entry| entry.file_name()).collect();
    names.sort();
    assert_eq!(names, ["store", "witness"]);
    let witness = outer.join("witness");
    let looks = fs::metadata(&witness).expect("the witness");
    assert_eq!((fs::read_to_string(&witness).ok().as_deref(), looks.nlink()), (Some(WITNESS), 1));
}

fn archive(part: u8, content: &[u8]) -> Vec<u8> {
    let config = |layer: &[u8]| {
        json!({"architecture": "amd64", "os": "linux", "rootfs": {"type": "layers", "diff_ids": [digest(layer)]}}).to_string()
    };
    let manifest = json!([{"Config": "c.json", "Layers": ["l"]}]).to_string();
    let pointer =
        |bytes: &[u8]| json!({"mediaType": "application/vnd.oci.image.manifest.v1+json", "digest": digest(bytes), "size": bytes.len()});
    let layout = ("oci-layout", br#"{"imageLayoutVersion":"1.0.0"}"#.as_slice());
    match part {
        b'l' => tar(&[("c.json", config(content).as_bytes()), ("l", content), ("manifest.json", manifest.as_bytes())]),
        b'c' => tar(&[("c.json", content), ("l", &[0; 1024]), ("manifest.json", manifest.as_bytes())]),
        b'm' => tar(&[("c.json", config(&[0; 1024]).as_bytes()), ("l", &[0; 1024]), ("manifest.json", content)]),
        b'i' => tar(&[layout, ("index.json", content)]),
        b'o' => {
            let index = json!({"schemaVersion": 2, "manifests": [pointer(content)]}).to_string();
            let blob = format!("blobs/sha256/{}", digest(content).trim_start_matches("sha256:"));
            tar(&[layout, ("index.json", index.as_bytes()), (&blob, content)])
        }
        _ => content.to_vec(),
    }
}

fn digest(bytes: &[u8]) -> String {
    let hex: String = Sha256::digest(bytes).iter().map(|byte| format!("{byte:02x}")).collect();
    format!("sha256:{hex}")
}

fn tar(files: &[(&str, &[u8])]) -> Vec<u8> {
    let mut tar = tar::Builder::new(Vec::new());
    for (name, content) in files {
        let mut header = tar::Header::new_gnu();
        header.set_size(content.len() as u64);
        header.set_mode(0o644);
        tar.append_data(&mut header, name, *content).expect("writing to memory cannot fail");
    }
    tar.into_inner().expect("writing to memory cannot fail")
}
