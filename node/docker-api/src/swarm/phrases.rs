//! Selects the phrase with which Docker reports a failed swarm request. Scripts match these
//! phrases, so they come before the managers' explanation. A phrase is selected by the error code,
//! the invalid field and the request, never by the wording of the explanation.

use cluster_api::status::code;
use cluster_client::{Cause, Failure, ServiceView};
use cluster_types::{EndpointMode, PublishMode, PublishedPort, ServiceSpec};

use crate::wire::ApiError;

const INVALID_NAME: &str = "name must be valid as a DNS name component";

/// Formats a phrase as Docker reports the errors of its managers.
pub(super) fn rpc(code: &str, description: &str) -> String {
    format!("rpc error: code = {code} desc = {description}")
}

/// Converts a failure, and puts `phrase` first if the failure has the error code `code`.
pub(super) fn on_code(failure: Failure, code: &str, phrase: &str) -> ApiError {
    if failure.code.as_deref() == Some(code) { ApiError::from(failure).prefixed(phrase) } else { failure.into() }
}

/// Returns the path of the first invalid field, without the prefix `spec.`.
fn invalid_field(failure: &Failure) -> Option<&str> {
    failure.causes.iter().find_map(|cause| match cause {
        Cause::Field(error) => Some(error.field.trim_start_matches("spec.")),
        Cause::Message(_) | Cause::Present(_) => None,
    })
}

/// Converts a failure to create a secret or config.
pub(super) fn versioned_file(failure: Failure, noun: &str, name: &str) -> ApiError {
    let phrase = match invalid_field(&failure) {
        None => return on_code(failure, code::NAME_TAKEN, &rpc("AlreadyExists", &format!("{noun} {name} already exists"))),
        Some("name") => {
            "invalid name, only 64 [a-zA-Z0-9-_.] characters allowed, and the start and end character must be [a-zA-Z0-9]".into()
        }
        Some("data") => {
            format!("{noun} data must be larger than 0 and less than {} bytes", if noun == "secret" { 512_000 } else { 1_024_000 })
        }
        Some(_) => format!("invalid {noun}"),
    };
    ApiError::from(failure).prefixed(&rpc("InvalidArgument", &phrase))
}

/// Converts a failure to create a network.
pub(super) fn network(failure: Failure, name: &str) -> ApiError {
    let phrase = match invalid_field(&failure) {
        Some("name") => rpc("InvalidArgument", INVALID_NAME),
        Some("subnet") => "invalid pool request".to_owned(),
        _ => return on_code(failure, code::NAME_TAKEN, &format!("network with name {name} already exists")),
    };
    ApiError::from(failure).prefixed(&phrase)
}

/// Converts a failure to create a service, or to update one that has the spec `old`.
pub(super) fn service(failure: Failure, spec: &ServiceSpec, old: Option<&ServiceSpec>, others: &[ServiceView]) -> ApiError {
    let phrase = match (invalid_field(&failure), old) {
        (None, _) => {
            let taken = format!("name conflicts with an existing object: service {} already exists", spec.name);
            return on_code(failure, code::NAME_TAKEN, &rpc("AlreadyExists", &taken));
        }
        (Some("name"), Some(_)) => rpc("Unimplemented", "renaming services is not supported"),
        (Some("mode"), Some(old)) if old.mode.as_str() != spec.mode.as_str() => rpc("Unimplemented", "service mode change is not allowed"),
        (Some(field), _) => rpc("InvalidArgument", &spec_phrase(field, spec, others)),
    };
    ApiError::from(failure).prefixed(&phrase)
}

fn spec_phrase(field: &str, spec: &ServiceSpec, others: &[ServiceView]) -> String {
    let (task, container) = (&spec.task, &spec.task.container);
    let index = |list: &str| field.strip_prefix(list)?.strip_prefix('[')?.split_once(']')?.0.parse::<usize>().ok();
    let memory = |bytes: u64| format!("invalid memory value {bytes}: Must be at least 4MiB");
    let cpus = |nanos: u64| format!("invalid cpu value {}: Must be at least 0.001", std::time::Duration::from_nanos(nanos).as_secs_f64());
    let mount = || {
        let (before, rest) = container.mounts.split_at_checked(index("task.container.mounts")?)?;
        let target = &rest.first()?.target;
        match (before.iter().any(|other| other.target == *target), target.starts_with('/')) {
            (true, _) => Some(format!("ContainerSpec: duplicate mount point: {target}")),
            (false, false) => Some(format!("invalid mount target, must be an absolute path: {target}")),
            (false, true) => None,
        }
    };
    match field {
        "name" if spec.name.len() > 63 => "name must be 63 characters or fewer".to_owned(),
        "name" => INVALID_NAME.to_owned(),
        "task.container.image" if container.image.is_empty() => "ContainerSpec: image reference must be provided".to_owned(),
        "task.container.image" => format!("ContainerSpec: {:?} is not a valid repository/tag", container.image),
        "task.limits.memory" => memory(task.limits.memory),
        "task.reservation.memory" if task.reservation.memory < 4 << 20 => memory(task.reservation.memory),
        "task.limits.nano_cpus" => cpus(task.limits.nano_cpus),
        "task.reservation.nano_cpus" if task.reservation.nano_cpus < 1_000_000 => cpus(task.reservation.nano_cpus),
        _ if field.starts_with("ports") || field.starts_with("endpoint") => port_phrase(spec, others),
        _ => mount().unwrap_or_else(|| "invalid service spec".to_owned()),
    }
}

fn port_phrase(spec: &ServiceSpec, others: &[ServiceView]) -> String {
    let is_same = |a: &PublishedPort, b: &PublishedPort| a.published != 0 && (a.published, a.protocol) == (b.published, b.protocol);
    if spec.endpoint.mode == EndpointMode::Dnsrr && spec.ports.iter().any(|port| port.mode == PublishMode::Ingress) {
        return "EndpointSpec: port published with ingress mode can't be used with dnsrr mode".to_owned();
    }
    if spec.ports.iter().enumerate().any(|(at, port)| spec.ports[..at].iter().any(|other| is_same(port, other))) {
        return "EndpointSpec: duplicate published ports provided".to_owned();
    }
    let conflict = |ServiceView { service, .. }: &ServiceView| {
        let conflicts = |held: &&PublishedPort| {
            spec.ports.iter().any(|port| is_same(port, held) && [port.mode, held.mode].contains(&PublishMode::Ingress))
        };
        let held = service.spec.ports.iter().chain(&service.endpoint.ports).find(conflicts).filter(|_| service.spec.name != spec.name)?;
        let kind = if held.mode == PublishMode::Ingress { "an ingress" } else { "a host-published" };
        Some(format!("port '{}' is already in use by service '{}' ({}) as {kind} port", held.published, service.spec.name, service.id))
    };
    others.iter().find_map(conflict).unwrap_or_else(|| "EndpointSpec: invalid port".to_owned())
}

#[cfg(test)]
mod tests {
    use cluster_api::{ApiErrorKind, FieldError};

    use super::*;

    #[test]
    fn dockers_phrase_comes_first_and_internal_names_are_translated() {
        let mut spec = ServiceSpec { name: "web".into(), ..ServiceSpec::default() };
        spec.task.limits.memory = 1 << 20;
        let message = |error: cluster_api::ApiError| service(error.into(), &spec, None, &[]).message;
        assert_eq!(
            message(FieldError::new("spec.task.limits.memory", "is too small").into()),
            "rpc error: code = InvalidArgument desc = invalid memory value 1048576: Must be at least 4MiB: \
             TaskTemplate.Resources.Limits.MemoryBytes: is too small"
        );
        assert_eq!(
            message(cluster_api::ApiError::new(ApiErrorKind::Conflict, code::NAME_TAKEN, "taken").hint("use `cluster service update`")),
            "rpc error: code = AlreadyExists desc = name conflicts with an existing object: service web already exists: taken\n\
             fix: use `docker service update`"
        );
    }
}
