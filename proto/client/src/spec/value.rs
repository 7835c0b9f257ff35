//! Parsers for single flag values: durations, CPUs, sizes, key-value pairs and ulimits. Each error
//! shows the expected form.

use cluster_types::{Constraint, HOST_GATEWAY, NodeLossPolicy, RestartCondition, Ulimit, UpdateOrder};

pub use cluster_types::duration::parse as duration;

/// Parses a CPU count such as `.5`, `2` or `0.25` into nano-CPUs.
pub fn cpus(text: &str) -> Result<u64, String> {
    let wrong = || format!("invalid number of CPUs `{text}`: use a value such as .5 or 2");
    let value: f64 = text.parse().map_err(|_| wrong())?;
    if !value.is_finite() || !(0.0..=1e6).contains(&value) {
        return Err(wrong());
    }
    // The result is at most 10^15, which is exact in an f64 and fits in a u64.
    #[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "checked to be between 0 and 10^15")]
    let nano = (value * 1e9).round() as u64;
    Ok(nano)
}

/// Parses a size such as `512M` into bytes.
pub fn bytes(text: &str) -> Result<u64, String> {
    cluster_types::bytes::parse_bytes(text)
}

/// Parses `KEY=VALUE`. A key without `=` gets an empty value.
pub fn pair(text: &str) -> Result<(String, String), String> {
    let (key, value) = text.split_once('=').unwrap_or((text, ""));
    if key.trim().is_empty() { Err(format!("`{text}` has no key: use KEY=VALUE")) } else { Ok((key.trim().to_owned(), value.to_owned())) }
}

/// Parses `NAME=SOFT[:HARD]`. -1 and `unlimited` mean no limit.
pub fn ulimit(text: &str) -> Result<Ulimit, String> {
    let wrong = || format!("invalid ulimit `{text}`: use a value such as nofile=1024 or nofile=1024:4096");
    let number = |text: &str| match text {
        "-1" | "unlimited" => Ok(u64::MAX),
        text => text.parse::<u64>().map_err(|_| wrong()),
    };
    let (name, values) = text.split_once('=').filter(|(name, _)| !name.is_empty()).ok_or_else(wrong)?;
    let (soft, hard) = values.split_once(':').unwrap_or((values, values));
    Ok(Ulimit { name: name.to_ascii_lowercase(), soft: number(soft)?, hard: number(hard)? })
}

/// Parses an `/etc/hosts` entry given as `NAME:ADDRESS` or `NAME=ADDRESS`. The address may be
/// `host-gateway`, which stands for the container's host.
pub fn host(text: &str) -> Result<String, String> {
    let wrong = || format!("invalid host entry `{text}`: use NAME:ADDRESS");
    let (name, address) = text.split_once(['=', ':']).ok_or_else(wrong)?;
    let address = address.trim_start_matches('[').trim_end_matches(']');
    let is_place = address == HOST_GATEWAY || address.parse::<std::net::IpAddr>().is_ok();
    if name.is_empty() || !is_place { Err(wrong()) } else { Ok(format!("{name}:{address}")) }
}

/// Parses a capability name into upper case without the `CAP_` prefix.
pub fn capability(text: &str) -> Result<String, String> {
    let upper = text.to_ascii_uppercase();
    let name = upper.strip_prefix("CAP_").unwrap_or(&upper);
    let word = !name.is_empty() && name.bytes().all(|byte| byte.is_ascii_uppercase() || byte == b'_');
    if word { Ok(name.to_owned()) } else { Err(format!("invalid capability `{text}`: use a name such as NET_ADMIN")) }
}

/// Parses a placement constraint.
pub fn constraint(text: &str) -> Result<Constraint, String> {
    text.parse().map_err(|error: cluster_types::constraint::InvalidConstraint| error.to_string())
}

/// Parses a restart condition.
pub fn restart_condition(text: &str) -> Result<RestartCondition, String> {
    match text {
        "any" => Ok(RestartCondition::Any),
        "on-failure" => Ok(RestartCondition::OnFailure),
        "none" => Ok(RestartCondition::None),
        other => Err(format!("invalid restart condition `{other}`: use none, on-failure or any")),
    }
}

/// Parses an update order.
pub fn update_order(text: &str) -> Result<UpdateOrder, String> {
    match text {
        "stop-first" => Ok(UpdateOrder::StopFirst),
        "start-first" => Ok(UpdateOrder::StartFirst),
        other => Err(format!("invalid update order `{other}`: use stop-first or start-first")),
    }
}

/// Parses the policy for the tasks of a lost node.
pub fn node_loss(text: &str) -> Result<NodeLossPolicy, String> {
    text.parse()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cpu_host_and_ulimit_values_are_parsed_and_validated() {
        assert_eq!(cpus(".5"), Ok(500_000_000));
        assert!(cpus("-1").is_err() && cpus("inf").is_err() && cpus("NaN").is_err());
        assert_eq!(host("db=fd00::1"), Ok("db:fd00::1".into()));
        assert!(host("db").is_err() && host("db:x").is_err());
        assert_eq!(ulimit("nofile=-1").map(|ulimit| (ulimit.soft, ulimit.hard)), Ok((u64::MAX, u64::MAX)));
    }
}
