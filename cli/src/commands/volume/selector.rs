//! The arguments that select one backup of a volume.

use clap::Args;
use cluster_api::pb;
use cluster_api::pb::backup_selector::Choice;
use cluster_client::spec::timestamp::TimeArg;
use cluster_types::backup::parse_interval;

use crate::render::age;

/// The arguments that select a backup.
#[derive(Debug, Args)]
pub(super) struct Selector {
    /// Volume name or ID. The volume may have been removed
    pub(super) volume: String,
    /// Use the backup with this ID, or the newest one from this time or earlier, such as 2h, 3d or
    /// 2026-11-23T17:00:00Z [default: the newest]
    #[arg(long, value_name = "TIME|ID", value_parser = parse_choice)]
    at: Option<Choice>,
    /// Use only the backups in this target
    #[arg(long, value_name = "TARGET")]
    target: Option<String>,
}

impl Selector {
    pub(super) fn message(&self) -> pb::BackupSelector {
        pb::BackupSelector { volume: self.volume.clone(), target: self.target.clone().unwrap_or_default(), choice: self.at.clone() }
    }
}

/// Parses `--at`. Six or more hexadecimal digits are an ID, except for the ten decimal digits of a
/// Unix time.
fn parse_choice(text: &str) -> Result<Choice, String> {
    let is_unix_time = text.len() == 10 && text.bytes().all(|byte| byte.is_ascii_digit());
    if (6..=64).contains(&text.len()) && text.bytes().all(|byte| byte.is_ascii_hexdigit()) && !is_unix_time {
        return Ok(Choice::Id(text.to_ascii_lowercase()));
    }
    let time = parse_interval(text).map(TimeArg::Ago).or_else(|_| text.parse());
    let time =
        time.map_err(|_| "use at least 6 digits of a backup's ID, a duration such as 2h or 3d, or a time such as 2026-11-23T17:00:00Z")?;
    Ok(Choice::AtMs(time.resolve(age::now()).0))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_id_is_told_apart_from_a_time() {
        for id in ["12345678", "1234567d", "0a1b2c3d4e"] {
            assert_eq!(parse_choice(id), Ok(Choice::Id(id.to_owned())));
        }
        assert_eq!(parse_choice("1764000000"), Ok(Choice::AtMs(1_764_000_000_000)));
        assert_eq!(parse_choice("1970-01-01T00:00:05Z"), Ok(Choice::AtMs(5_000)));
        assert!(matches!(parse_choice("3d"), Ok(Choice::AtMs(_))));
        assert!(parse_choice("yesterday").is_err());
    }
}
