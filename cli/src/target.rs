//! Selects the cluster that commands are sent to. The order of precedence is flags, environment
//! variables, the current context, and finally the local daemon.

use std::path::Path;

use cluster_api::status::code;
use cluster_api::{Credentials, DEFAULT_DATA_DIR};
use cluster_client::{Authentication, Exit, Failure, Host, Target};
use cluster_types::AccessToken;
use cluster_types::token::InvalidToken;

use crate::contexts::{Context, Contexts, DEFAULT};

/// The target that the user selected.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum TargetSelection {
    /// An explicit address.
    Host(Host),
    /// A named context.
    Context(String),
    /// Nothing was specified, so the current context is used.
    CurrentContext,
}

impl TargetSelection {
    /// Reads the selection from the flags, or else from the environment.
    pub(crate) fn from_flags_or_env(
        host: Option<Host>,
        context: Option<String>,
        set: impl Fn(&str) -> Option<String>,
    ) -> Result<Self, Failure> {
        match (host, context) {
            (Some(_), Some(_)) => Err(Failure::usage("-H and --context cannot be used together")),
            (Some(host), None) => Ok(Self::Host(host)),
            (None, Some(name)) => Ok(Self::Context(name)),
            (None, None) => match (set("CLUSTER_HOST"), set("CLUSTER_CONTEXT")) {
                (Some(host), _) => host.parse().map(Self::Host).map_err(|error: String| Failure::usage(format!("CLUSTER_HOST: {error}"))),
                (None, Some(name)) => Ok(Self::Context(name)),
                (None, None) => Ok(Self::CurrentContext),
            },
        }
    }

    /// Returns the name of the selected context, or `None` if an address was given.
    pub(crate) fn context(&self) -> Result<Option<String>, Failure> {
        match self {
            Self::Host(_) => Ok(None),
            Self::Context(name) => Ok(Some(name.clone())),
            // A user without a home directory has no contexts, so fall back to the default context.
            Self::CurrentContext => Ok(Some(
                Contexts::for_current_user()
                    .ok()
                    .map(|contexts| contexts.current())
                    .transpose()?
                    .flatten()
                    .unwrap_or_else(|| DEFAULT.to_owned()),
            )),
        }
    }

    /// Resolves the selection to an address. If the address is a manager's port, also loads the
    /// credentials.
    pub(crate) fn target(self, identity: Option<&Path>) -> Result<Target, Failure> {
        let name = self.context()?.filter(|name| name != DEFAULT);
        let Context { host, token } = match (self, &name) {
            (Self::Host(host), _) => Context { host, token: env_var("CLUSTER_TOKEN").as_deref().map(access_token).transpose()? },
            (_, Some(name)) => Contexts::for_current_user()?.get(name)?,
            (_, None) => Context::default(),
        };
        let proof = match (&host, token) {
            (Host::Socket(_) | Host::Ssh(_), _) => None,
            (Host::Manager(_), Some(token)) => Some(Authentication::Token(token)),
            (Host::Manager(_), None) => Some(Authentication::Certificate(credentials(identity.unwrap_or(Path::new(DEFAULT_DATA_DIR)))?)),
        };
        Ok(Target { host, proof, name })
    }
}

/// Returns an environment variable, treating an empty value as unset.
pub(crate) fn env_var(name: &str) -> Option<String> {
    std::env::var(name).ok().filter(|value| !value.is_empty())
}

/// Parses an access token. Parsing usually fails because the token was truncated when it was
/// copied.
pub(crate) fn access_token(text: &str) -> Result<AccessToken, Failure> {
    text.parse().map_err(|error: InvalidToken| Failure::new(code::TOKEN, error.to_string()).exit(Exit::Denied))
}

/// Loads a node's credentials from its data directory.
fn credentials(directory: &Path) -> Result<Credentials, Failure> {
    let failure = |cause: String| {
        Failure::new("E0107", format!("no credentials in {}", directory.display()))
            .exit(Exit::Denied)
            .cause(cause)
            .fix(
                "to connect to a manager's port, use an access token (CLUSTER_TOKEN, or a \
             context with a token: cluster context create --help)",
            )
            .fix("or use a manager's certificate: pass its data directory with --identity DATA-DIR (or CLUSTER_IDENTITY)")
    };
    let stored = crate::commands::host::load_identity(directory).map_err(|error| failure(error.to_string()))?;
    let [certificate, key, root] =
        stored.ok_or_else(|| failure("identity.json does not exist: that daemon is not in a cluster".to_owned()))?;
    Credentials::from_pem(&certificate, &key, &root).map_err(|error| failure(error.to_string()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn flags_override_the_environment_and_the_host_variable_overrides_the_context() {
        let environment = |set: &'static [(&str, &str)]| {
            move |name: &str| set.iter().find(|(known, _)| *known == name).map(|(_, value)| (*value).to_owned())
        };
        let host = |text: &str| text.parse::<Host>().unwrap();
        let (there, prod) = (TargetSelection::Host(host("m1")), TargetSelection::Context("prod".to_owned()));
        let both = environment(&[("CLUSTER_HOST", "m1"), ("CLUSTER_CONTEXT", "prod")]);
        assert_eq!(TargetSelection::from_flags_or_env(None, None, both), Ok(there.clone()));
        assert_eq!(TargetSelection::from_flags_or_env(None, Some("prod".to_owned()), both), Ok(prod.clone()));
        assert_eq!(TargetSelection::from_flags_or_env(Some(host("m2")), None, both), Ok(TargetSelection::Host(host("m2"))));
        assert_eq!(TargetSelection::from_flags_or_env(None, None, environment(&[("CLUSTER_CONTEXT", "prod")])), Ok(prod));
        assert_eq!(TargetSelection::from_flags_or_env(None, None, environment(&[])), Ok(TargetSelection::CurrentContext));
        assert!(TargetSelection::from_flags_or_env(Some(host("m2")), Some("prod".to_owned()), both).is_err());
        assert!(
            TargetSelection::from_flags_or_env(None, None, environment(&[("CLUSTER_HOST", "ftp://m1")]))
                .unwrap_err()
                .what
                .starts_with("CLUSTER_HOST: ")
        );
    }
}
