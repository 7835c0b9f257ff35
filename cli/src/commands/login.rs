//! `cluster login`: stores the cluster's credentials for an external registry. Only managers hold
//! the password; tasks and workers never receive it.

use clap::Args;
use clap::builder::NonEmptyStringValueParser;
use cluster_api::pb;
use cluster_client::{Client, Failure, call_with_timeout, request_id};
use cluster_types::DEFAULT_REGISTRY;

use crate::{print, terminal};

/// Alternative hostnames of Docker Hub.
const DOCKER_HUB_ALIASES: [&str; 3] = ["index.docker.io", "registry-1.docker.io", "hub.docker.com"];

/// Arguments of `cluster login`.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  # Log in to Docker Hub interactively
  cluster login

  # Log in to another registry from a script
  cluster login -u ann --password-stdin ghcr.io < token.txt")]
pub(crate) struct Login {
    /// Registry, such as ghcr.io or registry.example:5000 [default: Docker Hub]
    #[arg(value_name = "REGISTRY", default_value = DEFAULT_REGISTRY, hide_default_value = true)]
    registry: String,
    /// Username; prompted for if omitted on a terminal
    #[arg(short, long, alias = "user", value_name = "USER")]
    username: Option<String>,
    /// Read the password from standard input
    #[arg(long)]
    password_stdin: bool,
    /// Run docker-credential-NAME on the managers to get credentials on demand, for registries
    /// whose passwords expire
    #[arg(long, value_name = "NAME", conflicts_with_all = ["username", "password_stdin"], value_parser = NonEmptyStringValueParser::new())]
    credential_helper: Option<String>,
}

impl Login {
    /// Sends the credentials to the managers, which verify and store them.
    pub(crate) async fn run(self, client: &Client) -> Result<(), Failure> {
        let registry = registry_host(&self.registry);
        let mut request = pb::SetLoginRequest { registry: registry.clone(), request_id: request_id(), ..Default::default() };
        let done = if let Some(helper) = self.credential_helper {
            request.helper.clone_from(&helper);
            format!("ok  the cluster will log in to {registry} with docker-credential-{helper}, which must be installed on every manager")
        } else {
            (request.user, request.password) = self.read_credentials(&registry)?;
            format!("ok  logged in as {} at {registry}; all nodes can now run its images", request.user)
        };
        let token_server = call_with_timeout(client.images().set_login(request)).await?.token_server;
        if !token_server.is_empty() {
            print::status(&format!("note: {registry} uses the token server {token_server}, which will receive the password"));
        }
        print::status(&done);
        Ok(())
    }

    fn read_credentials(self, registry: &str) -> Result<(String, String), Failure> {
        let asks = terminal::stdin_is_terminal() && !self.password_stdin;
        let user = match self.username {
            Some(user) => user,
            None if asks => terminal::read_line("Username: ")?,
            None => {
                return Err(
                    Failure::usage("no username was provided").fix(format!("cluster login -u USER --password-stdin {registry} <FILE"))
                );
            }
        };
        Ok((user, if asks { terminal::read_secret("Password: ")? } else { terminal::read_stdin()? }))
    }
}

/// Returns the registry host as it appears in image names. Also accepts a URL, as `docker login`
/// does.
pub(super) fn registry_host(text: &str) -> String {
    let host = text.trim_start_matches("https://").split('/').next().unwrap_or_default();
    if DOCKER_HUB_ALIASES.contains(&host) { DEFAULT_REGISTRY.to_owned() } else { host.to_owned() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn registry_addresses_are_normalized_to_a_host() {
        for (text, expected) in [
            ("docker.io", "docker.io"),
            ("https://index.docker.io/v1/", "docker.io"),
            ("ghcr.io/shop", "ghcr.io"),
            ("https://registry.example:5000/", "registry.example:5000"),
        ] {
            assert_eq!(registry_host(text), expected, "{text}");
        }
    }
}
