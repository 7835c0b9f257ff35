//! Applies the flags of `service update` to a service's current spec.

use cluster_client::Failure;
use cluster_client::spec::shell_split;
use cluster_client::update::scaled;
use cluster_types::{ContainerSpec, FileKind, FileMount, PublishedPort, Route, ServiceSpec, UpdateConfig};

use super::network::NetworkIds;
use super::removals::{remove_items, remove_keys};
use super::update::UpdateFlags;
use super::{env, network};
use crate::render::row;

/// Returns the new spec. Settings without a flag are unchanged. `holds_canaries` says whether `old` is a release
/// that has not been promoted.
pub(crate) fn edit(flags: &UpdateFlags, networks: &NetworkIds, old: &ServiceSpec, holds_canaries: bool) -> Result<ServiceSpec, Failure> {
    let mut spec = old.clone();
    if let Some(replicas) = flags.replicas {
        spec.mode = scaled(&spec, replicas)?;
    }
    remove_keys(&mut spec.labels, "label-rm", &flags.label_rm)?;
    spec.labels.extend(flags.label_add.iter().cloned());
    ports(flags, &mut spec)?;
    let is_same = |route: &Route, other: &Route| route.match_key() == other.match_key();
    remove_items(&mut spec.routes, "route-rm", &flags.route_rm, is_same, Route::to_string)?;
    spec.routes.retain(|old| !flags.route_add.iter().any(|new| is_same(old, new)));
    spec.routes.extend(flags.route_add.iter().cloned());
    network::edit(&mut spec.task, &flags.network_rm, &flags.network_add, networks)?;
    flags.places.apply(&mut spec.task)?;
    container(flags, &mut spec.task.container)?;
    flags.shared.apply(&mut spec).map_err(Failure::usage)?;
    // Canary settings are normally reset by each change. They stay if the change starts no new update, and if it
    // would otherwise give the image of the canaries to all replicas.
    let continues = if spec.task == old.task && spec.ports == old.ports { !flags.force } else { holds_canaries };
    spec.task.force_update += u64::from(flags.force);
    if continues && flags.image.is_none() && !flags.shared.rollout.has_canary_flag() {
        let kept = if spec.routes.is_empty() { UpdateConfig { canary_share: None, judge: None, ..old.update } } else { old.update };
        spec.update = spec.update.with_canaries_of(kept);
    }
    Ok(spec)
}

/// Returns a spec that forces all tasks to be replaced with identical ones, without a canary phase.
pub(crate) fn forced(old: &ServiceSpec) -> ServiceSpec {
    let mut spec = old.clone();
    spec.task.force_update += 1;
    spec.update = spec.update.with_canaries_of(UpdateConfig::default());
    spec
}

fn ports(flags: &UpdateFlags, spec: &mut ServiceSpec) -> Result<(), Failure> {
    let outside = |port: &&PublishedPort| flags.publish_rm.iter().any(|gone| gone.matches_published_port(port));
    let meant = spec.ports.iter().find(outside).map(|port| port.target);
    remove_items(&mut spec.ports, "publish-rm", &flags.publish_rm, |gone, port| gone.matches(port), |port| row::ports(&[*port])).map_err(
        |failure| {
            let fix =
                |target| format!("this flag takes the target (container) port: cluster service update --publish-rm {target} {}", spec.name);
            meant.map(fix).into_iter().fold(failure, Failure::fix)
        },
    )?;
    for port in flags.publish_add.iter().flat_map(|publish| &publish.0) {
        spec.ports.retain(|old| !(old.published == port.published && old.target == port.target && old.protocol == port.protocol));
        spec.ports.push(*port);
    }
    Ok(())
}

fn container(flags: &UpdateFlags, container: &mut ContainerSpec) -> Result<(), Failure> {
    if let Some(image) = &flags.image {
        container.image.clone_from(image);
    }
    if let Some(args) = &flags.args {
        container.args = shell_split::split(args).map_err(|error| Failure::usage(format!("--args: {error}")))?;
    }
    let key = |variable: &String| env::key(variable).to_owned();
    remove_items(&mut container.env, "env-rm", &flags.env_rm, |gone, variable| gone == env::key(variable), key)?;
    env::merge(&mut container.env, env::variables(&[], &flags.env_add)?);
    remove_items(&mut container.mounts, "mount-rm", &flags.mount_rm, |gone, mount| *gone == mount.target, |mount| mount.target.clone())?;
    for mount in &flags.mount_add {
        container.mounts.retain(|old| old.target != mount.target);
        container.mounts.push(mount.clone());
    }
    edit_file_mounts(container, FileKind::Secret, "secret-rm", &flags.secret_rm, &flags.secret_add)?;
    edit_file_mounts(container, FileKind::Config, "config-rm", &flags.config_rm, &flags.config_add)?;
    remove_items(&mut container.ulimits, "ulimit-rm", &flags.ulimit_rm, |gone, limit| *gone == limit.name, |limit| limit.name.clone())?;
    for ulimit in &flags.ulimit_add {
        container.ulimits.retain(|old| old.name != ulimit.name);
        container.ulimits.push(ulimit.clone());
    }
    remove_keys(&mut container.labels, "container-label-rm", &flags.container_label_rm)?;
    container.labels.extend(flags.container_label_add.iter().cloned());
    remove_keys(&mut container.sysctls, "sysctl-rm", &flags.sysctl_rm)?;
    container.sysctls.extend(flags.sysctl_add.iter().cloned());
    remove_items(&mut container.hosts, "host-rm", &flags.host_rm, |gone, line| matches_host_entry(line, gone), String::clone)?;
    add(&mut container.hosts, &flags.host_add);
    remove_items(&mut container.dns, "dns-rm", &flags.dns_rm, |gone, address| gone == address, String::clone)?;
    add(&mut container.dns, &flags.dns_add);
    remove_items(&mut container.dns_search, "dns-search-rm", &flags.dns_search_rm, |gone, domain| gone == domain, String::clone)?;
    add(&mut container.dns_search, &flags.dns_search_add);
    remove_items(&mut container.dns_options, "dns-option-rm", &flags.dns_option_rm, |gone, option| gone == option, String::clone)?;
    add(&mut container.dns_options, &flags.dns_option_add);
    remove_items(&mut container.groups, "group-rm", &flags.group_rm, |gone, group| gone == group, String::clone)?;
    add(&mut container.groups, &flags.group_add);
    capabilities(flags, container);
    flags.devices.apply(container)
}

/// Removes and adds secrets or configs. A new one replaces an existing one with the same target.
fn edit_file_mounts(container: &mut ContainerSpec, kind: FileKind, flag: &str, gone: &[String], new: &[FileMount]) -> Result<(), Failure> {
    let means = |gone: &String, value: &FileMount| [&value.name, &value.target].contains(&gone);
    let (mut own, others): (Vec<_>, Vec<_>) = std::mem::take(&mut container.values).into_iter().partition(|value| value.kind == kind);
    remove_items(&mut own, flag, gone, means, |value| value.name.clone())?;
    own.retain(|old| new.iter().all(|new| new.target != old.target));
    container.values = [own, new.to_vec(), others].concat();
    Ok(())
}

/// Returns whether `gone` (`NAME` or `NAME:ADDRESS`) matches the entry `NAME:ADDRESS`.
fn matches_host_entry(line: &str, gone: &str) -> bool {
    line == gone || line.split_once(':').is_some_and(|(name, _)| name == gone)
}

/// Applies `--cap-add` and `--cap-drop`. As in Docker, adding a capability that was dropped only
/// removes it from the drop list, and dropping one that was added only removes it from the add
/// list.
fn capabilities(flags: &UpdateFlags, container: &mut ContainerSpec) {
    for capability in &flags.cap_add {
        toggle(capability, &mut container.cap_drop, &mut container.cap_add);
    }
    for capability in &flags.cap_drop {
        toggle(capability, &mut container.cap_add, &mut container.cap_drop);
    }
}

fn toggle(capability: &String, opposite: &mut Vec<String>, list: &mut Vec<String>) {
    let before = opposite.len();
    opposite.retain(|other| other != capability);
    if opposite.len() == before && !list.contains(capability) {
        list.push(capability.clone());
    }
}

pub(super) fn add(items: &mut Vec<String>, new: &[String]) {
    for item in new {
        if !items.contains(item) {
            items.push(item.clone());
        }
    }
}
