//! Downloads binaries from a release directory, which `deploy/release` writes and any web server can
//! serve. The directory's list of checksums is also its index.

use std::time::Duration;

use cluster_client::setup::sha256_hex;
use cluster_client::upgrade::Binary;
use cluster_client::{Exit, Failure};
use cluster_trust::root_cause;
use reqwest::Url;

use crate::print;

const CHECKSUMS: &str = "SHA256SUMS";
const MAX_CHECKSUMS_BYTES: usize = 64 << 10;
const MAX_TARBALL_BYTES: usize = 512 << 20;
/// How long a server may take to accept a connection or to send more data.
const STALL_TIMEOUT: Duration = Duration::from_secs(60);

/// A release on a web server.
pub(crate) struct Release {
    /// The URL of the directory, without a trailing slash.
    pub(crate) url: String,
    pub(crate) version: String,
    tarballs: Vec<Tarball>,
    http: reqwest::Client,
}

/// A tarball with the full binary, as the list of checksums names it.
#[derive(Debug, PartialEq, Eq)]
struct Tarball {
    version: String,
    architecture: String,
    digest: String,
}

impl Release {
    /// Downloads the index of the release at `url`.
    pub(crate) async fn open(url: &str) -> Result<Self, Failure> {
        let url = directory_url(url)?;
        let is_encrypted = url.starts_with("https:");
        if !is_encrypted {
            print::status(&format!("warning: {url} does not use HTTPS, so anyone on the network path can replace its files"));
        }
        let tls = cluster_trust::client_config(None).await.map_err(|reason| download_failure(&url, reason))?;
        let builder = reqwest::Client::builder().https_only(is_encrypted).connect_timeout(STALL_TIMEOUT).read_timeout(STALL_TIMEOUT);
        let http = builder.tls_backend_preconfigured(tls).build().map_err(|error| download_failure(&url, root_cause(&error)))?;
        let checksums = download(&http, &format!("{url}/{CHECKSUMS}"), MAX_CHECKSUMS_BYTES).await?;
        let tarballs: Vec<Tarball> = String::from_utf8_lossy(&checksums).lines().filter_map(Tarball::parse).collect();
        let Some(version) = only_version(&tarballs) else {
            let failure = Failure::new("E0218", format!("{url}/{CHECKSUMS} does not list the files of exactly one version of `cluster`"));
            return Err(failure.fix("pass the URL of one release's directory").note("Nothing was changed."));
        };
        Ok(Self { url, version, tarballs, http })
    }

    /// Downloads and verifies the full binary for an architecture, named as by `uname -m`.
    pub(crate) async fn binary(&self, architecture: &str) -> Result<Binary, Failure> {
        let Some(tarball) = self.tarballs.iter().find(|tarball| tarball.architecture == architecture) else {
            let failure = Failure::new("E0210", format!("the release at {} has no binary for {architecture}", self.url));
            return Err(failure.fix("build one, and pass its file in addition to the URL").note("Nothing was changed."));
        };
        let url = format!("{}/cluster-{}-{architecture}.tar.gz", self.url, self.version);
        print::status(&format!("Downloading {url}"));
        let contents = download(&self.http, &url, MAX_TARBALL_BYTES).await?;
        if sha256_hex(&contents) != tarball.digest {
            return Err(Failure::new("E0218", format!("{url} does not match its checksum"))
                .cause("the file is incomplete, or it was altered")
                .fix("try again, and report it to the publisher if it happens again")
                .note("Nothing was changed."));
        }
        Binary::unpack(&url, &contents)
    }
}

impl Tarball {
    /// Parses a line of `sha256sum` that names `cluster-VERSION-ARCHITECTURE.tar.gz`.
    fn parse(line: &str) -> Option<Self> {
        let (digest, name) = line.trim_end().split_once(' ')?;
        let (version, architecture) =
            name.trim_start_matches([' ', '*']).strip_prefix("cluster-")?.strip_suffix(".tar.gz")?.split_once('-')?;
        let is_version = version.split('.').all(|number| number.parse::<u32>().is_ok());
        is_version.then(|| Self { version: version.to_owned(), architecture: architecture.to_owned(), digest: digest.to_lowercase() })
    }
}

fn only_version(tarballs: &[Tarball]) -> Option<String> {
    let first = &tarballs.first()?.version;
    tarballs.iter().all(|tarball| tarball.version == *first).then(|| first.clone())
}

/// Checks a URL, and removes its trailing slash. An error does not repeat the URL, which may contain
/// a password.
fn directory_url(text: &str) -> Result<String, Failure> {
    let invalid = |reason: String| {
        let failure = Failure::new("E0211", "the URL of the release is invalid").cause(reason).exit(Exit::Usage);
        failure.fix(format!("pass the HTTPS URL of the directory that contains {CHECKSUMS}")).note("Nothing was changed.")
    };
    let url = Url::parse(text).map_err(|error| invalid(error.to_string()))?;
    if !url.username().is_empty() || url.password().is_some() || url.query().is_some() || url.fragment().is_some() {
        return Err(invalid("it contains credentials, a query or a fragment".to_owned()));
    }
    Ok(url.as_str().trim_end_matches('/').to_owned())
}

async fn download(http: &reqwest::Client, url: &str, max_bytes: usize) -> Result<Vec<u8>, Failure> {
    let failed = |error: reqwest::Error| download_failure(url, root_cause(&error));
    let mut response = http.get(url).send().await.map_err(failed)?;
    if !response.status().is_success() {
        return Err(download_failure(url, format!("the server responded with {}", response.status())));
    }
    let mut contents = Vec::new();
    while let Some(chunk) = response.chunk().await.map_err(failed)? {
        if contents.len() + chunk.len() > max_bytes {
            return Err(download_failure(url, format!("the file has more than {max_bytes} bytes")));
        }
        contents.extend_from_slice(&chunk);
    }
    Ok(contents)
}

fn download_failure(url: &str, reason: String) -> Failure {
    let failure = Failure::new("E0218", format!("cannot download {url}")).cause(reason);
    failure
        .fix(format!("check the connection, and that the URL names the directory that contains {CHECKSUMS}"))
        .note("Nothing was changed.")
}

#[cfg(test)]
mod tests;
