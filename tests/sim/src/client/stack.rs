//! Random deployments of one stack: a database with a volume, a migration job that must complete
//! before the application starts, and a web frontend.
//!
//! Each service has a release label, which shows the deployment that it came from.

use std::collections::BTreeMap;

use cluster_decide::planning::release::rollback::Rollback;
use cluster_decide::planning::stack::{StackService, StackSpec as DesiredStack};
use cluster_seeds::SeededRng;
use cluster_state::View;
use cluster_types::{Dependency, DependencyCondition, FailureAction, NamedAttachment, NetworkSpec, STACK_LABEL, ServiceMode, ServiceSpec};

use super::data::{self, VolumeSetup};
use super::operation::Operation;

/// The label that holds a service's release.
pub(crate) const RELEASE_LABEL: &str = "release";

const STACK: &str = "shop";
const SERVICES: [&str; 4] = ["db", "migrate", "app", "web"];

/// Returns the name of a random service of the stack.
pub(super) fn service(chance: &mut SeededRng) -> String {
    name(SERVICES[chance.index(SERVICES.len())])
}

fn name(service: &str) -> String {
    format!("{STACK}-{service}")
}

pub(super) fn random_deploy(view: &View, chance: &mut SeededRng) -> Operation {
    if let Some((_, last)) = view.releases_of(STACK).last().filter(|_| chance.percent(30)) {
        let to = chance.percent(50).then(|| 1 + chance.below(last.number));
        return Operation::RollBackStack(
            STACK.to_owned(),
            Rollback { to, restores_secrets: chance.percent(30), runs_jobs: chance.percent(30) },
        );
    }
    let network =
        NetworkSpec { name: name("default"), labels: [(STACK_LABEL.to_owned(), STACK.to_owned())].into(), ..NetworkSpec::default() };
    let services: Vec<&str> = if chance.percent(10) { Vec::new() } else { SERVICES.into_iter().filter(|_| chance.percent(85)).collect() };
    // A deployment without services takes the stack down, so its network is pruned.
    let networks = if services.is_empty() { Vec::new() } else { vec![network] };
    let services = services.into_iter().map(|service| random(service, view, chance)).collect();
    let keeps_others = chance.percent(20);
    let prune_except = (!keeps_others).then(Vec::new);
    Operation::Deploy(Box::new(DesiredStack {
        name: STACK.to_owned(),
        networks,
        services,
        keeps_others,
        prune_except,
        ..DesiredStack::default()
    }))
}

fn random(service: &str, view: &View, chance: &mut SeededRng) -> StackService {
    let release = chance.below(3).to_string();
    let labels = [(STACK_LABEL, STACK), (RELEASE_LABEL, release.as_str())].map(|(key, value)| (key.to_owned(), value.to_owned()));
    let mut spec = ServiceSpec { name: name(service), labels: BTreeMap::from(labels), ..ServiceSpec::default() };
    let has_default_update = chance.percent(70);
    let kind = match service {
        _ if has_default_update && chance.percent(10) => "crash",
        "migrate" => "done",
        _ => "web",
    };
    spec.task.container.image = format!("{kind}:{release}");
    spec.update.failure_action = if chance.percent(50) { FailureAction::Pause } else { FailureAction::Continue };
    let waits_for = |service, condition| vec![Dependency { service: name(service), condition }];
    match service {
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
    let network = NamedAttachment { network: name("default"), aliases: vec![service.to_owned()], address: None };
    // Later releases of the database's image declare a volume, which is created on the nodes of the
    // running replicas.
    let declared = (service == "db" && release != "0").then(|| "/var/log/db".to_owned());
    StackService {
        spec,
        networks: vec![network],
        keeps_scale: true,
        has_default_update,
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
