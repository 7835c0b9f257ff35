//! A repository in an S3 bucket.

use std::ops::Range;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use cluster_api::pb::RepositoryFile;
use cluster_types::backup::Bucket;
use rusty_s3::actions::{ListObjectsV2, ListObjectsV2Response};
use rusty_s3::{Credentials, S3Action as _, UrlStyle};

use crate::http::{Http, Request};
use crate::store::{File, Listing, Store, directory};

/// How long a presigned URL is valid. It allows for a slow upload and for a small clock difference.
const LINK_LIFETIME: Duration = Duration::from_secs(900);
const OWNER_FILE: &str = "owner";
/// The XML namespaces of listings. The parser accepts only Amazon's.
const AMAZON_NAMESPACE: &str = "http://s3.amazonaws.com/doc/2006-03-01/";
const GOOGLE_NAMESPACE: &str = "http://doc.s3.amazonaws.com/2006-03-01";

/// A repository in an S3 bucket.
pub struct S3Store {
    http: Http,
    bucket: rusty_s3::Bucket,
    credentials: Credentials,
    /// The prefix of the repository's keys, with a trailing slash.
    prefix: String,
}

impl S3Store {
    /// Returns the store for the repository at `path` below the bucket's prefix.
    ///
    /// # Errors
    /// The endpoint is not valid.
    pub fn new(settings: &Bucket, path: &str) -> Result<Self, String> {
        let Bucket { name, prefix, endpoint, region, .. } = settings;
        // Amazon's certificate does not cover host names with further dots.
        let is_virtual = settings.is_in_host_name() || (endpoint.is_empty() && !name.contains('.'));
        let style = if is_virtual { UrlStyle::VirtualHost } else { UrlStyle::Path };
        let endpoint = if settings.is_in_host_name() { &endpoint.replacen(Bucket::HOST_PLACEHOLDER, "", 1) } else { endpoint };
        let endpoint =
            if endpoint.is_empty() { format!("https://s3.{region}.amazonaws.com") } else { format!("{}/", endpoint.trim_end_matches('/')) };
        let invalid = || format!("`{}` is not the URL of an S3 server: use a URL such as https://s3.example.com", settings.endpoint);
        let url =
            reqwest::Url::parse(&endpoint).ok().filter(|url| url.username().is_empty() && url.query().is_none()).ok_or_else(invalid)?;
        let bucket = rusty_s3::Bucket::new(url, style, name.clone(), region.clone()).map_err(|_| invalid())?;
        let [secret, token] = [&settings.secret_key, &settings.session_token].map(|text| String::from_utf8_lossy(text.bytes()));
        let credentials = match token.is_empty() {
            true => Credentials::new(&settings.access_key, secret),
            false => Credentials::new_with_token(&settings.access_key, secret, token),
        };
        let prefix = if prefix.is_empty() { format!("{path}/") } else { format!("{prefix}/{path}/") };
        Ok(Self { http: Http::new(&settings.ca_certificates), bucket, credentials, prefix })
    }

    /// Returns a store that does not wait for an overloaded server, for a user who is testing settings.
    #[must_use]
    pub fn with_short_retries(self) -> Self {
        Self { http: self.http.with_short_retries(), ..self }
    }

    /// Returns the incarnation of the cluster that may write to the target. Only the repository of the
    /// cluster state records it, in a file that restic ignores.
    ///
    /// # Errors
    /// The server fails.
    pub async fn owner(&self) -> Result<Option<u64>, String> {
        let url = self.bucket.get_object(Some(&self.credentials), &format!("{}{OWNER_FILE}", self.prefix)).sign(LINK_LIFETIME);
        Ok(self.http.send(url.as_str(), &Request::Get(None)).await?.and_then(|text| String::from_utf8_lossy(&text).trim().parse().ok()))
    }

    /// Records the incarnation that may write to the target.
    ///
    /// # Errors
    /// The server fails.
    pub async fn set_owner(&self, incarnation: u64) -> Result<(), String> {
        let url = self.bucket.put_object(Some(&self.credentials), &format!("{}{OWNER_FILE}", self.prefix)).sign(LINK_LIFETIME);
        self.http.send(url.as_str(), &Request::Put(vec![format!("{incarnation}\n").into()])).await.map(drop)
    }

    /// Returns the names of the directories at the store's path.
    ///
    /// # Errors
    /// The server fails.
    pub async fn directories(&self) -> Result<Vec<String>, String> {
        let mut names = Vec::new();
        let name = |path: &str| Some(path.strip_prefix(&self.prefix)?.strip_suffix('/')?.to_owned());
        self.for_each_page("", Some("/"), |page| names.extend(page.common_prefixes.iter().filter_map(|it| name(&it.prefix)))).await?;
        Ok(names)
    }

    async fn for_each_page(
        &self,
        prefix: &str,
        delimiter: Option<&str>,
        mut visit: impl FnMut(ListObjectsV2Response) + Send,
    ) -> Result<(), String> {
        let mut token = None::<String>;
        loop {
            let mut action = self.bucket.list_objects_v2(Some(&self.credentials));
            action.with_prefix(format!("{}{prefix}", self.prefix));
            delimiter.into_iter().for_each(|delimiter| action.with_delimiter(delimiter));
            // Keys need no encoding, because they have only the characters of volume names and `@`.
            action.query_mut().remove("encoding-type");
            token.iter().for_each(|token| action.with_continuation_token(token.clone()));
            let body = self.http.send(action.sign(LINK_LIFETIME).as_str(), &Request::Get(None)).await?;
            let page = body.ok_or_else(|| "it has no such path".to_owned()).and_then(|body| parse_listing(&String::from_utf8_lossy(&body)));
            let mut page =
                page.map_err(|why| format!("{} does not respond like an S3 bucket: check the endpoint ({why})", self.bucket.base_url()))?;
            token = page.next_continuation_token.take().filter(|next| !next.is_empty() && Some(next) != token.as_ref());
            visit(page);
            if token.is_none() {
                return Ok(());
            }
        }
    }

    fn key(&self, file: &File) -> String {
        format!("{}{}", self.prefix, file.path())
    }

    fn get_url(&self, file: &File) -> String {
        self.bucket.get_object(Some(&self.credentials), &self.key(file)).sign(LINK_LIFETIME).into()
    }

    fn put_url(&self, file: &File) -> String {
        self.bucket.put_object(Some(&self.credentials), &self.key(file)).sign(LINK_LIFETIME).into()
    }
}

/// Parses a listing in any namespace that servers use, or in none.
fn parse_listing(text: &str) -> Result<ListObjectsV2Response, String> {
    let text = text.replacen(&format!("{GOOGLE_NAMESPACE}/"), GOOGLE_NAMESPACE, 1).replacen(GOOGLE_NAMESPACE, AMAZON_NAMESPACE, 1);
    let text = text.replacen("<ListBucketResult>", &format!("<ListBucketResult xmlns=\"{AMAZON_NAMESPACE}\">"), 1);
    ListObjectsV2::parse_response(&text).map_err(|error| error.to_string().chars().filter(|c| !c.is_control()).take(200).collect())
}

#[async_trait]
impl Store for S3Store {
    async fn list(&self, kind: RepositoryFile) -> Result<Listing, String> {
        let mut files = Listing::new();
        let add = |page: ListObjectsV2Response| {
            for object in page.contents {
                let name = if kind == RepositoryFile::FileConfig { "" } else { object.key.rsplit('/').next().unwrap_or_default() };
                let file = File::new(kind, name).ok().filter(|file| self.key(file) == object.key);
                files.extend(file.map(|file| (file.name, object.size.unwrap_or_default())));
            }
        };
        self.for_each_page(directory(kind), None, add).await?;
        Ok(files)
    }

    async fn get(&self, file: &File, range: Option<Range<u64>>) -> Result<Option<Bytes>, String> {
        self.http.send(&self.get_url(file), &Request::Get(range)).await
    }

    async fn put(&self, file: &File, data: Bytes) -> Result<(), String> {
        self.http.send(&self.put_url(file), &Request::Put(vec![data])).await.map(drop)
    }

    async fn delete(&self, file: &File) -> Result<(), String> {
        let url = self.bucket.delete_object(Some(&self.credentials), &self.key(file)).sign(LINK_LIFETIME);
        self.http.send(url.as_str(), &Request::Delete).await.map(drop)
    }

    fn read_link(&self, file: &File) -> Option<String> {
        Some(self.get_url(file))
    }

    async fn create_link(&self, file: &File) -> Result<Option<String>, String> {
        // Conditional writes cannot replace this check, because some servers silently ignore them.
        let url = self.bucket.head_object(Some(&self.credentials), &self.key(file)).sign(LINK_LIFETIME);
        match self.http.send(url.as_str(), &Request::Head).await? {
            Some(_) => Err(format!("{} already exists, and may not be overwritten", file.path())),
            None => Ok(Some(self.put_url(file))),
        }
    }
}
