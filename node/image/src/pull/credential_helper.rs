//! Runs a Docker credential helper: `docker-credential-NAME get` reads a registry's address and
//! prints its credentials as JSON.

use std::process::Stdio;
use std::time::Duration;

use cluster_async::compile_once;
use cluster_types::DEFAULT_REGISTRY;
use serde::Deserialize;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWriteExt as _};
use tokio::process::Command;

use super::Credentials;

/// The timeout for a helper. It is shorter than the lookup timeout, so that a hanging helper is not
/// reported as an unreachable registry.
const HELPER_TIMEOUT: Duration = Duration::from_secs(5);
/// The maximum number of bytes read from each of stdout and stderr.
const MAX_OUTPUT_BYTES: u64 = 64 << 10;
/// The address under which Docker stores the login for Docker Hub.
const DOCKER_HUB: &str = "https://index.docker.io/v1/";

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Output {
    username: String,
    secret: String,
}

/// Gets the current credentials for `registry` from `docker-credential-NAME` in the `PATH`.
///
/// # Errors
/// Fails if the helper is missing, exits with an error, times out or prints invalid output.
#[compile_once]
pub async fn helper_credentials(name: &str, registry: &str) -> Result<Credentials, String> {
    let program = format!("docker-credential-{name}");
    let outcome =
        tokio::time::timeout(HELPER_TIMEOUT, run(&program, if registry == DEFAULT_REGISTRY { DOCKER_HUB } else { registry })).await;
    let outcome = outcome.unwrap_or_else(|_| Err(format!("it did not finish within {} s", HELPER_TIMEOUT.as_secs())));
    outcome.map_err(|reason| format!("the credential helper {program} failed: {reason}"))
}

async fn run(program: &str, address: &str) -> Result<Credentials, String> {
    let mut command = Command::new(program);
    command.arg("get").stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).kill_on_drop(true);
    let mut child = command.spawn().map_err(|error| format!("{error}; install it in the daemon's PATH on every manager"))?;
    if let Some(mut input) = child.stdin.take() {
        // If the helper exits without reading its input, its output contains the reason.
        let _ = input.write_all(address.as_bytes()).await;
    }
    let (output, errors) = tokio::join!(read(child.stdout.take()), read(child.stderr.take()));
    let status = child.wait().await.map_err(|error| error.to_string())?;
    if !status.success() {
        // Helpers print errors to stdout or stderr. JSON on stdout is omitted because it could
        // contain the secret.
        let output = if output.contains('{') { "" } else { output.trim() };
        let text: String = format!("{output} {}", errors.trim()).trim().chars().take(300).collect();
        return Err(format!("{status}: {}", text.escape_debug()));
    }
    let parsed: Output = serde_json::from_str(&output).map_err(|_| "it did not print JSON with Username and Secret".to_owned())?;
    Ok((parsed.username, parsed.secret))
}

async fn read(pipe: Option<impl AsyncRead + Unpin>) -> String {
    let mut bytes = Vec::new();
    if let Some(pipe) = pipe {
        // A read error leaves the output incomplete, which the caller reports.
        let _ = pipe.take(MAX_OUTPUT_BYTES).read_to_end(&mut bytes).await;
    }
    String::from_utf8_lossy(&bytes).into_owned()
}
