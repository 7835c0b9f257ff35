//! Conversions for backup targets and repositories. Keys and credentials are never sent to clients.

use cluster_types::Payload;
use cluster_types::backup::{BackupPolicy, BackupRecord, BackupTarget, Bucket, Repository};

use super::FieldError;
use super::named::id_text;
use crate::pb;

const MAX_SETTING_BYTES: usize = 8 << 10;
const MAX_CERTIFICATES_BYTES: usize = 256 << 10;
const DEFAULT_REGION: &str = "us-east-1";

/// Converts the settings of a target. In an update, `known` provides the settings that are empty.
///
/// # Errors
/// A setting is missing or invalid, or is one that an update cannot change.
pub fn backup_target(settings: pb::BackupTargetSettings, known: Option<&BackupTarget>) -> Result<BackupTarget, FieldError> {
    let pb::BackupTargetSettings { location, endpoint, region, access_key, secret_key, session_token, passphrase, .. } = &settings;
    if [location, endpoint, region, access_key, secret_key, session_token, passphrase].iter().any(|text| text.len() > MAX_SETTING_BYTES)
        || settings.ca_certificates.len() > MAX_CERTIFICATES_BYTES
    {
        return Err(FieldError::new("settings", "exceed the limit of 8 KiB for each value, or 256 KiB for the certificates"));
    }
    let defaults: BackupPolicy = match settings.defaults.as_str() {
        "" => BackupPolicy::default(),
        text => serde_json::from_str(text).map_err(|error| FieldError::new("defaults", error.to_string()))?,
    };
    let mut target = match known {
        Some(known) if location.is_empty() && passphrase.is_empty() => known.clone(),
        Some(_) => return Err(FieldError::new("settings", "cannot change the location or the passphrase; create a new target instead")),
        None if passphrase.is_empty() => return Err(FieldError::new("passphrase", "is empty")),
        None => {
            let bucket =
                (location != "hosts").then(|| Bucket::parse(location)).transpose().map_err(|why| FieldError::new("location", why))?;
            BackupTarget { bucket, passphrase: payload(passphrase), defaults: BackupPolicy::default(), recovery: None }
        }
    };
    target.defaults = defaults.or(target.defaults);
    match &mut target.bucket {
        Some(bucket) => update_bucket(bucket, settings)?,
        None if [endpoint, region, access_key, &settings.ca_certificates].iter().all(|text| text.is_empty()) => {}
        None => return Err(FieldError::new("settings", "for an S3 server do not apply to a `hosts` target")),
    }
    Ok(target)
}

fn update_bucket(bucket: &mut Bucket, settings: pb::BackupTargetSettings) -> Result<(), FieldError> {
    if !settings.access_key.is_empty() {
        (bucket.secret_key, bucket.session_token) = (payload(&settings.secret_key), payload(&settings.session_token));
    }
    let texts = [
        (&mut bucket.endpoint, settings.endpoint),
        (&mut bucket.region, settings.region),
        (&mut bucket.access_key, settings.access_key),
        (&mut bucket.ca_certificates, settings.ca_certificates),
    ];
    texts.into_iter().filter(|(_, new)| !new.is_empty()).for_each(|(old, new)| *old = new);
    if bucket.region.is_empty() {
        DEFAULT_REGION.clone_into(&mut bucket.region);
    }
    if !bucket.region.chars().all(|c| c.is_ascii_alphanumeric() || "-_".contains(c)) {
        return Err(FieldError::new("region", "may contain only letters, digits, hyphens and underscores"));
    }
    if bucket.access_key.is_empty() || bucket.secret_key.bytes().is_empty() {
        return Err(FieldError::new("credentials", "are missing: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY"));
    }
    Ok(())
}

fn payload(text: &str) -> Payload {
    text.as_bytes().to_vec().into()
}

impl From<&BackupTarget> for pb::BackupTarget {
    fn from(target: &BackupTarget) -> Self {
        let (endpoint, region) = target.bucket.as_ref().map(|bucket| (bucket.endpoint.clone(), bucket.region.clone())).unwrap_or_default();
        let defaults = serde_json::to_string(&target.defaults).unwrap_or_default();
        Self { location: target.location(), endpoint, region, defaults, is_recovering: target.recovery.is_some() }
    }
}

impl From<&Repository> for pb::BackupRepository {
    fn from(repository: &Repository) -> Self {
        Self { path: repository.subject.path(), backups: repository.backups.iter().map(Into::into).collect(), ..Self::default() }
    }
}

impl From<&BackupRecord> for pb::BackupRecord {
    fn from(backup: &BackupRecord) -> Self {
        Self {
            id: backup.id.clone(),
            at_ms: backup.at.0,
            method: backup.method.as_str().to_owned(),
            size: backup.size,
            added: backup.added,
            pause_us: u64::try_from(backup.pause.as_micros()).unwrap_or(u64::MAX),
            verified_ms: backup.verified.as_ref().map(|test| test.at.0),
            verification: backup.verified.as_ref().map(|test| test.summary.clone()).unwrap_or_default(),
            volume_id: id_text(backup.volume),
            generation: id_text(backup.generation),
            has_failed_test: backup.has_failed_test,
            is_of_removed_volume: false,
        }
    }
}
