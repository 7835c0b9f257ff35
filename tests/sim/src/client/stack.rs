//! Random deployments of one stack: a database with a volume, a migration job that must complete
//! before the application starts, and a web frontend. The stack also has a preview and a stored variable.
//!
//! Each service has a release label, which shows the deployment that it came from.

use std::collections::BTreeMap;
use std::time::Duration;

use cluster_decide::planning::release::rollback::Rollback;
use cluster_decide::planning::release::variables::VariableChange;
use cluster_decide::planning::stack::{StackService, StackSpec as DesiredStack};
use cluster_decide::planning::temporary_stack::{Elapsed, PreviewOptions, expire};
use cluster_decide::queries::releases::preview;
use cluster_seeds::SeededRng;
use cluster_state::View;
use cluster_types::variable::placeholder;
use cluster_types::{
    Dependency, DependencyCondition, FailureAction, FileMount, NamedAttachment, NetworkSpec, STACK_LABEL, ServiceMode, ServiceSpec,
    Timestamp,
};

use super::data::{self, VolumeSetup};
use super::operation::Operation;

/// The label that holds a service's release.
pub(crate) const RELEASE_LABEL: &str = "release";

const STACK: &str = "shop";
const PREVIEW: &str = "shop-pr";
const VARIABLE: &str = "KEY";
const SERVICES: [&str; 4] = ["db", "migrate", "app", "web"];

/// Returns the name of a random service of the stack.
pub(super) fn service(chance: &mut SeededRng) -> String {
    format!("{STACK}-{}", SERVICES[chance.index(SERVICES.len())])
}

pub(super) fn random_deploy(view: &View, chance: &mut SeededRng) -> Operation {
    let (last, stack) = (view.releases_of(STACK).last().map(|(_, last)| last.number), STACK.to_owned());
    match (chance.below(20), last) {
        (0..=3, Some(last)) => {
            let to = chance.percent(50).then(|| 1 + chance.below(last));
            Operation::RollBackStack(
                stack,
                Rollback { to, restores_secrets: chance.percent(30), runs_jobs: chance.percent(30), ..Rollback::default() },
            )
        }
        (4 | 5, _) => Operation::SetVariables(stack, random_variable(chance)),
        (6..=9, _) => random_preview(view, chance),
        _ => Operation::Deploy(random_stack(STACK, view, chance)),
    }
}

fn random_variable(chance: &mut SeededRng) -> VariableChange {
    match chance.below(5) {
        0 => VariableChange { removed: [VARIABLE.to_owned()].into(), ..VariableChange::default() },
        value => VariableChange { values: [(VARIABLE.to_owned(), value.to_string())].into(), ..VariableChange::default() },
    }
}

fn random_preview(view: &View, chance: &mut SeededRng) -> Operation {
    if let Some(volume) = expire(view, Timestamp::default(), Elapsed::default()).volumes.first().and_then(|id| view.named(*id)) {
        return Operation::RemoveVolume(volume.name.clone(), false);
    }
    match chance.below(6) {
        0 | 1 if preview(view, PREVIEW).is_some() => Operation::Promote(STACK.to_owned(), PREVIEW.to_owned()),
        2 if preview(view, PREVIEW).is_some() => Operation::ClosePreview(PREVIEW.to_owned()),
        _ => {
            let life = Duration::from_secs(5 + chance.below(90));
            let options = PreviewOptions { project: STACK.to_owned(), life, domain: String::new(), sleep_after: "off".to_owned() };
            Operation::DeployPreview(random_stack(PREVIEW, view, chance), options)
        }
    }
}

fn random_stack(stack: &str, view: &View, chance: &mut SeededRng) -> Box<DesiredStack> {
    let labels = [(STACK_LABEL.to_owned(), stack.to_owned())].into();
    let network = NetworkSpec { name: format!("{stack}-default"), labels, ..NetworkSpec::default() };
    let services: Vec<&str> = if chance.percent(10) { Vec::new() } else { SERVICES.into_iter().filter(|_| chance.percent(85)).collect() };
    // A deployment without services takes the stack down, so its network is pruned.
    let networks = if services.is_empty() { Vec::new() } else { vec![network] };
    let services = services.into_iter().map(|service| random(stack, service, view, chance)).collect();
    let keeps_others = chance.percent(20);
    let prune_except = (!keeps_others).then(Vec::new);
    Box::new(DesiredStack { name: stack.to_owned(), networks, services, keeps_others, prune_except, ..DesiredStack::default() })
}

fn random(stack: &str, service: &str, view: &View, chance: &mut SeededRng) -> StackService {
    let name = |service: &str| format!("{stack}-{service}");
    let release = chance.below(3).to_string();
    let labels = [(STACK_LABEL, stack), (RELEASE_LABEL, release.as_str())].map(|(key, value)| (key.to_owned(), value.to_owned()));
    let mut spec = ServiceSpec { name: name(service), labels: BTreeMap::from(labels), ..ServiceSpec::default() };
    let has_default_update = chance.percent(70);
    let kind = match service {
        _ if has_default_update && chance.percent(10) => "crash",
        "migrate" => "done",
        _ => "web",
    };
    spec.task.container.image = format!("{kind}:{release}");
    spec.update.failure_action = if chance.percent(50) { FailureAction::Pause } else { FailureAction::Continue };
    if has_default_update {
        spec.update.failure_action = FailureAction::Rollback;
    }
    let waits_for = |service, condition| vec![Dependency { service: name(service), condition }];
    match service {
        "db" if stack == PREVIEW => VolumeSetup::of(&["shop-pr_data"]).apply(&mut spec),
        "db" => {
            VolumeSetup::of(&["data-shop-{{.Task.Slot}}"]).apply(&mut spec);
            spec.task.container.values = data::file_mounts(view, chance);
        }
        "migrate" => {
            spec.mode = ServiceMode::ReplicatedJob { max_concurrent: 1, total: 1 };
            spec.depends_on = waits_for("db", DependencyCondition::Healthy);
        }
        "app" => spec.depends_on = waits_for("migrate", DependencyCondition::Completed),
        _ => spec.depends_on = waits_for("app", DependencyCondition::Started),
    }
    let mount = FileMount::of_variable(stack, VARIABLE);
    if service != "db" && view.named_by_name(mount.kind.into(), &mount.name).is_some() && chance.percent(70) {
        spec.task.container.env.push(format!("{VARIABLE}={}", placeholder(VARIABLE)));
        spec.task.container.values.push(mount);
    }
    let network = NamedAttachment { network: name("default"), aliases: vec![service.to_owned()], address: None };
    // Later releases of the database's image declare a volume, which is created on the nodes of the
    // running replicas.
    let declared = (service == "db" && release != "0").then(|| "/var/log/db".to_owned());
    StackService {
        spec,
        networks: vec![network],
        keeps_scale: true,
        image_volumes: Some(declared.into_iter().collect()),
        ..StackService::default()
    }
}

/// Formats the services with their releases.
pub(super) fn describe(desired: &DesiredStack) -> String {
    let release = |service: &StackService| service.spec.labels.get(RELEASE_LABEL).cloned().unwrap_or_default();
    let services: Vec<String> = desired.services.iter().map(|service| format!("{}:{}", service.spec.name, release(service))).collect();
    format!("{}{}", services.join(" "), if desired.keeps_others { " and others" } else { "" })
}
