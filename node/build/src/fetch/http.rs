//! Downloads a file by URL. The download is aborted if the server stalls, is too slow, or sends too
//! much.

use std::fs::{File, Permissions};
use std::io::Write as _;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::time::Duration;

use jiff::fmt::rfc2822::DateTimeParser;
use reqwest::header::{CONTENT_LENGTH, ETAG, HeaderName, LAST_MODIFIED};
use reqwest::redirect::Policy;
use reqwest::{Client, Response, Url};
use sha2::{Digest as _, Sha256};
use tokio::time::{Instant, timeout};

use super::NamespaceClient;
use crate::quota::write_quota;

/// The timeout for connecting to a server.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(15);
/// The maximum time without receiving data.
const READ_TIMEOUT: Duration = Duration::from_secs(60);
/// The minimum average download rate, after a grace period of `READ_TIMEOUT`.
const MIN_BYTES_PER_SECOND: u64 = 1024;
/// The maximum number of consecutive redirects.
const MAX_REDIRECTS: usize = 10;

/// A file on an HTTP server. The request is sent when first needed, and only once.
pub(super) struct RemoteFile {
    url: Url,
    silence: Duration,
    answer: Option<Response>,
    /// Sends the request, unless it is sent from the host's network.
    pub(super) namespace: Option<NamespaceClient>,
}

impl RemoteFile {
    pub(super) fn new(url: Url) -> Self {
        Self { url, silence: READ_TIMEOUT, answer: None, namespace: None }
    }

    /// Identifies the file's version by its checksum, or else by the response headers. Returns
    /// `None` if the response has neither an `ETag` nor both `Last-Modified` and `Content-Length`.
    pub(super) async fn version(&mut self, checksum: Option<&str>) -> Result<Option<String>, String> {
        if let Some(checksum) = checksum {
            return Ok(Some(format!("{} is sha256:{}", self.url, parse_checksum(checksum)?)));
        }
        let answer = match self.answer.take() {
            Some(answer) => answer,
            None => self.send_request().await?,
        };
        let said = |name: HeaderName| answer.headers().get(name)?.to_str().ok().map(str::to_owned);
        // Include the size, because `Last-Modified` has a resolution of one second.
        let version = said(ETAG).or_else(|| Some(format!("{} {}", said(LAST_MODIFIED)?, said(CONTENT_LENGTH)?)));
        self.answer = Some(answer);
        Ok(version.map(|version| format!("{} was {version}", self.url)))
    }

    /// Downloads the file into a directory and returns its name. The file gets mode 0600 and the
    /// server's modification time.
    pub(super) async fn fetch(mut self, checksum: Option<&str>, into: &Path) -> Result<String, String> {
        let name = self.url.path_segments().and_then(|mut parts| parts.next_back()).filter(|name| !name.is_empty());
        let name = name.ok_or_else(|| format!("the URL {} has no file name", redact_password(&self.url)))?.to_owned();
        let wanted = checksum.map(parse_checksum).transpose()?;
        let mut answer = match self.answer.take() {
            Some(answer) => answer,
            None => self.send_request().await?,
        };
        let changed = answer.headers().get(LAST_MODIFIED).and_then(|time| DateTimeParser::new().parse_timestamp(time.as_bytes()).ok());
        let path = into.join(&name);
        let found = save(&mut answer, &path, self.silence).await.map_err(|why| self.failed(&why))?;
        if let Some(wanted) = wanted.filter(|wanted| *wanted != found) {
            return Err(format!(
                "{} does not match --checksum: its digest is sha256:{found}, expected sha256:{wanted}",
                redact_password(&self.url)
            ));
        }
        let dated = std::fs::set_permissions(&path, Permissions::from_mode(0o600));
        let dated = dated.and_then(|()| super::set_times_recursively(&path, changed.map_or(0, |time| time.as_second())));
        dated.map_err(|error| self.failed(&error.to_string()))?;
        Ok(name)
    }

    async fn send_request(&self) -> Result<Response, String> {
        let client = Client::builder().connect_timeout(CONNECT_TIMEOUT).read_timeout(self.silence).redirect(Policy::limited(MAX_REDIRECTS));
        let client = client.user_agent(concat!("cluster/", env!("CARGO_PKG_VERSION")));
        let response = match &self.namespace {
            Some(namespace) => namespace.get(client, self.url.clone()).await.map_err(|reason| self.failed(&reason))?,
            None => client.build().map_err(|error| self.failed(&root_cause(error)))?.get(self.url.clone()).send().await,
        };
        let answer = response.map_err(|error| self.failed(&root_cause(error)))?;
        match answer.status() {
            status if status.is_success() => Ok(answer),
            status => Err(self.failed(&format!("the server responded with {status}"))),
        }
    }

    fn failed(&self, why: &str) -> String {
        format!("cannot download {}: {why}", redact_password(&self.url))
    }
}

/// Writes a response body to a file and returns its digest.
async fn save(answer: &mut Response, path: &Path, silence: Duration) -> Result<String, String> {
    let mut file = File::create(path).map_err(|error| error.to_string())?;
    let room = write_quota(path).map_err(|error| error.to_string())?;
    let (mut hash, mut size, begin) = (Sha256::new(), 0, Instant::now());
    while let Some(piece) =
        timeout(silence, answer.chunk()).await.map_err(|_| "timed out waiting for data from the server")?.map_err(root_cause)?
    {
        size += piece.len() as u64;
        if size > room {
            return Err("the file is larger than the layer size limit or the free disk space".to_owned());
        }
        if begin.elapsed() > silence + Duration::from_secs(size / MIN_BYTES_PER_SECOND) {
            return Err("the server is too slow".to_owned());
        }
        hash.update(&piece);
        file.write_all(&piece).map_err(|error| error.to_string())?;
    }
    Ok(hash.finalize().iter().map(|byte| format!("{byte:02x}")).collect())
}

fn parse_checksum(checksum: &str) -> Result<String, String> {
    let digest = checksum.strip_prefix("sha256:").map(str::to_ascii_lowercase);
    let digest = digest.filter(|digest| digest.len() == 64 && digest.bytes().all(|digit| digit.is_ascii_hexdigit()));
    digest.ok_or_else(|| format!("invalid --checksum={checksum}: must be sha256: followed by 64 hexadecimal digits"))
}

/// Formats a URL without its password.
fn redact_password(url: &Url) -> String {
    let mut url = url.clone();
    // This fails only for URLs that cannot have a password.
    let _ = url.set_password(None);
    url.to_string()
}

/// Returns the innermost cause, which is the most specific.
fn root_cause(error: reqwest::Error) -> String {
    let error = error.without_url();
    let mut cause: &dyn std::error::Error = &error;
    while let Some(inner) = cause.source() {
        cause = inner;
    }
    cause.to_string()
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio::net::TcpListener;

    use super::*;

    /// Downloads from a server that sends `head` and then one byte at a time forever.
    async fn fetch_from(head: &'static str, silence: Duration) -> Result<String, String> {
        let (server, into) = (TcpListener::bind("127.0.0.1:0").await.unwrap(), tempfile::tempdir().unwrap());
        let url = format!("http://{}/f", server.local_addr().unwrap()).parse().unwrap();
        let serve = async {
            loop {
                let (mut client, _) = server.accept().await.unwrap();
                let _ = client.read(&mut [0; 4096]).await;
                let _ = client.write_all(head.as_bytes()).await;
                while !head.contains("302") && client.write_all(b"x").await.is_ok() {
                    tokio::time::sleep(silence / 10).await;
                }
            }
        };
        tokio::select! {
            fetched = (RemoteFile { silence, ..RemoteFile::new(url) }).fetch(None, into.path()) => fetched,
            () = serve => unreachable!(),
        }
    }

    #[tokio::test]
    async fn a_slow_download_is_aborted() {
        let error = fetch_from("HTTP/1.1 200 OK\r\nContent-Length: 1000000\r\n\r\n", Duration::from_millis(300)).await.unwrap_err();
        assert!(error.contains("too slow"), "{error}");
    }

    #[tokio::test]
    async fn a_redirect_loop_is_aborted() {
        let head = "HTTP/1.1 302 Found\r\nLocation: /f\r\nContent-Length: 0\r\nConnection: close\r\n\r\n";
        let error = fetch_from(head, READ_TIMEOUT).await.unwrap_err();
        assert!(error.contains("redirects"), "{error}");
    }
}
