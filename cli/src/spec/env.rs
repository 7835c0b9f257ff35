//! Parses `--env KEY=VALUE`, `--env KEY` (which copies the value from the caller's environment) and
//! `--env-file`.

use std::collections::HashMap;
use std::path::Path;

use cluster_client::Failure;

/// Returns the environment variables from `files` and `flags`. Flags override files.
pub(crate) fn variables(files: &[std::path::PathBuf], flags: &[String]) -> Result<Vec<String>, Failure> {
    let mut variables = Vec::new();
    for path in files {
        let text = std::fs::read_to_string(path).map_err(|error| Failure::usage(format!("--env-file {}: {error}", path.display())))?;
        merge(&mut variables, parse_env_file(path, &text)?);
    }
    merge(&mut variables, flags.iter().filter_map(|flag| resolve(flag)));
    Ok(variables)
}

/// Adds each `KEY=VALUE`, replacing an earlier entry with the same key.
pub(crate) fn merge(variables: &mut Vec<String>, new: impl IntoIterator<Item = String>) {
    let place = |(place, variable): (usize, &String)| (key(variable).to_owned(), place);
    let mut places: HashMap<String, usize> = variables.iter().enumerate().map(place).collect();
    for variable in new {
        let next = variables.len();
        let place = *places.entry(key(&variable).to_owned()).or_insert(next);
        match variables.get_mut(place) {
            Some(old) => *old = variable,
            None => variables.push(variable),
        }
    }
}

/// Returns the key of `KEY=VALUE`.
pub(crate) fn key(variable: &str) -> &str {
    variable.split_once('=').map_or(variable, |(key, _)| key)
}

fn parse_env_file(path: &Path, text: &str) -> Result<Vec<String>, Failure> {
    let mut variables = Vec::new();
    for (number, line) in (1..).zip(text.trim_start_matches('\u{feff}').lines()) {
        let line = line.trim_start();
        if line.is_empty() || line.starts_with('#') {
            continue;
        }
        if key(line).is_empty() || key(line).contains(char::is_whitespace) {
            return Err(Failure::usage(format!("{}:{number}: `{}` is not a valid variable name", path.display(), key(line))));
        }
        variables.extend(resolve(line));
    }
    Ok(variables)
}

/// Completes a bare name with its value from the environment. As in Docker, an unset variable is
/// omitted.
fn resolve(variable: &str) -> Option<String> {
    if variable.contains('=') {
        return Some(variable.to_owned());
    }
    std::env::var(variable).ok().map(|value| format!("{variable}={value}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn env_files_allow_comments_and_flags_override_them() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("env");
        std::fs::write(&path, "# comment\n\nA=1\n  B=two words\nA=3\nNOT_SET_ANYWHERE_4711\n").unwrap();
        let variables = variables(std::slice::from_ref(&path), &["B=4".to_owned(), "C=".to_owned()]).unwrap();
        assert_eq!(variables, ["A=3", "B=4", "C="]);
        // A generated file can be this large, so merging must not be quadratic.
        let many: String = (0..200_000).map(|number| format!("KEY_{}=value\n", number % 150_000)).collect();
        std::fs::write(&path, many).unwrap();
        assert_eq!(super::variables(std::slice::from_ref(&path), &[]).unwrap().len(), 150_000);
        std::fs::write(&path, "A 1=2\n").unwrap();
        assert!(super::variables(&[path], &[]).unwrap_err().to_string().contains("env:1: `A 1` is not a valid variable name"));
    }
}
