//! Parses `--secret id=NAME,src=FILE` and `--secret id=NAME,env=VARIABLE`, as in Docker. With only
//! an ID, the secret is read from the environment variable of that name if it is set, and otherwise
//! from the file of that name.

use std::ffi::OsString;
use std::os::unix::ffi::OsStringExt as _;
use std::path::PathBuf;

use cluster_client::Failure;

/// The ID and source of a build secret.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct BuildSecret {
    id: String,
    file: Option<PathBuf>,
    variable: Option<OsString>,
}

impl BuildSecret {
    pub(super) fn parse(text: &str) -> Result<Self, String> {
        let (mut id, mut source, mut variable, mut kind) = (None, None, None, None);
        for option in text.split(',') {
            match option.split_once('=') {
                Some(("id", value)) => id = Some(value.to_owned()),
                Some(("src" | "source", value)) => source = Some(value.to_owned()),
                Some(("env", value)) => variable = Some(value.to_owned()),
                Some(("type", value @ ("file" | "env"))) => kind = Some(value),
                _ => return Err(format!("invalid option `{option}`: expected id=NAME,src=FILE or id=NAME,env=VARIABLE")),
            }
        }
        let id = id.filter(|id| !id.is_empty()).ok_or("id=NAME is required")?;
        if kind == Some("env") {
            variable = variable.or(source.take());
        }
        if source.is_none() && variable.is_none() {
            variable = Some(id.clone()).filter(|name| kind != Some("file") && std::env::var_os(name).is_some());
        }
        let file = source.or_else(|| variable.is_none().then(|| id.clone())).map(PathBuf::from);
        Ok(Self { id, file, variable: variable.map(OsString::from) })
    }

    /// Reads the secret and returns its ID and content.
    pub(super) fn read(&self) -> Result<(String, Vec<u8>), Failure> {
        let missing = |what: String| Failure::usage(format!("cannot read the secret {}: {what}", self.id));
        let content = match (&self.file, &self.variable) {
            (Some(file), _) => std::fs::read(file).map_err(|error| missing(format!("{}: {error}", file.display())))?,
            (None, variable) => {
                let name = variable.clone().unwrap_or_default();
                let value =
                    std::env::var_os(&name).ok_or_else(|| missing(format!("the environment variable {} is not set", name.display())))?;
                value.into_vec()
            }
        };
        Ok((self.id.clone(), content))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn build_secrets_come_from_files_or_environment_variables() {
        let given = |text| BuildSecret::parse(text).map(|given| (given.id, given.file, given.variable));
        let file = |path: &str| Some(PathBuf::from(path));
        let variable = |name: &str| Some(OsString::from(name));
        assert_eq!(given("id=a,src=/x"), Ok(("a".to_owned(), file("/x"), None)));
        assert_eq!(given("type=env,id=a,src=A"), Ok(("a".to_owned(), None, variable("A"))));
        assert_eq!(given("id=a,env=A"), Ok(("a".to_owned(), None, variable("A"))));
        assert_eq!(given("id=PATH"), Ok(("PATH".to_owned(), None, variable("PATH"))));
        assert_eq!(given("id=no-such"), Ok(("no-such".to_owned(), file("no-such"), None)));
        assert!(given("src=/x").is_err() && given("id=a,mode=5").is_err() && given("/x").is_err());
    }
}
