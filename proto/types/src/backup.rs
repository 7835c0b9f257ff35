//! Backup targets, and the cluster's records of the repositories in them.
//!
//! A target holds one restic repository for each volume, one for the cluster state and one for the
//! images. `cluster-decide` determines which work is due, and only its outcome enters the state.

mod database;
mod policy;
mod repository;

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::Payload;

pub use database::{DumpTool, PSQL};
pub use policy::{
    BackupPolicy, DEFAULT_MAX_PAUSE, DumpCommands, INHERITED_POLICY_LABEL, NEVER, POLICY_LABEL, Retention, parse_interval, parse_max_pause,
};
pub use repository::{
    BackupRecord, CaptureMethod, FailedOperation, FailureReason, Operation, Repository, RepositoryStep, Subject, Verification,
};

/// The label of the volumes and services that exist only for the duration of a restore or a restore
/// test. Its value is the ID of that operation.
pub const SCRATCH_LABEL: &str = "cluster.backup.scratch";

/// The label of a volume that holds the data which a restore replaced. Its value is the name of the
/// restored volume.
pub const REPLACED_LABEL: &str = "cluster.backup.replaced";

/// The start of the snapshot tag that records the incarnation of the cluster that made the snapshot.
pub const INCARNATION_TAG: &str = "incarnation=";

/// The name of the file in a snapshot of the cluster state.
pub const STATE_FILE: &str = "state";

/// A place that stores backups.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct BackupTarget {
    /// The bucket, or `None` if the backups are stored on the cluster's own hosts.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bucket: Option<Bucket>,
    /// The passphrase that opens every repository of the target.
    pub passphrase: Payload,
    /// The settings for volumes that have none of their own.
    #[serde(default)]
    pub defaults: BackupPolicy,
    /// Set from the time that the cluster was recovered from this target until a user confirms that
    /// the old cluster is gone.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub recovery: Option<Recovery>,
}

/// The progress of a recovery from a target.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Recovery {
    /// The images are not back yet, so no task is scheduled.
    RestoringImages,
    /// Each volume on a lost node is restored as soon as a node can take it.
    RestoringVolumes,
}

/// A location in an S3 bucket, and the credentials for it.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Bucket {
    /// The name of the bucket.
    pub name: String,
    /// The prefix of all keys, without a leading or trailing slash. It may be empty.
    pub prefix: String,
    /// The URL of the S3 server, or empty for Amazon S3.
    pub endpoint: String,
    /// The region that requests are signed for.
    pub region: String,
    /// The access key ID.
    pub access_key: String,
    /// The secret access key.
    pub secret_key: Payload,
    /// The session token of temporary credentials, or empty.
    pub session_token: Payload,
    /// The certificates, in PEM, that the server is verified against instead of the system's.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub ca_certificates: String,
}

impl Bucket {
    /// The start of an endpoint's host name that stands for the bucket's name.
    pub const HOST_PLACEHOLDER: &str = "{bucket}.";

    /// Returns whether the server takes the bucket from the host name instead of the path.
    #[must_use]
    pub fn is_in_host_name(&self) -> bool {
        self.endpoint.split_once("://").is_some_and(|(_, host)| host.starts_with(Self::HOST_PLACEHOLDER))
    }

    /// Parses `s3://BUCKET/PREFIX` into a bucket without a server or credentials.
    ///
    /// # Errors
    /// Describes what is wrong with the URL.
    pub fn parse(url: &str) -> Result<Self, String> {
        let rest = url.strip_prefix("s3://").ok_or_else(|| format!("`{url}` is not an S3 URL: use s3://BUCKET/PREFIX"))?;
        let (name, prefix) = rest.split_once('/').unwrap_or((rest, ""));
        let bucket = Self { name: name.to_owned(), prefix: prefix.trim_end_matches('/').to_owned(), ..Self::default() };
        bucket.check_location().map(|()| bucket)
    }

    /// Checks the name and the prefix.
    ///
    /// # Errors
    /// Describes the part that is invalid.
    pub fn check_location(&self) -> Result<(), String> {
        let is_plain = |text: &str| text.chars().all(|c| c.is_ascii_alphanumeric() || "-_.".contains(c));
        if !(3..=63).contains(&self.name.len()) || !is_plain(&self.name) {
            return Err(format!("`{}` is not a bucket name: use 3 to 63 letters, digits, dots and hyphens", self.name));
        }
        let is_segment = |segment: &str| !["", ".", ".."].contains(&segment) && !segment.contains(char::is_control);
        if self.prefix.len() > 512 || !(self.prefix.is_empty() || self.prefix.split('/').all(is_segment)) {
            return Err("the prefix must have at most 512 bytes, and no empty, `.` or `..` segments".to_owned());
        }
        Ok(())
    }
}

impl fmt::Display for Bucket {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "s3://{}{}{}", self.name, if self.prefix.is_empty() { "" } else { "/" }, self.prefix)
    }
}

impl BackupTarget {
    /// Returns the location as a user types it.
    #[must_use]
    pub fn location(&self) -> String {
        self.bucket.as_ref().map_or_else(|| "hosts".to_owned(), ToString::to_string)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_s3_url_names_a_bucket_and_an_optional_prefix() {
        for (url, shown) in
            [("s3://backups", "s3://backups"), ("s3://backups/", "s3://backups"), ("s3://backups/a/b c/", "s3://backups/a/b c")]
        {
            assert_eq!(Bucket::parse(url).unwrap().to_string(), shown);
        }
        for url in ["backups", "https://backups", "s3://", "s3://a", "s3://host:9000/b", "s3://backups//a", "s3://backups/a/../b"] {
            assert!(Bucket::parse(url).is_err(), "{url}");
        }
    }
}
