//! The application under test, and the Compose file with the current version of each service.

use std::collections::BTreeMap;
use std::fs;
use std::path::PathBuf;

use serde_json::{Map, Value, json};

use crate::outages::plan::Setup;

pub(crate) const DB_PORT: u16 = 8080;
pub(crate) const WIKI_PORT: u16 = 8081;
pub(crate) const COLLECTOR_PORT: u16 = 5140;
pub(crate) const WEB_REPLICAS: usize = 3;
/// The time without a client after which a service sleeps.
const SLEEP_AFTER: &str = "8s";

/// Replaces the page with one that fails unless the database responds.
const USE_DATABASE: &str =
    r#"printf '#!/bin/sh\ntimeout 2 wget -qO /dev/null http://db || echo Status: 500 Failed\necho\necho page' >/www/cgi-bin/index.cgi"#;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Service {
    /// Has a volume and a published port.
    Db,
    /// A job that runs before each new version of `Web`.
    Migrate,
    /// Has a route and several replicas, and calls `Db` for each request.
    Web,
    /// A scheduled job.
    Report,
    /// Has a route, scales from zero, and waits for `Api`.
    Shop,
    /// Scales from zero, and has no clients, so that only `Shop` wakes it.
    Api,
    /// Has a published port, and is frozen when idle.
    Wiki,
    /// Responds to datagrams on a published port.
    Collector,
}

impl Service {
    pub(crate) const ALL: [Self; 8] =
        [Self::Db, Self::Migrate, Self::Web, Self::Report, Self::Shop, Self::Api, Self::Wiki, Self::Collector];

    pub(crate) fn key(self) -> String {
        format!("{self:?}").to_lowercase()
    }

    pub(crate) fn name(self) -> String {
        format!("app-{}", self.key())
    }

    pub(crate) fn named(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|service| service.name() == name)
    }

    pub(crate) fn is_job(self) -> bool {
        matches!(self, Self::Migrate | Self::Report)
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Defect {
    Crashing,
    NeverReady,
    WrongPort,
    /// The runs of a job do not end.
    Hanging,
}

/// The update settings of all servers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Updates {
    Default,
    StartFirstAndRollBack,
    StopFirstAndPause,
    StopFirstAndContinue,
}

pub(crate) struct Stack {
    file: PathBuf,
    setup: Setup,
    releases: BTreeMap<Service, (u32, Option<Defect>)>,
}

impl Stack {
    pub(crate) fn create(directory: PathBuf, setup: Setup) -> Self {
        fs::create_dir_all(&directory).expect("the project's directory");
        let stack = Self { file: directory.join("compose.yaml"), setup, releases: Service::ALL.map(|service| (service, (1, None))).into() };
        stack.write();
        stack
    }

    /// Puts a new version of a service into the file.
    pub(crate) fn release(&mut self, service: Service, defect: Option<Defect>) {
        self.releases.entry(service).and_modify(|release| *release = (release.0 + 1, defect));
        // A migration is part of a release of the web tier, whose update then waits for it.
        if service == Service::Migrate {
            self.releases.entry(Service::Web).and_modify(|release| release.0 += 1);
        }
        self.write();
    }

    pub(crate) fn broken(&self) -> Vec<Service> {
        self.releases.iter().filter(|(_, (_, defect))| defect.is_some()).map(|(service, _)| *service).collect()
    }

    fn write(&self) {
        let services = Map::from_iter(Service::ALL.map(|service| (service.key(), self.definition(service))));
        let project = json!({"services": services, "volumes": {"data": {"x-backup": false}}});
        // A deploy that is still starting must not read half a file.
        let draft = self.file.with_extension("new");
        fs::write(&draft, format!("{project:#}")).and_then(|()| fs::rename(draft, &self.file)).expect("the Compose file");
    }

    fn definition(&self, service: Service) -> Value {
        let (mut definition, (version, defect)) = (role(service), self.releases[&service]);
        definition["image"] = if service == Service::Collector { "echo" } else { "web" }.into();
        (definition["command"], definition["environment"]) = (command(service, defect), json!({"VERSION": version.to_string()}));
        definition["init"] = true.into();
        if service == Service::Web {
            definition["environment"]["KEY"] = "${KEY:-none}".into();
        }
        if defect == Some(Defect::NeverReady) {
            let test = if service == Service::Collector { json!(["CMD", "/bin/echo", "--probe", "81"]) } else { json!(["CMD", "false"]) };
            definition["x-readiness"] = json!({"test": test, "interval": "5s"});
        }
        let (order, action) = match self.setup.updates {
            _ if service.is_job() => {
                // The default progress deadline would let an update wait for the job longer than a run lasts.
                if self.setup.limits_jobs || self.setup.updates == Updates::Default {
                    definition["x-run-timeout"] = "40s".into();
                }
                return definition;
            }
            Updates::Default => return definition,
            Updates::StartFirstAndRollBack => ("start-first", "rollback"),
            Updates::StopFirstAndPause => ("stop-first", "pause"),
            Updates::StopFirstAndContinue => ("stop-first", "continue"),
        };
        definition["deploy"]["update_config"] = json!({"order": order, "failure_action": action});
        definition["x-update-progress-deadline"] = "40s".into();
        definition
    }
}

/// Returns the keys that are the same in all versions of a service.
fn role(service: Service) -> Value {
    let after = |condition: &str| json!({"condition": format!("service_{condition}")});
    match service {
        Service::Db => json!({
            "restart": "always", "ports": [format!("{DB_PORT}:80")], "volumes": ["data:/data"],
            "healthcheck": {"test": ["CMD", "true"], "interval": "30s", "start_period": "10s", "start_interval": "1s"},
        }),
        Service::Migrate => json!({"restart": "no", "depends_on": {"db": after("healthy")}}),
        Service::Web => json!({
            "restart": "always", "x-route": "http://web.test", "deploy": {"replicas": WEB_REPLICAS},
            "depends_on": {"db": after("healthy"), "migrate": after("completed_successfully")},
        }),
        Service::Report => json!({"x-schedule": "*/20 * * * * *"}),
        Service::Shop => json!({
            "restart": "always", "x-route": "http://shop.test", "x-autoscale": "0..2", "x-sleep-after": SLEEP_AFTER,
            "depends_on": {"api": after("started")},
        }),
        Service::Api => json!({"restart": "always", "x-route": "http://api.test", "x-autoscale": "0..1", "x-sleep-after": SLEEP_AFTER}),
        Service::Wiki => json!({"restart": "always", "ports": [format!("{WIKI_PORT}:80")], "x-sleep-after": SLEEP_AFTER}),
        Service::Collector => json!({"restart": "always", "ports": [format!("{COLLECTOR_PORT}:80/udp")], "healthcheck": {"disable": true}}),
    }
}

fn command(service: Service, defect: Option<Defect>) -> Value {
    let script = match (service, defect) {
        (Service::Collector, Some(Defect::Crashing)) => return json!(["/bin/echo", "no-port"]),
        (Service::Collector, Some(Defect::WrongPort)) => return json!(["/bin/echo", "81"]),
        (Service::Collector, _) => return json!(["/bin/echo"]),
        (_, Some(Defect::Crashing)) => "exit 1".to_owned(),
        (_, Some(Defect::WrongPort)) => "PORT=81 exec serve".to_owned(),
        (_, Some(Defect::Hanging)) => "exec sleep 9999".to_owned(),
        (Service::Migrate | Service::Report, _) => "sleep 1".to_owned(),
        (Service::Web, _) => format!("{USE_DATABASE}; exec serve"),
        _ => "exec serve".to_owned(),
    };
    json!(["sh", "-c", script])
}
