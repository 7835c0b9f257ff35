//! The flags that describe an S3 server and a backup policy, which several commands share.

use std::path::PathBuf;

use clap::Args;
use cluster_api::pb;
use cluster_client::Failure;
use cluster_types::backup::{BackupPolicy, Retention, parse_max_pause};

/// The flags that locate an S3 server.
#[derive(Debug, Args)]
pub(crate) struct ServerFlags {
    /// URL of the S3 server [default: AWS_ENDPOINT_URL_S3, AWS_ENDPOINT_URL, or Amazon S3]
    #[arg(long, value_name = "URL")]
    endpoint: Option<String>,
    /// Region of the bucket [default: AWS_REGION, AWS_DEFAULT_REGION, or us-east-1]
    #[arg(long, value_name = "REGION")]
    region: Option<String>,
    /// Verify the S3 server against the certificates in this PEM file [default: AWS_CA_BUNDLE, or the
    /// system's]
    #[arg(long, value_name = "FILE")]
    ca_file: Option<PathBuf>,
}

/// The environment variables that a command reads.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Environment {
    Ignored,
    Credentials,
    All,
}

impl ServerFlags {
    /// Returns the settings from the flags and from the AWS variables.
    pub(crate) fn settings(&self, environment: Environment) -> Result<pb::BackupTargetSettings, Failure> {
        let first = |names: &[&str]| names.iter().find_map(|name| std::env::var(name).ok().filter(|value| !value.is_empty()));
        let credential = |name| first(&[name]).filter(|_| environment != Environment::Ignored).unwrap_or_default();
        let default = |names: &[&str]| first(names).filter(|_| environment == Environment::All);
        let read = |file: PathBuf| {
            std::fs::read_to_string(&file).map_err(|error| Failure::usage(format!("cannot read {}: {error}", file.display())))
        };
        let settings = pb::BackupTargetSettings {
            endpoint: self.endpoint.clone().or_else(|| default(&["AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL"])).unwrap_or_default(),
            region: self.region.clone().or_else(|| default(&["AWS_REGION", "AWS_DEFAULT_REGION"])).unwrap_or_default(),
            ca_certificates: self
                .ca_file
                .clone()
                .or_else(|| default(&["AWS_CA_BUNDLE"]).map(PathBuf::from))
                .map(read)
                .transpose()?
                .unwrap_or_default(),
            access_key: credential("AWS_ACCESS_KEY_ID"),
            secret_key: credential("AWS_SECRET_ACCESS_KEY"),
            session_token: credential("AWS_SESSION_TOKEN"),
            ..Default::default()
        };
        if environment != Environment::Ignored && (settings.access_key.is_empty() || settings.secret_key.is_empty()) {
            let failure = Failure::usage("the credentials for the bucket are missing");
            return Err(failure.fix("set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY; with sudo, keep them with `sudo -E`"));
        }
        Ok(settings)
    }
}

/// The flags that set a backup policy.
#[derive(Debug, Args)]
pub(crate) struct PolicyFlags {
    /// When to back up: an interval such as 30m or 1d, a cron expression in UTC, or never [default:
    /// hourly]
    #[arg(long, value_name = "WHEN")]
    schedule: Option<String>,
    /// Which backups to keep [default: last=10,hourly=24,daily=14,weekly=8,monthly=12]
    #[arg(long, value_name = "PERIOD=COUNT,...", value_parser = str::parse::<Retention>)]
    retention: Option<Retention>,
    /// How long a backup may pause the containers that write to a volume [default: 1s]
    #[arg(long, value_name = "DURATION", value_parser = max_pause)]
    max_pause: Option<String>,
    /// When to test the newest backup by restoring it, in the form of --schedule [default: weekly]
    #[arg(long, value_name = "WHEN")]
    verify: Option<String>,
    /// Whether such a test starts the service on the restored data [default: true]
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    verify_start: Option<bool>,
}

fn max_pause(text: &str) -> Result<String, String> {
    parse_max_pause(text).map(|_| text.to_owned())
}

impl PolicyFlags {
    pub(crate) fn policy(self) -> BackupPolicy {
        let Self { schedule, retention, max_pause, verify, verify_start } = self;
        BackupPolicy { schedule, retention, max_pause, verify, verify_start, ..BackupPolicy::default() }
    }
}

/// Returns a policy in the form that the API takes.
pub(crate) fn to_json(policy: &BackupPolicy) -> String {
    serde_json::to_string(policy).unwrap_or_default()
}
