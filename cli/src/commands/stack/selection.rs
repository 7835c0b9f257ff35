//! The stack that a deploy or a plan works on: all services of the Compose files, or some of them.

use std::collections::{BTreeMap, BTreeSet};

use clap::Args;
use cluster_api::pb;
use cluster_client::deploy::{DeployPlan, retain_services, with_dependencies};
use cluster_client::{Cause, Client, Exit, Failure, ServiceView, suggest};
use cluster_compose::LoadedProject;
use cluster_compose::stack::{Stack, StackService, service_name};
use cluster_types::release::LocalInputs;
use cluster_types::{ImageRef, Mount, MountKind, ServiceSpec, stack_of};

use super::files::ComposeFiles;

/// The arguments that select services of the Compose files.
#[derive(Debug, Default, Args)]
pub(crate) struct Selection {
    /// Leave out the services that the named ones depend on
    #[arg(long)]
    no_deps: bool,
    /// Services to deploy, with their dependencies; nothing else is changed or removed [default:
    /// all]
    #[arg(value_name = "NAME")]
    services: Vec<String>,
}

/// A stack from Compose files.
#[derive(Debug)]
pub(crate) struct Application {
    pub(crate) stack: Stack,
    /// The keys of all services of the files, including those of inactive profiles.
    pub(crate) keys: Vec<String>,
    /// Whether the stack lacks some services of the files, so that nothing may be pruned.
    pub(crate) is_partial: bool,
    /// The variables whose values plans may show, by service name.
    pub(crate) public_variables: BTreeMap<String, BTreeSet<String>>,
    /// The project's directory, or empty if the stack does not come from files.
    pub(crate) directory: String,
    /// What the stack takes from environment files.
    pub(crate) inputs: LocalInputs,
    /// The files, if the stack comes from any.
    pub(crate) source: Option<LoadedProject>,
}

impl Selection {
    /// Loads the files and keeps the selected services.
    pub(crate) async fn load(&self, client: &Client, files: ComposeFiles) -> Result<Application, Failure> {
        let mut application = files.application(client, &self.services).await?;
        if self.services.is_empty() {
            return Ok(application);
        }
        let names =
            self.services.iter().map(|name| Ok(application.service(name)?.spec.name.clone())).collect::<Result<Vec<_>, Failure>>()?;
        let names = if self.no_deps { names.into_iter().collect() } else { with_dependencies(&application.stack, &names) };
        application.retain(&names);
        if self.no_deps {
            // The scheduler would wait forever for a dependency that is not deployed.
            let deployed = client.all::<ServiceView>().await?;
            let exists = |name: &String| names.contains(name) || deployed.iter().any(|view| view.name() == name);
            application.stack.services.iter_mut().for_each(|service| service.spec.depends_on.retain(|other| exists(&other.service)));
        }
        Ok(application)
    }
}

/// Returns a volume that a service and what looks like its earlier self both write to. Another program, such as a
/// backup tool from a separate file, may share a volume.
fn inherited_volume(service: &StackService, earlier: &ServiceSpec) -> Option<String> {
    let (new, old) = (&service.spec.task.container, &earlier.task.container);
    let repository = |image: &str| image.parse::<ImageRef>().ok().map(|image| image.cluster_repository());
    let written = |mount: &Mount| match &mount.kind {
        MountKind::Volume(volume) if !mount.read_only && !volume.name.is_empty() => Some((mount.target.clone(), volume.name.clone())),
        _ => None,
    };
    let shared = new.mounts.iter().filter_map(written).find(|it| old.mounts.iter().filter_map(written).any(|other| other == *it));
    shared.filter(|_| service.build.is_some() || repository(&new.image) == repository(&old.image)).map(|(_, volume)| volume)
}

impl Application {
    /// Wraps a stack that does not come from local files.
    pub(crate) fn new(stack: Stack) -> Self {
        Self {
            stack,
            keys: Vec::new(),
            is_partial: false,
            public_variables: BTreeMap::new(),
            directory: String::new(),
            inputs: LocalInputs::default(),
            source: None,
        }
    }

    /// Replaces the managers' names for invalid fields with the keys of the files and their lines.
    pub(crate) fn locate(&self, mut failure: Failure) -> Failure {
        let mut located = Vec::new();
        failure.causes.retain(|cause| {
            let Cause::Field(field) = cause else { return true };
            let found = self.source.as_ref().and_then(|files| files.explain(&field.field, &field.reason));
            found.map(|diagnostic| located.push(diagnostic.to_string())).is_none()
        });
        if located.is_empty() {
            return failure;
        }
        let describe = |cause| if let Cause::Field(field) = cause { Cause::Message(field.to_string()) } else { cause };
        Failure { what: located.join("\n\n"), causes: failure.causes.into_iter().map(describe).collect(), ..failure }
    }

    /// Returns the variables whose values may be shown for every service that has them.
    pub(crate) fn commonly_public_variables(&self) -> Vec<String> {
        let is_public =
            |service: &StackService, name: &str| self.public_variables.get(&service.spec.name).is_some_and(|names| names.contains(name));
        let has = |service: &StackService, name: &str| service.spec.task.container.env.iter().any(|it| it.split('=').next() == Some(name));
        let names = BTreeSet::from_iter(self.public_variables.values().flatten());
        names.into_iter().filter(|name| self.stack.services.iter().all(|it| is_public(it, name) || !has(it, name))).cloned().collect()
    }

    /// Finds a service by its key or by its name in the cluster.
    pub(crate) fn service(&self, name: &str) -> Result<&StackService, Failure> {
        let services = &self.stack.services;
        services
            .iter()
            .find(|service| service.key == name)
            .or_else(|| services.iter().find(|service| service.spec.name == name))
            .ok_or_else(|| {
                let failure = Failure::new("E0401", format!("the Compose file has no service `{name}`")).exit(Exit::NotFound);
                let keys = services.iter().map(|service| service.key.clone()).collect();
                suggest::with_suggestions(failure, name, keys, "print the file: cluster config").note("Nothing was changed.")
            })
    }

    /// Checks that creating the named services starts no database beside the one that it replaces in the files, as
    /// after a rename. Only a deploy that prunes removes the earlier one.
    pub(crate) fn check_no_second_writer(&self, names: &BTreeSet<String>, deployed: &[ServiceView]) -> Result<(), Failure> {
        let stack = &self.stack.name;
        let is_listed = |view: &ServiceView| self.keys.iter().any(|key| service_name(stack, key) == view.name());
        let obsolete = Vec::from_iter(deployed.iter().filter(|view| stack_of(&view.spec().labels) == Some(stack) && !is_listed(view)));
        let is_new = |name: &String| names.contains(name) && deployed.iter().all(|view| view.name() != name);
        for service in self.stack.services.iter().filter(|service| is_new(&service.spec.name)) {
            if let Some((volume, other)) = obsolete.iter().find_map(|other| Some((inherited_volume(service, other.spec())?, other.name())))
            {
                let what = format!("{} would write to {volume} beside {other}, which is no longer in the files", service.spec.name);
                let fix = format!("run `cluster deploy` for all services, which removes it, or first run: cluster service rm {other}");
                return Err(Failure::new("E0420", what).fix(fix).note("Nothing was changed."));
            }
        }
        Ok(())
    }

    /// Keeps only the named services.
    pub(crate) fn retain(&mut self, names: &BTreeSet<String>) {
        retain_services(&mut self.stack, names);
        self.is_partial = true;
    }

    /// Returns the steps of a plan without secrets. A variable that is no longer in the files is
    /// masked too, because it may have come from an `env_file`.
    pub(crate) fn masked(&self, plan: &DeployPlan<'_>) -> pb::DeployStackResponse {
        plan.response(|service, variable| self.public_variables.get(service).is_none_or(|names| !names.contains(variable)))
    }
}
