//! The settings that determine when and how a volume is backed up.
//!
//! Services and volumes carry them as JSON in a label. A change therefore restarts no container, and
//! the settings pass through Docker clients unchanged.

use std::str::FromStr;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::duration;

/// The volume label that holds a [`BackupPolicy`] or `false`.
pub const POLICY_LABEL: &str = "cluster.backup";

/// The volume label in which the leader remembers the services' policy, so that the policy still
/// applies after those services are removed.
pub const INHERITED_POLICY_LABEL: &str = "cluster.backup.inherited";

/// The schedule of an operation that runs only on request.
pub const NEVER: &str = "never";

/// How long the writers of a volume may be paused, unless its policy says otherwise.
pub const DEFAULT_MAX_PAUSE: Duration = Duration::from_secs(1);

const LONGEST_PAUSE: Duration = Duration::from_secs(600);
const SECONDS_PER_DAY: u64 = 86_400;

/// Backup settings. A setting that is absent comes from a more general policy.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct BackupPolicy {
    /// Whether the volume is backed up at all.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub enabled: Option<bool>,
    /// When to back up: an interval, a cron expression in UTC, or [`NEVER`].
    #[serde(skip_serializing_if = "Option::is_none")]
    pub schedule: Option<String>,
    /// Which backups to keep.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub retention: Option<Retention>,
    /// How long the volume's writers may be paused.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub max_pause: Option<String>,
    /// Whether to copy the files while they are being written, without any pause.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub live: Option<bool>,
    /// The commands that replace a copy of the files. Only a service's policy can have them.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub dump: Option<DumpCommands>,
    /// When to test the newest backup, in the same form as `schedule`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub verify: Option<String>,
    /// Whether a test starts the service's container on the restored data.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub verify_start: Option<bool>,
    /// A command that must succeed in that container. Only a service's policy can have it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub verify_command: Option<Vec<String>>,
}

/// The commands that write and read a dump. Both run in the service's container.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct DumpCommands {
    /// Writes the dump to standard output.
    pub command: Vec<String>,
    /// Loads the dump from standard input, in a container that started with an empty volume.
    pub restore: Vec<String>,
}

/// How many backups to keep. As in restic, `hourly: 24` keeps the newest backup of each of the last
/// 24 hours that have one, so backups do not expire while no new ones are made.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
#[expect(missing_docs, reason = "the type's documentation covers all fields")]
pub struct Retention {
    pub last: u32,
    pub hourly: u32,
    pub daily: u32,
    pub weekly: u32,
    pub monthly: u32,
    pub yearly: u32,
}

impl Retention {
    /// The retention of a volume whose policies specify none.
    pub const DEFAULT: Self = Self { last: 10, hourly: 24, daily: 14, weekly: 8, monthly: 12, yearly: 0 };

    /// Returns each count with its name.
    pub fn counts(&mut self) -> [(&'static str, &mut u32); 6] {
        let Self { last, hourly, daily, weekly, monthly, yearly } = self;
        [("last", last), ("hourly", hourly), ("daily", daily), ("weekly", weekly), ("monthly", monthly), ("yearly", yearly)]
    }
}

impl FromStr for Retention {
    type Err = String;

    /// Parses a list such as `hourly=24,daily=7`.
    fn from_str(text: &str) -> Result<Self, String> {
        let mut retention = Self::default();
        for item in text.split(',') {
            let invalid = || format!("`{item}` is not PERIOD=COUNT; the periods are last, hourly, daily, weekly, monthly and yearly");
            let (period, number) = item.trim().split_once('=').ok_or_else(invalid)?;
            let (_, count) = retention.counts().into_iter().find(|(name, _)| *name == period).ok_or_else(invalid)?;
            *count = number.parse().map_err(|_| invalid())?;
        }
        Ok(retention)
    }
}

impl BackupPolicy {
    /// Returns the words of all its commands.
    pub fn words_mut(&mut self) -> impl Iterator<Item = &mut String> {
        let dump = self.dump.iter_mut().flat_map(|dump| [&mut dump.command, &mut dump.restore]);
        dump.chain(&mut self.verify_command).flatten()
    }

    /// Returns the policy of a volume that opts out.
    #[must_use]
    pub fn disabled() -> Self {
        Self { enabled: Some(false), ..Self::default() }
    }

    /// Takes the absent settings from `general`.
    #[must_use]
    pub fn or(self, general: Self) -> Self {
        Self {
            enabled: self.enabled.or(general.enabled),
            schedule: self.schedule.or(general.schedule),
            retention: self.retention.or(general.retention),
            max_pause: self.max_pause.or(general.max_pause),
            live: self.live.or(general.live),
            dump: self.dump.or(general.dump),
            verify: self.verify.or(general.verify),
            verify_start: self.verify_start.or(general.verify_start),
            verify_command: self.verify_command.or(general.verify_command),
        }
    }

    /// Returns how long the writers may be paused, or `None` for a live copy.
    #[must_use]
    pub fn pause_limit(&self) -> Option<Duration> {
        let limit = self.max_pause.as_deref().and_then(|text| parse_max_pause(text).ok());
        (self.live != Some(true)).then(|| limit.unwrap_or(DEFAULT_MAX_PAUSE))
    }
}

/// Parses a duration, which may also be a whole number of days such as `7d`.
///
/// # Errors
/// Describes the expected form.
pub fn parse_interval(text: &str) -> Result<Duration, String> {
    match text.strip_suffix('d').and_then(|days| days.parse::<u32>().ok()) {
        Some(days) => Ok(Duration::from_secs(u64::from(days) * SECONDS_PER_DAY)),
        None => duration::parse(text),
    }
}

/// Parses the limit of a pause.
///
/// # Errors
/// Describes the expected form or range.
pub fn parse_max_pause(text: &str) -> Result<Duration, String> {
    let limit = duration::parse(text)?;
    let is_in_range = (Duration::from_millis(1)..=LONGEST_PAUSE).contains(&limit);
    if is_in_range { Ok(limit) } else { Err(format!("`{text}` is out of range: use 1ms to 10m")) }
}
