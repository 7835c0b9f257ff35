//! Maps spec fields to the flags that set them, because managers report errors by field but users
//! know the flags.

/// Field path prefixes and their flags. The first matching prefix wins.
const FLAGS: &[(&str, &str)] = &[
    ("mode.max_concurrent", "--max-concurrent"),
    ("mode.replicas", "--replicas"),
    ("mode.total", "--replicas"),
    ("mode", "--mode"),
    ("labels", "--label"),
    ("schedule.time_zone", "--time-zone"),
    ("schedule", "--schedule"),
    ("ports", "--publish"),
    ("routes", "--route"),
    ("task.container.image", "the image"),
    ("task.container.command", "--entrypoint"),
    ("task.container.args", "the arguments"),
    ("task.container.dir", "--workdir"),
    ("task.container.groups", "--group"),
    ("task.container.hosts", "--host"),
    ("task.container.labels", "--container-label"),
    ("task.container.mounts", "--mount"),
    ("task.container.ulimits", "--ulimit"),
    ("task.container.sysctls", "--sysctl"),
    ("task.container.stop_grace", "--stop-grace-period"),
    ("task.container.health.test", "--health-cmd"),
    ("task.container.health.", "--health-"),
    ("task.container.readiness.test", "--readiness-cmd"),
    ("task.container.readiness.", "--readiness-"),
    ("task.container.dns_options", "--dns-option"),
    ("task.container.domain", "--domainname"),
    ("task.container.logging", "--log-opt"),
    ("task.container.isolation.devices", "--device"),
    ("task.container.isolation.device_rules", "--device-cgroup-rule"),
    ("task.container.", "--"),
    ("task.limits.nano_cpus", "--limit-cpu"),
    ("task.limits.", "--limit-"),
    ("task.reservation.nano_cpus", "--reserve-cpu"),
    ("task.reservation.", "--reserve-"),
    ("task.restart.", "--restart-"),
    ("task.placement.constraints", "--constraint"),
    ("task.placement.preferences", "--placement-pref"),
    ("task.placement.affinities", "--affinity"),
    ("task.placement.platforms", "--platform"),
    ("task.placement.max_per_node", "--replicas-max-per-node"),
    ("task.generic", "--generic-resource"),
    ("task.networks", "--network"),
    ("update.", "--update-"),
    ("rollback.", "--rollback-"),
    ("subnet", "--subnet"),
];

/// Returns the flag for a field such as `spec.task.limits.nano_cpus`, or the field's path if it has
/// no flag.
pub(crate) fn flag(field: &str) -> String {
    let Some(path) = field.strip_prefix("spec.") else { return field.to_owned() };
    let found = FLAGS.iter().find_map(|(beginning, flag)| Some((*flag, path.strip_prefix(beginning)?)));
    match found {
        // A flag that ends in `-` is only a prefix. The next segment of the field path completes
        // it.
        Some((flag, rest)) if flag.ends_with('-') => {
            format!("{flag}{}", rest.split(['.', '[']).next().unwrap_or(rest).replace('_', "-"))
        }
        Some((flag, _)) => flag.to_owned(),
        None => path.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory as _;

    use super::*;

    #[test]
    fn spec_field_paths_map_to_flag_names() {
        for (field, said) in [
            ("spec.task.limits.nano_cpus", "--limit-cpu"),
            ("spec.task.reservation.memory", "--reserve-memory"),
            ("spec.ports[0].published", "--publish"),
            ("spec.task.container.env[3]", "--env"),
            ("spec.task.container.dns[0]", "--dns"),
            ("spec.task.container.stop_signal", "--stop-signal"),
            ("spec.task.container.health.start_period", "--health-start-period"),
            ("spec.update.max_failure_ratio", "--update-max-failure-ratio"),
            ("spec.task.restart.max_attempts", "--restart-max-attempts"),
            ("spec.schedule.cron", "--schedule"),
            ("spec.name", "name"),
            ("page_token", "page_token"),
        ] {
            assert_eq!(flag(field), said, "{field}");
        }
    }

    #[test]
    fn every_mapped_flag_exists() {
        let mut root = crate::arguments::Arguments::command();
        root.build();
        let of = |noun: &str| root.find_subcommand(noun).and_then(|noun| noun.find_subcommand("create")).unwrap();
        let known = |flag: &str| [of("service"), of("network")].iter().any(|of| of.get_arguments().any(|has| has.get_long() == Some(flag)));
        for (_, flag) in FLAGS.iter().filter(|(_, flag)| !flag.ends_with('-')) {
            assert!(flag.strip_prefix("--").is_none_or(known), "{flag}");
        }
    }
}
