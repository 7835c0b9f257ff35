//! Table-driven tests of Compose's rules: small input files and their expected results.

#![expect(clippy::unwrap_used, clippy::panic, reason = "a test fails by panicking")]

mod rules {
    mod discovery;
    mod encodings;
    mod extensions;
    mod hosts;
    mod ignored;
    mod inputs;
    mod limits;
    mod merging;
    mod problems;
    mod properties;
    mod reuse;
    mod services;
    mod spec_fields;
    mod stacks;
    mod syntax;
    mod variables;
    mod writing;

    use std::collections::BTreeMap;

    use cluster_compose::{Diagnostics, FileSystem, LoadRequest, LoadedProject, load};
    use serde_json::Value;

    /// In-memory files. Relative names are placed in `/project`.
    pub(crate) struct Files(BTreeMap<String, String>);

    impl Files {
        pub(crate) fn new(files: &[(&str, &str)]) -> Self {
            let path = |name: &str| if name.starts_with('/') { name.to_owned() } else { format!("/project/{name}") };
            Self(files.iter().map(|(name, text)| (path(name), (*text).to_owned())).collect())
        }
    }

    impl FileSystem for Files {
        fn read(&self, path: &str) -> Result<Option<Vec<u8>>, String> {
            Ok(self.0.get(path).cloned().map(String::into_bytes))
        }
    }

    /// Returns a request for `files` in `/project`.
    pub(crate) fn request(files: &[&str]) -> LoadRequest {
        LoadRequest {
            directory: "/project".to_owned(),
            files: files.iter().map(|file| (*file).to_owned()).collect(),
            home: Some("/home/user".to_owned()),
            ..LoadRequest::default()
        }
    }

    /// Loads `texts` as files, with later ones overriding earlier ones.
    pub(crate) fn layers(texts: &[&str]) -> Result<LoadedProject, Diagnostics> {
        let names: Vec<String> = (1..=texts.len()).map(|number| format!("{number}.yaml")).collect();
        let names: Vec<&str> = names.iter().map(String::as_str).collect();
        let files: Vec<(&str, &str)> = names.iter().copied().zip(texts.iter().copied()).collect();
        load(&request(&names), &Files::new(&files))
    }

    /// Returns a file with one service that has the given keys, one per line.
    pub(crate) fn service(keys: &str) -> String {
        let lines: Vec<String> = keys.lines().map(|line| format!("    {line}")).collect();
        format!("services:\n  web:\n    image: x\n{}\n", lines.join("\n"))
    }

    /// Merges one service from each of `layered`, and returns the printed value of `key`.
    pub(crate) fn printed(layered: &[&str], key: &str) -> Value {
        let texts: Vec<String> = layered.iter().map(|keys| service(keys)).collect();
        let texts: Vec<&str> = texts.iter().map(String::as_str).collect();
        let loaded = layers(&texts).unwrap_or_else(|problems| panic!("{layered:?}:\n{problems}"));
        loaded.project.to_json()["services"]["web"][key].clone()
    }
}
