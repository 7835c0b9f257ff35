//! Translates the cluster's own terms in a message into those that a Docker user knows: the paths
//! of spec fields, and the commands that a message recommends.

/// The `cluster` commands that have a Docker equivalent. The first match applies.
const COMMANDS: [(&str, &str); 23] = [
    ("init --addr-pool", "swarm init --default-addr-pool"),
    ("init --data-port", "swarm init --data-path-port"),
    ("init", "swarm init"),
    ("join", "swarm join"),
    ("leave", "swarm leave"),
    ("unlock", "swarm unlock"),
    ("update --autolock", "swarm update --autolock"),
    ("why ", "service ps --no-trunc "),
    ("service history", "service inspect"),
    ("service ps", "service ps"),
    ("service rm", "service rm"),
    ("service scale", "service scale"),
    ("service update", "service update"),
    ("node demote", "node demote"),
    ("node inspect", "node inspect"),
    ("node ls", "node ls"),
    ("node promote", "node promote"),
    ("node rm", "node rm"),
    ("node update", "node update"),
    ("network create", "network create --driver overlay"),
    ("image prune", "image prune"),
    ("image tag", "image tag"),
    ("cp", "cp"),
];

/// The spec fields whose Docker name is not simply their own name in Pascal case.
const FIELDS: [(&str, &str); 34] = [
    ("task", "TaskTemplate"),
    ("container", "ContainerSpec"),
    ("limits", "Resources.Limits"),
    ("reservation", "Resources.Reservations"),
    ("generic", "Resources.Reservations.GenericResources"),
    ("memory", "MemoryBytes"),
    ("nano_cpus", "NanoCPUs"),
    ("restart", "RestartPolicy"),
    ("update", "UpdateConfig"),
    ("rollback", "RollbackConfig"),
    ("endpoint", "EndpointSpec"),
    ("ports", "EndpointSpec.Ports"),
    ("published", "PublishedPort"),
    ("network", "Target"),
    ("health", "Healthcheck"),
    ("values", "Secrets/Configs"),
    ("cap_add", "CapabilityAdd"),
    ("cap_drop", "CapabilityDrop"),
    ("dns", "DNSConfig.Nameservers"),
    ("dns_search", "DNSConfig.Search"),
    ("dns_options", "DNSConfig.Options"),
    ("stop_grace", "StopGracePeriod"),
    ("logging", "LogDriver"),
    ("max_per_node", "MaxReplicas"),
    ("total", "TotalCompletions"),
    ("subnet", "IPAM.Config.Subnet"),
    ("tty", "TTY"),
    ("interactive", "OpenStdin"),
    ("uid", "File.UID"),
    ("gid", "File.GID"),
    ("routes", "Labels[cluster.route]"),
    ("schedule", "Labels[cluster.schedule]"),
    ("depends_on", "Labels[cluster.depends-on]"),
    ("readiness", "Labels[cluster.readiness-cmd]"),
];

/// The fields of the request that creates a cluster.
const POOL_FIELDS: [(&str, &str); 3] =
    [("network.pool", "DefaultAddrPool"), ("network.network_prefix", "SubnetSize"), ("network.data_port", "DataPathPort")];

/// Replaces each recommended `cluster` command that has a Docker equivalent. A message introduces a
/// command with a backtick or a colon.
pub(crate) fn with_docker_commands(message: &str) -> String {
    let mut parts = message.split("cluster ");
    let mut text = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let is_command = text.ends_with('`') || text.ends_with(": ");
        let translate = |(ours, theirs): &(&str, &str)| {
            let rest = part.strip_prefix(ours).filter(|rest| ours.ends_with(' ') || !rest.starts_with(char::is_alphabetic))?;
            Some(format!("docker {theirs}{rest}"))
        };
        text += &COMMANDS.iter().filter(|_| is_command).find_map(translate).unwrap_or_else(|| format!("cluster {part}"));
    }
    text.replace("with --addr-pool", "with --default-addr-pool")
}

/// Returns Docker's path for a field such as `spec.task.limits.memory`.
pub(crate) fn docker_field(path: &str) -> String {
    if let Some((_, theirs)) = POOL_FIELDS.iter().find(|(ours, _)| *ours == path) {
        return (*theirs).to_owned();
    }
    // A quoted map key may contain dots, and is kept as it is.
    let (path, key) = path.split_at(path.find("[`").unwrap_or(path.len()));
    let capitalize = |word: &str| word.chars().take(1).flat_map(char::to_uppercase).chain(word.chars().skip(1)).collect::<String>();
    let segment = |segment: &str| {
        let (name, index) = segment.split_at(segment.find('[').unwrap_or(segment.len()));
        let known = FIELDS.iter().find(|(ours, _)| *ours == name).map(|(_, theirs)| (*theirs).to_owned());
        known.unwrap_or_else(|| name.split('_').map(capitalize).collect()) + index
    };
    path.strip_prefix("spec.").unwrap_or(path).split('.').map(segment).collect::<Vec<_>>().join(".") + key
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_commands_with_an_equivalent_are_translated() {
        assert_eq!(
            with_docker_commands("run `cluster leave --force`, or: cluster join-token worker"),
            "run `docker swarm leave --force`, or: docker swarm join-token worker"
        );
        for kept in ["the cluster init failed", "see `cluster volume move a`", "error: cluster initialization failed"] {
            assert_eq!(with_docker_commands(kept), kept);
        }
    }

    #[test]
    fn field_paths_use_dockers_names() {
        assert_eq!(docker_field("spec.task.limits.memory"), "TaskTemplate.Resources.Limits.MemoryBytes");
        assert_eq!(docker_field("spec.task.container.mounts[1].read_only"), "TaskTemplate.ContainerSpec.Mounts[1].ReadOnly");
        assert_eq!(docker_field("labels[`a.task`]"), "Labels[`a.task`]");
    }
}
