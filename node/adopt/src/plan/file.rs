//! Prints the Compose file of a stack, and loads it as `cluster deploy` would. The adoption deploys what this
//! returns, so the file that the user gets describes exactly what runs.

use anyhow::{Result, anyhow};
use cluster_compose::stack::{LocalEntry, LocalFiles, LocalTree, Stack};
use cluster_compose::{Diagnostics, FileSystem, LoadRequest};

use super::Plan;

const PATH: &str = "/compose.yaml";

/// A directory with nothing but the Compose file.
struct Directory(String);

impl FileSystem for Directory {
    fn read(&self, path: &str) -> Result<Option<Vec<u8>>, String> {
        Ok((path == PATH).then(|| self.0.clone().into_bytes()))
    }
}

impl LocalFiles for Directory {
    fn read_entry(&self, _: &str) -> Result<LocalEntry, String> {
        Ok(LocalEntry::Missing)
    }

    fn read_tree(&self, _: &str) -> Result<Option<LocalTree>, String> {
        Ok(None)
    }
}

impl Plan {
    /// Returns the Compose file of a stack. An image that has been copied is named as the cluster knows it.
    pub(crate) fn file(&self, stack: &str) -> String {
        let mut file = self.files.get(stack).cloned().unwrap_or_default();
        for image in self.images.iter().filter(|image| !image.digest.is_empty()) {
            for (_, key) in image.users.iter().filter(|(user, _)| user == stack) {
                file["services"][key]["image"] = if image.takes_tag { image.name.clone() } else { image.pinned() }.into();
            }
        }
        cluster_compose::print_file(&file)
    }

    /// Converts the file of a stack. An error lists each problem with its key.
    pub(crate) fn try_load(&self, stack: &str) -> Result<Stack, Vec<String>> {
        self.load_profiles(stack, Vec::new())
    }

    /// Like [`Self::try_load`], but with the services that did not run at the switch.
    pub(crate) fn load_with_stopped(&self, stack: &str) -> Result<Stack, Vec<String>> {
        self.load_profiles(stack, vec!["*".to_owned()])
    }

    fn load_profiles(&self, stack: &str, profiles: Vec<String>) -> Result<Stack, Vec<String>> {
        let directory = Directory(self.file(stack));
        let request = LoadRequest { directory: "/".to_owned(), files: vec![PATH.to_owned()], profiles, ..LoadRequest::default() };
        let problems = |found: Diagnostics| Vec::from_iter(found.0.iter().map(|it| format!("{stack}: {}: {}", it.path, it.what)));
        cluster_compose::stack::stack(&cluster_compose::load(&request, &directory).map_err(problems)?, &directory).map_err(problems)
    }

    pub(crate) fn load(&self, stack: &str) -> Result<Stack> {
        self.try_load(stack).map_err(|problems| anyhow!("{}", problems.join("; ")))
    }
}
