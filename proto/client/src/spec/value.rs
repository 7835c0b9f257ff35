//! Readers of single values: durations, CPUs, sizes, pairs, limits of the process. Each error says how it should be written.

use cluster_types::{Constraint, HOST_GATEWAY, NodeLoss, RestartCondition, Ulimit, UpdateOrder};

pub use cluster_types::duration::parse as duration;

/// Billionths of a CPU from `.5`, `2` or `0.25`.
pub fn cpus(text: &str) -> Result<u64, String> {
    let wrong = || format!("`{text}` is not a number of CPUs: write it like .5 or 2");
    let value: f64 = text.parse().map_err(|_| wrong())?;
    if !value.is_finite() || !(0.0..=1e6).contains(&value) {
        return Err(wrong());
    }
    // At most 10^15: exact in an f64, and it fits.
    #[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "checked to be between 0 and 10^15")]
    let nano = (value * 1e9).round() as u64;
    Ok(nano)
}

/// Bytes from `512M` and the like.
pub fn bytes(text: &str) -> Result<u64, String> {
    cluster_types::bytes::parse_bytes(text)
}

/// `KEY=VALUE`; a key alone has the empty value.
pub fn pair(text: &str) -> Result<(String, String), String> {
    let (key, value) = text.split_once('=').unwrap_or((text, ""));
    if key.trim().is_empty() { Err(format!("`{text}` has no key: write KEY=VALUE")) } else { Ok((key.trim().to_owned(), value.to_owned())) }
}

/// `NAME=SOFT[:HARD]`; -1 and `unlimited` are no limit.
pub fn ulimit(text: &str) -> Result<Ulimit, String> {
    let wrong = || format!("`{text}` is not a limit: write it like nofile=1024 or nofile=1024:4096");
    let number = |text: &str| match text {
        "-1" | "unlimited" => Ok(u64::MAX),
        text => text.parse::<u64>().map_err(|_| wrong()),
    };
    let (name, values) = text.split_once('=').filter(|(name, _)| !name.is_empty()).ok_or_else(wrong)?;
    let (soft, hard) = values.split_once(':').unwrap_or((values, values));
    Ok(Ulimit { name: name.to_ascii_lowercase(), soft: number(soft)?, hard: number(hard)? })
}

/// A line of `/etc/hosts` from `NAME:ADDRESS` or `NAME=ADDRESS`. The address may be `host-gateway`: where the container reaches its host.
pub fn host(text: &str) -> Result<String, String> {
    let wrong = || format!("`{text}` is not a host entry: write NAME:ADDRESS");
    let (name, address) = text.split_once(['=', ':']).ok_or_else(wrong)?;
    let address = address.trim_start_matches('[').trim_end_matches(']');
    let is_place = address == HOST_GATEWAY || address.parse::<std::net::IpAddr>().is_ok();
    if name.is_empty() || !is_place { Err(wrong()) } else { Ok(format!("{name}:{address}")) }
}

/// A capability without `CAP_`, in capitals.
pub fn capability(text: &str) -> Result<String, String> {
    let upper = text.to_ascii_uppercase();
    let name = upper.strip_prefix("CAP_").unwrap_or(&upper);
    let word = !name.is_empty() && name.bytes().all(|byte| byte.is_ascii_uppercase() || byte == b'_');
    if word { Ok(name.to_owned()) } else { Err(format!("`{text}` is not a capability: write it like NET_ADMIN")) }
}

/// A placement constraint.
pub fn constraint(text: &str) -> Result<Constraint, String> {
    text.parse().map_err(|error: cluster_types::constraint::InvalidConstraint| error.to_string())
}

/// When a task gets a successor.
pub fn restart_condition(text: &str) -> Result<RestartCondition, String> {
    match text {
        "any" => Ok(RestartCondition::Any),
        "on-failure" => Ok(RestartCondition::OnFailure),
        "none" => Ok(RestartCondition::None),
        other => Err(format!("`{other}` is no restart condition: use none, on-failure or any")),
    }
}

/// In which order an update replaces a task.
pub fn update_order(text: &str) -> Result<UpdateOrder, String> {
    match text {
        "stop-first" => Ok(UpdateOrder::StopFirst),
        "start-first" => Ok(UpdateOrder::StartFirst),
        other => Err(format!("`{other}` is no update order: use stop-first or start-first")),
    }
}

/// What happens to the tasks of a node that is lost.
pub fn node_loss(text: &str) -> Result<NodeLoss, String> {
    match text.split_once('=').unwrap_or((text, "0")) {
        ("keep", "0") => Ok(NodeLoss::Keep),
        ("replace", after) => duration(after).map(|after| NodeLoss::Replace { after }),
        ("fresh", after) => duration(after).map(|after| NodeLoss::Fresh { after }),
        _ => Err(format!(
            "`{text}` is no rule for lost nodes: use keep, replace, fresh, or replace=AFTER and fresh=AFTER, such as replace=5m"
        )),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_say_how_they_are_written() {
        assert_eq!(cpus(".5"), Ok(500_000_000));
        assert!(cpus("-1").is_err() && cpus("inf").is_err() && cpus("NaN").is_err());
        assert_eq!(host("db=fd00::1"), Ok("db:fd00::1".into()));
        assert!(host("db").is_err() && host("db:x").is_err());
        assert_eq!(ulimit("nofile=-1").map(|ulimit| (ulimit.soft, ulimit.hard)), Ok((u64::MAX, u64::MAX)));
    }
}
