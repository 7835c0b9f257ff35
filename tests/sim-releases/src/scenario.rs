//! What a seed deploys: the shape of the stack, its traffic, and the defect of its second version.

use std::time::Duration;

use cluster_decide::planning::stack::{StackService, StackSpec};
use cluster_seeds::SeededRng;
use cluster_types::{
    ComposeOptions, Dependency, DependencyCondition, Mount, MountKind, NamedAttachment, NetworkSpec, STACK_LABEL, ServiceMode, ServiceSpec,
    VolumeMount,
};

use crate::program::{Defect, Resilience};

pub(crate) const STACK: &str = "shop";
pub(crate) const WEB: &str = "shop-web";
pub(crate) const WORKER: &str = "shop-worker";
pub(crate) const DATABASE: &str = "shop-db";

/// The images of the version that works, and of the one that is released.
pub(crate) const EARLIER: &str = "shop:1";
pub(crate) const RELEASED: &str = "shop:2";

/// The probation of a good release. It outlasts the faults, but is shorter than the default, to simulate more seeds.
const SHORT_PROBATION: Duration = Duration::from_secs(150);

/// Where the site keeps files.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Storage {
    None,
    /// Its replicas share a volume.
    Uploads,
    /// Its only replica has a volume, which the released version converts at its start if `migrates` is set.
    Embedded {
        migrates: bool,
    },
}

/// How the second version is started.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Command {
    Deploy,
    ServiceUpdate,
}

#[derive(Debug, Clone, Copy)]
pub(crate) struct Scenario {
    pub(crate) defect: Option<Defect>,
    /// How long the released version takes to load.
    pub(crate) loading: Duration,
    pub(crate) replicas: u64,
    pub(crate) storage: Storage,
    pub(crate) delay: Duration,
    pub(crate) declares_dependency: bool,
    pub(crate) resilience: Resilience,
    /// The chance of a request in each step, in percent.
    pub(crate) traffic: u64,
    pub(crate) command: Command,
}

impl Scenario {
    pub(crate) fn draw(chance: &mut SeededRng) -> Self {
        let later = Duration::from_secs(chance.within(7..=40));
        let defects = [
            Defect::MissingImage,
            Defect::ExitsAtStart,
            Defect::DiesLoading,
            Defect::Hangs,
            Defect::NeverListens,
            Defect::Answers(500),
            Defect::Answers(502),
            Defect::Answers(404),
            Defect::ExitsAtFirstRequest,
            Defect::ExitsAfter(later),
            Defect::FailsAfter(later),
            Defect::HangsAfter(later),
            Defect::PathFails,
            Defect::PathCrashes,
            Defect::PostFails,
            Defect::WorkerExitsAfter(later),
        ];
        let defect = chance.pick(&defects).filter(|_| chance.percent(50));
        let storage = match chance.below(5) {
            0 => Storage::Uploads,
            // Without a comparison, only a request that the judge can repeat safely counts.
            1 if !matches!(defect, Some(Defect::PostFails | Defect::PathCrashes)) => Storage::Embedded { migrates: chance.percent(30) },
            _ => Storage::None,
        };
        let needs_clients = matches!(defect, Some(Defect::PathFails | Defect::PathCrashes | Defect::PostFails));
        let is_of_worker = matches!(defect, Some(Defect::WorkerExitsAfter(_)));
        Self {
            defect,
            loading: if defect.is_none() && chance.percent(20) { chance.millis(5_000..=90_000) } else { chance.millis(0..=1_500) },
            replicas: match storage {
                Storage::None => chance.within(1..=4),
                Storage::Uploads => chance.within(2..=3),
                Storage::Embedded { .. } => 1,
            },
            storage,
            delay: Duration::from_secs(u64::from(chance.percent(20))),
            declares_dependency: chance.percent(60),
            resilience: chance
                .pick(&[Resilience::Reconnects, Resilience::Exits, Resilience::StaysDisconnected])
                .unwrap_or(Resilience::Exits),
            traffic: chance.pick(if needs_clients { &[20, 100] } else { &[0, 2, 20, 100] }).unwrap_or_default(),
            command: if !is_of_worker && chance.percent(20) { Command::ServiceUpdate } else { Command::Deploy },
        }
    }

    /// Returns whether the site's old container must stop before the new one starts.
    pub(crate) fn stops_first(&self) -> bool {
        matches!(self.storage, Storage::Embedded { .. })
    }

    /// Returns the stack as a Compose file would describe it.
    pub(crate) fn stack(&self, image: &str) -> StackSpec {
        let mut database = service(DATABASE, "postgres:17", 1);
        database.spec.task.container.mounts.push(volume("shop_db", "/var/lib/postgresql/data"));
        let (mut web, mut worker) = (service(WEB, image, self.replicas), service(WORKER, image, 1));
        web.spec.routes.extend("http://shop.test,port=80".parse());
        web.spec.update.delay = self.delay;
        web.spec.task.container.mounts.extend((self.storage != Storage::None).then(|| volume("shop_files", "/files")));
        for client in [&mut web, &mut worker].into_iter().filter(|_| self.declares_dependency) {
            client.spec.depends_on.push(Dependency { service: DATABASE.to_owned(), condition: DependencyCondition::Started });
        }
        for service in [&mut web, &mut worker].into_iter().filter(|_| self.defect.is_none()) {
            service.spec.release_policy_mut().probation = Some(SHORT_PROBATION);
        }
        let labels = [(STACK_LABEL.to_owned(), STACK.to_owned())].into();
        let networks = vec![NetworkSpec { name: "shop-default".to_owned(), labels, ..NetworkSpec::default() }];
        StackSpec { name: STACK.to_owned(), networks, services: vec![database, web, worker], ..StackSpec::default() }
    }
}

fn service(name: &str, image: &str, replicas: u64) -> StackService {
    let labels = [(STACK_LABEL.to_owned(), STACK.to_owned())].into();
    let mut spec = ServiceSpec { name: name.to_owned(), labels, mode: ServiceMode::Replicated { replicas }, ..ServiceSpec::default() };
    image.clone_into(&mut spec.task.container.image);
    spec.task.container.compose = Some(Box::new(ComposeOptions { container_prefix: name.to_owned(), ..ComposeOptions::default() }));
    (spec.task.restart.delay, spec.task.restart.max_delay) = (Duration::from_millis(100), Duration::from_secs(10));
    spec.release_policy_mut();
    let networks = vec![NamedAttachment { network: "shop-default".to_owned(), aliases: Vec::new(), address: None }];
    StackService { spec, networks, ..StackService::default() }
}

fn volume(name: &str, target: &str) -> Mount {
    let kind = MountKind::Volume(VolumeMount { name: name.to_owned(), ..VolumeMount::default() });
    Mount { kind, target: target.to_owned(), read_only: false, sharing: Default::default() }
}
