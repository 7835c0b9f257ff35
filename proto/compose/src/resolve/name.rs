//! Determines the project name: from `-p` or `COMPOSE_PROJECT_NAME`, from the files, or from the
//! project directory.

use super::Resolver;
use crate::diagnostic::Diagnostic;
use crate::limits::MAX_NAME_BYTES;
use crate::options::ProjectOptions;
use crate::path::file_name;

impl Resolver<'_> {
    /// Returns the project name. An explicit name must be valid; a name from a file or directory is
    /// normalized.
    pub(crate) fn name(&mut self, given: Option<&str>, setting: &ProjectOptions) -> Option<String> {
        let written = self.name_from_files(setting);
        let variable = setting.variables.get("COMPOSE_PROJECT_NAME").map(String::as_str);
        let name = match given.or(variable).filter(|name| !name.is_empty()) {
            Some(name) if normalize(name) == name => name.to_owned(),
            Some(name) => {
                let help = "use lowercase letters, digits, - and _, starting with a letter or digit".to_owned();
                self.report.error(Diagnostic::new(format!("invalid project name \"{name}\"")).help(help));
                return None;
            }
            None => normalize(written.as_deref().unwrap_or_else(|| file_name(&setting.base.directory))),
        };
        if name.len() > MAX_NAME_BYTES {
            self.report.error(Diagnostic::new(format!("the project name is longer than {MAX_NAME_BYTES} characters")));
            return None;
        }
        if name.is_empty() {
            self.report.error(Diagnostic::new("the project has no name").help("set one with -p".to_owned()));
        }
        Some(name).filter(|name| !name.is_empty())
    }

    /// Returns the last `name` set in the files. This opens every file, so that YAML syntax errors
    /// are reported for all of them.
    fn name_from_files(&mut self, setting: &ProjectOptions) -> Option<String> {
        let mut names = Vec::new();
        for file in &setting.files {
            let documents = self.open(file, None).into_iter();
            names.extend(
                documents.flat_map(|documents| documents.iter().filter_map(|document| document.get("name").cloned()).collect::<Vec<_>>()),
            );
        }
        let node = names.into_iter().rfind(|name| name.text().is_some_and(|name| !name.is_empty()))?;
        let lookup = |name: &str| setting.variables.get(name).cloned();
        self.report.interpolate(node.text()?, &node, &lookup, "name")
    }
}

/// Lowercases a name and removes the characters that are not allowed.
fn normalize(text: &str) -> String {
    let allowed = |letter: &char| letter.is_ascii_lowercase() || letter.is_ascii_digit() || "-_".contains(*letter);
    text.to_lowercase().chars().filter(allowed).collect::<String>().trim_start_matches(['-', '_']).to_owned()
}

#[cfg(test)]
mod tests {
    #[test]
    fn project_names_are_normalized() {
        assert_eq!(super::normalize("My App.v2"), "myappv2");
        assert_eq!(super::normalize("_-a_b"), "a_b");
    }
}
