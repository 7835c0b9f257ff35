//! Short service names: in the directory of the Compose project `shop`, `web` means `shop-web`.
//!
//! A name that exists in the cluster always wins, and then no Compose file is read. Every argument
//! whose value name contains `SERVICE` is expanded before its command runs. Commands that embed a
//! name in a larger argument, such as `web=5`, call [`Project::expand`] themselves.

use std::cell::OnceCell;
use std::collections::BTreeMap;
use std::convert::Infallible;

use clap::{Arg, ArgMatches, Args, Command};
use cluster_api::pb;
use cluster_client::{Client, Failure, ServiceView, call_with_timeout};
use cluster_compose::stack::service_name;
use cluster_types::stack_of;

use crate::commands::stack::files::ComposeFiles;
use crate::print;
use crate::target::env_var;

/// The files whose presence makes a directory a possible project.
const MARKER_FILES: [&str; 5] = ["compose.yaml", "compose.yml", "docker-compose.yml", "docker-compose.yaml", ".env"];
/// The length from which a match by ID prefix is no coincidence.
const SHORT_ID_LENGTH: usize = 12;

/// The project that short names refer to. Its files are read at most once, and only when needed.
#[derive(Debug, Default, Args)]
pub(crate) struct Project {
    /// Name of the stack [default: the stack of the Compose file in the current directory]
    #[arg(short, long, value_name = "NAME")]
    project_name: Option<String>,
    #[arg(skip)]
    outline: OnceCell<Result<Outline, Failure>>,
}

/// The name of a project and the keys of its services.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Outline {
    pub(crate) name: String,
    pub(crate) keys: Vec<String>,
}

impl Project {
    /// Returns the name of the project's stack.
    pub(crate) fn name(&self) -> Result<String, Failure> {
        self.outline().map(|outline| outline.name.clone()).map_err(Failure::clone)
    }

    /// Like [`Self::name`], unless a command's own argument names the stack.
    pub(crate) fn name_or(&self, argument: Option<String>) -> Result<String, Failure> {
        match (argument, &self.project_name) {
            (Some(argument), Some(flag)) if argument != *flag => {
                Err(Failure::usage(format!("two stacks are named: {argument} and {flag}")))
            }
            (Some(argument), _) => Ok(argument),
            (None, _) => self.name().map_err(|failure| failure.fix("specify the stack with -p NAME")),
        }
    }

    /// Returns the stack that `-p` names, if it is given.
    pub(crate) fn explicit(&self) -> Option<&str> {
        self.project_name.as_deref()
    }

    /// With an explicit stack, a name that is not found must not select a service outside it.
    fn within_stack(&self, reference: &str) -> Option<String> {
        self.explicit().filter(|stack| !reference.starts_with(*stack)).map(|stack| format!("{stack}-{reference}"))
    }

    /// Returns whether the Compose files have a service with this key.
    pub(crate) fn has_key(&self, key: &str) -> bool {
        self.outline().is_ok_and(|outline| outline.keys.iter().any(|known| known == key))
    }

    fn outline(&self) -> Result<&Outline, &Failure> {
        // As in Compose, a project name is enough to find the deployed services.
        let named = |name: String| Outline { name, keys: Vec::new() };
        let load = || match &self.project_name {
            Some(name) => Ok(named(name.clone())),
            None => ComposeFiles::outline().or_else(|failure| env_var("COMPOSE_PROJECT_NAME").map(named).ok_or(failure)),
        };
        self.outline.get_or_init(load).as_ref()
    }

    /// Returns the name in the cluster of a service or task. Anything else is returned unchanged,
    /// so that the command reports it.
    pub(crate) async fn expand(&self, client: &Client, reference: &str) -> String {
        self.find(client, reference, false).await.or_else(|| self.within_stack(reference)).unwrap_or_else(|| reference.to_owned())
    }

    async fn find(&self, client: &Client, reference: &str, may_be_stack: bool) -> Option<String> {
        if reference.is_empty() || self.project_name.is_none() && !may_be_in_project() {
            return None;
        }
        let (head, suffix) = reference.split_at(reference.find('.').unwrap_or(reference.len()));
        // An explicit project name wins, so that `-p staging web` never means another `web`.
        let exists = self.project_name.is_none() && service_exists(client, head).await?;
        if exists && (suffix.is_empty() || is_slot(suffix) || task_exists(client, reference).await) {
            return None;
        }
        if may_be_stack && list(client).await.iter().any(|view| stack_of(&view.spec().labels) == Some(reference)) {
            return None;
        }
        let outline = self.outline().inspect_err(|failure| warn_unreadable(reference, failure)).ok()?;
        if let Some((service, suffix)) = outline.split(reference) {
            let name = format!("{service}{suffix}");
            // Another suffix is a node, or else the reference is something like a host name.
            return (suffix.is_empty() || is_slot(suffix) || task_exists(client, &name).await).then_some(name);
        }
        // The service may be deployed although its key is unknown.
        let (key, slot) =
            reference.rfind('.').map(|dot| reference.split_at(dot)).filter(|(_, slot)| is_slot(slot)).unwrap_or((reference, ""));
        let candidates = [(service_name(&outline.name, key), slot), (service_name(&outline.name, reference), "")];
        let services = list(client).await;
        let is_deployed =
            |name: &str| services.iter().any(|view| view.name() == name && stack_of(&view.spec().labels) == Some(&outline.name));
        candidates.into_iter().find(|(name, _)| is_deployed(name)).map(|(name, slot)| name + slot)
    }

    /// Returns the full names for the short ones in a parsed command line.
    pub(crate) async fn expand_arguments(client: &Client, root: &Command, matches: &ArgMatches) -> BTreeMap<String, String> {
        let (mut command, mut matches, mut names) = (root, matches, BTreeMap::new());
        while let Some((next, rest)) = matches.subcommand().and_then(|(name, rest)| Some((command.find_subcommand(name)?, rest))) {
            (command, matches) = (next, rest);
        }
        let project = Self { project_name: matches.try_get_one("project_name").ok().flatten().cloned(), ..Self::default() };
        for argument in command.get_arguments().filter(|argument| takes_service(argument)) {
            for reference in matches.try_get_many::<String>(argument.get_id().as_str()).ok().flatten().into_iter().flatten() {
                let name = project.find(client, reference, accepts(argument, "STACK") && project.project_name.is_none()).await;
                names.extend(name.or_else(|| project.within_stack(reference)).map(|name| (reference.clone(), name)));
            }
        }
        names
    }
}

impl Outline {
    /// Splits `web.2` into the service's name in the cluster and `.2`. The longest key wins, because
    /// a key may contain dots.
    fn split<'r>(&self, reference: &'r str) -> Option<(String, &'r str)> {
        let matches = self.keys.iter().filter_map(|key| Some((key, reference.strip_prefix(key.as_str())?)));
        let (key, suffix) = matches.filter(|(_, suffix)| suffix.is_empty() || suffix.starts_with('.')).max_by_key(|(key, _)| key.len())?;
        Some((service_name(&self.name, key), suffix))
    }
}

/// Returns a parser that replaces the short names in the arguments that take a service.
pub(crate) fn with_full_names(command: Command, names: &BTreeMap<String, String>) -> Command {
    let replace = |argument: Arg| {
        if !takes_service(&argument) {
            return argument;
        }
        let names = names.clone();
        argument.value_parser(move |text: &str| Ok::<_, Infallible>(names.get(text).map_or(text, String::as_str).to_owned()))
    };
    command.mut_args(replace).mut_subcommands(|subcommand| with_full_names(subcommand, names))
}

fn takes_service(argument: &Arg) -> bool {
    argument.is_positional() && accepts(argument, "SERVICE")
}

fn accepts(argument: &Arg, kind: &str) -> bool {
    argument.get_value_names().into_iter().flatten().any(|name| name.as_str().split('|').any(|word| word == kind))
}

/// Returns whether the suffix of a task's name starts with a slot number.
fn is_slot(suffix: &str) -> bool {
    suffix.split('.').nth(1).is_some_and(|slot| slot.parse::<u64>().is_ok())
}

/// Returns false if there is certainly no project, which saves all requests.
fn may_be_in_project() -> bool {
    let has_files = |directory: &std::path::Path| MARKER_FILES.iter().any(|name| directory.join(name).exists());
    env_var("COMPOSE_FILE").or_else(|| env_var("COMPOSE_PROJECT_NAME")).is_some()
        || std::env::current_dir().is_ok_and(|directory| directory.ancestors().any(has_files))
}

/// Returns whether a service has this name or ID, or `None` if the cluster cannot tell. A short ID
/// prefix does not count, because a key such as `db` could match one by chance.
async fn service_exists(client: &Client, name: &str) -> Option<bool> {
    let request = pb::ListServicesRequest { reference: name.to_owned(), ..Default::default() };
    let is_named = |service: &pb::Service| service.spec.as_ref().is_some_and(|spec| spec.name == name) || name.len() >= SHORT_ID_LENGTH;
    match call_with_timeout(client.control().list_services(request)).await {
        Ok(response) => Some(response.services.iter().any(is_named)),
        Err(failure) => matches!(failure.code.as_deref(), Some("E0401" | "E0402")).then_some(false),
    }
}

async fn task_exists(client: &Client, name: &str) -> bool {
    let request = pb::ListTasksRequest { reference: name.to_owned(), ..Default::default() };
    call_with_timeout(client.control().list_tasks(request)).await.is_ok_and(|response| !response.tasks.is_empty())
}

async fn list(client: &Client) -> Vec<ServiceView> {
    client.for_supplementary_reads().all().await.unwrap_or_default()
}

/// Returns whether there is a Compose file to read, and not only an environment file.
fn has_compose_file() -> bool {
    let has_file =
        |directory: &std::path::Path| MARKER_FILES.iter().filter(|name| **name != ".env").any(|name| directory.join(name).exists());
    env_var("COMPOSE_FILE").is_some() || std::env::current_dir().is_ok_and(|directory| directory.ancestors().any(has_file))
}

fn warn_unreadable(reference: &str, failure: &Failure) {
    if has_compose_file() && reference.len() < SHORT_ID_LENGTH {
        let reason = failure.what.lines().next().unwrap_or_default();
        print::status(&format!("warning: cannot look `{reference}` up in the Compose file: {reason}"));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_longest_key_names_the_service() {
        let outline = Outline { name: "shop".to_owned(), keys: ["web", "web.2", "Order_DB"].map(str::to_owned).to_vec() };
        let expand = |reference: &str| outline.split(reference).map(|(service, suffix)| service + suffix).unwrap_or_default();
        let references = ["web", "web.1", "web.2", "web.2.3", "Order_DB.1", "webs"];
        assert_eq!(references.map(expand), ["shop-web", "shop-web.1", "shop-web-2", "shop-web-2.3", "shop-order-db.1", ""]);
    }
}
