//! Tests of downloads from a release directory, against a local server.

use std::collections::BTreeMap;

use axum::http::{StatusCode, Uri};

use super::*;

const AMD64: &str = "cluster-1.2.3-x86_64.tar.gz";
const ARM64: &str = "cluster-1.2.3-aarch64.tar.gz";

fn tarball(machine: u8) -> Vec<u8> {
    let program = [b"\x7fELF".as_slice(), &[0; 14], &[machine]].concat();
    let mut tar = tar::Builder::new(flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast()));
    let mut header = tar::Header::new_gnu();
    header.set_size(program.len() as u64);
    tar.append_data(&mut header, "cluster-1.2.3/cluster", program.as_slice()).unwrap();
    tar.into_inner().unwrap().finish().unwrap()
}

fn release_files() -> BTreeMap<&'static str, Vec<u8>> {
    let mut files = BTreeMap::from([(AMD64, tarball(0x3e)), (ARM64, tarball(0xb7))]);
    for other in ["cluster-client-1.2.3-x86_64.tar.gz", "cluster-man-1.2.3.tar.gz", "cluster-1.2.3-1.x86_64.rpm", "install.sh"] {
        files.insert(other, other.into());
    }
    let checksums: Vec<String> = files.iter().map(|(name, contents)| format!("{}  {name}\r\n", sha256_hex(contents))).collect();
    files.insert(CHECKSUMS, checksums.concat().into());
    files
}

async fn open(files: BTreeMap<&'static str, Vec<u8>>) -> Result<Release, Failure> {
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}/v1/", listener.local_addr().unwrap());
    let respond = move |uri: Uri| {
        std::future::ready(uri.path().strip_prefix("/v1/").and_then(|name| files.get(name)).cloned().ok_or(StatusCode::NOT_FOUND))
    };
    tokio::spawn(axum::serve(listener, axum::Router::new().fallback(respond)).into_future());
    Release::open(&url).await
}

fn assert_fails<T>(result: Result<T, Failure>, code: &str, text: &str) {
    let failure = result.err().unwrap();
    assert!(failure.code.as_deref() == Some(code) && format!("{failure:?}").contains(text), "{failure:?}");
}

#[tokio::test]
async fn each_architecture_gets_its_own_binary() {
    let release = open(release_files()).await.unwrap();
    assert_eq!(release.version, "1.2.3");
    for architecture in ["x86_64", "aarch64"] {
        assert_eq!(release.binary(architecture).await.unwrap().processor, architecture);
    }
    assert_fails(release.binary("riscv64").await, "E0210", "has no binary for riscv64");
}

#[tokio::test]
async fn a_truncated_replaced_or_missing_file_is_refused() {
    let mut files = release_files();
    files.get_mut(AMD64).unwrap().pop();
    files.insert(ARM64, tarball(0x3e));
    let release = open(files.clone()).await.unwrap();
    for architecture in ["x86_64", "aarch64"] {
        assert_fails(release.binary(architecture).await, "E0218", "does not match its checksum");
    }
    files.remove(AMD64);
    assert_fails(open(files).await.unwrap().binary("x86_64").await, "E0218", "404 Not Found");
}

#[tokio::test]
async fn a_directory_without_exactly_one_release_is_refused() {
    assert_fails(open(BTreeMap::new()).await, "E0218", "404 Not Found");
    let two_versions = format!("00  {AMD64}\n00  cluster-1.2.4-aarch64.tar.gz\n");
    for checksums in ["", "<html>Sign in</html>", &two_versions] {
        assert_fails(open([(CHECKSUMS, checksums.into())].into()).await, "E0218", "exactly one version");
    }
    assert_fails(open([(CHECKSUMS, vec![b' '; MAX_CHECKSUMS_BYTES + 1])].into()).await, "E0218", "more than 65536 bytes");
}

#[test]
fn credentials_in_a_url_are_refused_and_not_shown() {
    for url in ["https://ada:hunter2@example.com/v1", "https://example.com/v1?key=hunter2", "https://ada:hunter2@"] {
        assert!(!format!("{:?}", directory_url(url).unwrap_err()).contains("hunter2"));
    }
}
