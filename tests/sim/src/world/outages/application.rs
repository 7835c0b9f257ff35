//! The services that the outage simulator runs.

use std::time::Duration;

use cluster_seeds::SeededRng;
use cluster_types::scaling::{AUTOSCALE_LABEL, SLEEP_LABEL};
use cluster_types::{
    Dependency, DependencyCondition, FailureAction, OverlapPolicy, Protocol, PublishMode, PublishedPort, Route, Schedule, Scheme,
    ServiceMode, ServiceSpec, UpdateOrder,
};

use crate::world::incidents::spec;

pub(super) const MANAGERS: usize = 3;
pub(super) const HOSTS: usize = 5;
pub(super) const PROGRESS_DEADLINE: Duration = Duration::from_secs(90);

/// Returns the services, each after those that it depends on.
pub(super) fn specs(chance: &mut SeededRng) -> Vec<ServiceSpec> {
    let [migrate, mut invoices] = ["migrate", "invoices"].map(|name| job(name, chance));
    let overlap = if chance.percent(70) { OverlapPolicy::Forbid } else { OverlapPolicy::Replace };
    invoices.schedule = Some(Schedule { cron: "* * * * *".to_owned(), time_zone: "UTC".to_owned(), overlap });
    let [mut db, mut web, mut api, mut shop, mut syslog, mut agent] =
        ["db", "web", "api", "shop", "syslog", "agent"].map(|name| server(name, chance));
    db.task.placement.constraints.extend(format!("node.hostname==host-{}", HOSTS - 1).parse());
    (web.mode, web.task.placement.max_per_node) = (ServiceMode::Replicated { replicas: chance.within(2..=HOSTS as u64) }, chance.below(2));
    agent.mode = ServiceMode::Global;
    db.ports.push(PublishedPort { target: 5432, published: 5432, protocol: Protocol::Tcp, mode: PublishMode::Ingress, address: None });
    syslog.ports.push(PublishedPort { target: 514, published: 514, protocol: Protocol::Udp, mode: PublishMode::Ingress, address: None });
    for routed in [&mut web, &mut api, &mut shop] {
        routed.routes.push(Route::new(Scheme::Http, &format!("{}.test", routed.name)));
    }
    for sleeper in [&mut api, &mut shop] {
        sleeper.labels.insert(AUTOSCALE_LABEL.to_owned(), "0..2".to_owned());
        sleeper.task.container.labels.insert(SLEEP_LABEL.to_owned(), "10s".to_owned());
    }
    let needs = |service: &str, condition| vec![Dependency { service: service.to_owned(), condition }];
    (web.depends_on, shop.depends_on) = (needs("db", DependencyCondition::Healthy), needs("api", DependencyCondition::Started));
    syslog.depends_on = needs("migrate", DependencyCondition::Completed);
    vec![migrate, invoices, db, web, api, shop, syslog, agent]
}

fn job(name: &str, chance: &mut SeededRng) -> ServiceSpec {
    let mut job = spec(name, "done:1", ServiceMode::ReplicatedJob { max_concurrent: 1, total: 1 });
    (job.task.restart.max_attempts, job.settings.run_timeout) = (chance.below(3), chance.percent(30).then_some(PROGRESS_DEADLINE));
    job
}

fn server(name: &str, chance: &mut SeededRng) -> ServiceSpec {
    let mut server = spec(name, "good:1", ServiceMode::Replicated { replicas: 1 });
    server.update.order = if chance.percent(50) { UpdateOrder::StartFirst } else { UpdateOrder::StopFirst };
    server.update.failure_action = [FailureAction::Rollback, FailureAction::Pause, FailureAction::Continue][chance.index(3)];
    (server.update.progress_deadline, server.rollback.progress_deadline) = (PROGRESS_DEADLINE, PROGRESS_DEADLINE);
    server
}
