//! Parses the `ContainerSpec` of a task template.

use std::collections::{BTreeMap, BTreeSet};

use cluster_client::spec::value;
use cluster_types::confinement::{ConfinementOptions, UNCONFINED};
use cluster_types::{ContainerSpec, FileKind, HealthSpec, HealthTest, Isolation, LogDriver, Logging, Protection, Ulimit};

use super::mounts;
use crate::swarm::fields::Fields;

pub(super) fn read(spec: &Fields<'_>, log: &Fields<'_>) -> ContainerSpec {
    spec.allow_only("Isolation", &["default"], "this option is only for Windows");
    spec.ignore::<i64>("OomScoreAdj", &[]);
    let (usual, dns, privileges) = (ContainerSpec::default(), spec.at("DNSConfig"), spec.at("Privileges"));
    let secrets = spec.each("Secrets").map(|secret| mounts::file_reference(FileKind::Secret, &secret));
    ContainerSpec {
        image: spec.get("Image"),
        command: spec.non_zero("Command"),
        args: spec.get("Args"),
        env: spec.get("Env"),
        dir: spec.non_zero("Dir"),
        user: spec.non_zero("User"),
        groups: spec.get("Groups"),
        hostname: spec.non_zero("Hostname"),
        labels: spec.get("Labels"),
        mounts: spec.each("Mounts").map(|mount| mounts::mount(&mount)).collect(),
        hosts: spec.parsed("Hosts", hosts).concat(),
        dns: dns.get("Nameservers"),
        dns_search: dns.get("Search"),
        dns_options: dns.get("Options"),
        init: spec.given("Init").unwrap_or(usual.init),
        read_only: spec.get("ReadOnly"),
        no_new_privileges: privileges.get("NoNewPrivileges"),
        cap_add: spec.parsed("CapabilityAdd", value::capability),
        cap_drop: spec.parsed("CapabilityDrop", value::capability),
        ulimits: spec.each("Ulimits").map(|limit| ulimit(&limit)).collect(),
        sysctls: spec.get("Sysctls"),
        stop_signal: spec.non_zero("StopSignal"),
        stop_grace: spec.duration("StopGracePeriod").unwrap_or(usual.stop_grace),
        health: health(&spec.at("Healthcheck")),
        tty: spec.get("TTY"),
        interactive: spec.get("OpenStdin"),
        values: secrets.chain(spec.each("Configs").map(|config| mounts::file_reference(FileKind::Config, &config))).collect(),
        isolation: Isolation { without: disabled_protections(&privileges), confinement: confinement(&privileges), ..Isolation::default() },
        logging: logging(log),
        ..usual
    }
}

/// Parses an `/etc/hosts` line, which has an address and one or more names.
fn hosts(line: &str) -> Result<Vec<String>, String> {
    match line.split_whitespace().collect::<Vec<_>>().as_slice() {
        [address, names @ ..] if !names.is_empty() => Ok(names.iter().map(|name| format!("{name}:{address}")).collect()),
        _ => Err(format!("`{line}` must be an address followed by host names")),
    }
}

/// Parses a ulimit. Docker writes "unlimited" as -1, which becomes `u64::MAX`.
fn ulimit(limit: &Fields<'_>) -> Ulimit {
    let number = |key| u64::try_from(limit.get::<i64>(key)).unwrap_or(u64::MAX);
    Ulimit { name: limit.get("Name"), soft: number("Soft"), hard: number("Hard") }
}

fn health(check: &Fields<'_>) -> HealthSpec {
    let test = match check.get::<Vec<String>>("Test").split_first().map(|(kind, rest)| (kind.as_str(), rest)) {
        None => HealthTest::Inherit,
        Some(("NONE", _)) => HealthTest::None,
        Some(("CMD", command)) => HealthTest::Cmd(command.to_vec()),
        Some(("CMD-SHELL", line)) => HealthTest::CmdShell(line.join(" ")),
        Some(_) => {
            check.invalid("Test", "must begin with NONE, CMD or CMD-SHELL");
            HealthTest::Inherit
        }
    };
    let time = |key| check.duration(key).filter(|time| !time.is_zero());
    HealthSpec {
        test,
        interval: time("Interval"),
        timeout: time("Timeout"),
        retries: check.non_zero("Retries"),
        start_period: time("StartPeriod"),
        start_interval: time("StartInterval"),
    }
}

fn confinement(privileges: &Fields<'_>) -> ConfinementOptions {
    let (apparmor, selinux) = (privileges.at("AppArmor"), privileges.at("SELinuxContext"));
    apparmor.allow_only("Mode", &["default", "disabled"], "use default or disabled");
    ConfinementOptions {
        profile: if apparmor.get::<String>("Mode") == "disabled" { UNCONFINED.to_owned() } else { String::new() },
        is_label_disabled: selinux.get("Disable"),
        user: selinux.get("User"),
        role: selinux.get("Role"),
        process_type: selinux.get("Type"),
        level: selinux.get("Level"),
        file_type: String::new(),
    }
}

fn disabled_protections(privileges: &Fields<'_>) -> BTreeSet<Protection> {
    privileges.allow_only("CredentialSpec", &[], "this option is only for Windows");
    let seccomp = privileges.at("Seccomp");
    seccomp.allow_only("Mode", &["default", "unconfined"], "custom seccomp profiles are not available; use default or unconfined");
    (seccomp.get::<String>("Mode") == "unconfined").then_some(Protection::Seccomp).into_iter().collect()
}

fn logging(log: &Fields<'_>) -> Logging {
    let drivers = LogDriver::ALL.map(LogDriver::as_str);
    log.allow_only("Name", &drivers, &format!("use one of {}", drivers.join(", ")));
    let driver = LogDriver::from_name(&log.get::<String>("Name")).unwrap_or_default();
    let mut options: BTreeMap<String, String> = log.get("Options");
    options.keys().filter(|option| !driver.supports_option(option)).for_each(|option| log.at("Options").ignore::<String>(option, &[]));
    options.retain(|option, _| driver.supports_option(option));
    Logging { driver, options }
}
