//! Loads a Compose file that exists only as text. It can reach neither the files nor the environment of
//! the machine that serves the dashboard.

use std::collections::BTreeMap;

use cluster_api::mask::mark_private_fields;
use cluster_client::Failure;
use cluster_compose::stack::{LocalEntry, LocalFiles, LocalTree, Stack, stack};
use cluster_compose::{FileSystem, LoadRequest, StoredVariables, load};
use serde::Deserialize;

use crate::commands::stack::files::failure;

const DIRECTORY: &str = "/pasted";
const NO_FILES: &str = "a pasted Compose file has no local files; use `cluster deploy` in the project's directory";

/// The texts of `compose.yaml` and `.env`.
#[derive(Deserialize)]
pub(crate) struct PastedProject {
    pub(crate) name: String,
    pub(crate) compose: String,
    pub(crate) env: String,
}

impl PastedProject {
    /// Converts the project, with `variables` as its environment and with the variables that the cluster has `stored`.
    pub(crate) fn load(&self, variables: BTreeMap<String, String>, stored: BTreeMap<String, StoredVariables>) -> Result<Stack, Failure> {
        let (directory, files) = (DIRECTORY.to_owned(), vec!["compose.yaml".to_owned()]);
        let request = LoadRequest { directory, files, name: Some(self.name.clone()), variables, stored, ..LoadRequest::default() };
        let loaded = load(&request, self).map_err(|problems| failure(&problems))?;
        let mut stack = stack(&loaded, self).map_err(|problems| failure(&problems))?;
        if let Some(service) = stack.services.iter().find(|service| service.build.is_some()) {
            return Err(Failure::usage(format!("service {} cannot be built: {NO_FILES}", service.key)));
        }
        stack.services.iter_mut().for_each(|service| mark_private_fields(&mut service.spec, &loaded.env_file_values));
        stack.notes.extend(loaded.warnings);
        Ok(stack)
    }
}

impl FileSystem for PastedProject {
    fn read(&self, path: &str) -> Result<Option<Vec<u8>>, String> {
        match path.strip_prefix(DIRECTORY) {
            Some("/compose.yaml") => Ok(Some(self.compose.clone().into_bytes())),
            Some("/.env") => Ok(Some(self.env.clone().into_bytes())),
            _ => Err(NO_FILES.to_owned()),
        }
    }
}

impl LocalFiles for PastedProject {
    fn read_entry(&self, _: &str) -> Result<LocalEntry, String> {
        Err(NO_FILES.to_owned())
    }

    fn read_tree(&self, _: &str) -> Result<Option<LocalTree>, String> {
        Err(NO_FILES.to_owned())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn load(keys: &str) -> Result<Stack, Failure> {
        let compose = format!("services: {{web: {{image: web, {keys}}}}}\nsecrets: {{host: {{file: /etc/passwd}}}}");
        PastedProject { name: "shop".to_owned(), compose, env: "COLOR=blue".to_owned() }.load(BTreeMap::new(), BTreeMap::new())
    }

    #[test]
    fn the_servers_files_and_variables_are_out_of_reach() {
        for keys in
            ["env_file: /etc/passwd", "secrets: [host]", "volumes: ['./x:/x']", "build: /etc", "extends: {file: /etc/passwd, service: a}"]
        {
            assert!(load(keys).unwrap_err().what.contains(NO_FILES), "{keys}");
        }
        assert_eq!(load("environment: ['A=$PATH$COLOR']").unwrap().services[0].spec.task.container.env, ["A=blue"]);
    }
}
