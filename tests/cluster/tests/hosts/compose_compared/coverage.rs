//! Checks that the compared project uses every service key of the Compose schema.

use std::collections::BTreeSet;
use std::fs;

use super::source;

const SCHEMA: &str = include_str!("../../../../../proto/compose/src/schema/service.rs");

/// The keys whose effect a probe cannot observe in the lab, with the reason.
const UNOBSERVABLE: &[(&[&str], &str)] = &[
    (&["cpu_count", "cpu_percent", "credential_spec", "isolation"], "They apply only to Windows containers."),
    (&["annotations", "pull_refresh_after"], "They are instructions for the engine, which no container sees."),
    (&["develop"], "Only `docker compose watch` reads it."),
    (&["cpu_rt_period", "cpu_rt_runtime"], "They need real-time group scheduling, which Debian's kernel omits."),
    (&["storage_opt"], "Docker accepts it only on XFS with project quotas."),
    (&["privileged"], "Docker 20.10 cannot start such a container on a test machine that lacks one of the capabilities."),
    (&["gpus", "models", "provider", "runtime"], "They need hardware or plugins that are not part of Docker."),
];

/// Returns the keys in the schema's table for a service.
fn schema_keys() -> BTreeSet<&'static str> {
    let table = SCHEMA.lines().skip_while(|line| !line.contains("static TABLE")).take_while(|line| !line.starts_with(']'));
    table.filter_map(|line| line.trim_start().strip_prefix("(\"")?.split('"').next()).collect()
}

/// Returns the keys that the services in a Compose file set.
fn service_keys(file: &str) -> Vec<String> {
    let services = file.lines().skip_while(|line| *line != "services:").skip(1).take_while(|line| !line.starts_with(char::is_alphabetic));
    let keys = services.filter_map(|line| line.strip_prefix("    ")?.split_once(':')).map(|(key, _)| key);
    keys.filter(|key| key.starts_with(char::is_alphabetic)).map(str::to_owned).collect()
}

#[test]
fn every_service_key_is_compared_or_unobservable() {
    let entries = ["project", "project/optional"].into_iter().flat_map(|directory| fs::read_dir(source(directory)).unwrap());
    let files = entries.map(|entry| entry.unwrap().path()).filter(|path| path.extension().is_some_and(|extension| extension == "yaml"));
    let used: Vec<String> = files.flat_map(|path| service_keys(&fs::read_to_string(path).unwrap())).collect();
    let mut covered: BTreeSet<&str> = used.iter().map(String::as_str).collect();
    for (keys, reason) in UNOBSERVABLE {
        for key in *keys {
            assert!(covered.insert(key), "{key} is used, but is also listed as unobservable: {reason}");
        }
    }
    let schema = schema_keys();
    let (missing, unknown) = (&schema - &covered, &covered - &schema);
    assert!(missing.is_empty(), "use these keys in the project, or list them as unobservable: {missing:?}");
    assert!(unknown.is_empty(), "these keys are not in the schema: {unknown:?}");
}
