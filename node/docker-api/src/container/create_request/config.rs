//! Docker's `Config`, which describes what a container runs. The image's configuration is merged in
//! at creation, so that `inspect` shows the effective values.

use std::collections::BTreeMap;

use cluster_standalone::ImageConfig;
use cluster_types::{ContainerSpec, HealthSpec, HealthTest};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use crate::container::lifecycle::{signal, stop_timeout};
use crate::wire::{ApiError, go, spelling};

/// A command line. Clients may send a single string instead of a list.
#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize, Serialize)]
#[serde(from = "OneOrMore")]
pub(crate) struct CommandLine(pub(crate) Vec<String>);

#[derive(Deserialize)]
#[serde(untagged)]
enum OneOrMore {
    One(String),
    More(Vec<String>),
}

impl From<OneOrMore> for CommandLine {
    fn from(words: OneOrMore) -> Self {
        match words {
            OneOrMore::One(word) => Self(vec![word]),
            OneOrMore::More(words) => Self(words),
        }
    }
}

/// The `Config` fields of a create request.
#[derive(Debug, Default, Deserialize, Serialize)]
#[serde(default, rename_all = "PascalCase")]
pub(super) struct Config {
    hostname: String,
    domainname: String,
    user: String,
    attach_stdin: bool,
    attach_stdout: bool,
    attach_stderr: bool,
    #[serde(skip_serializing_if = "Map::is_empty")]
    pub(super) exposed_ports: Map<String, Value>,
    tty: bool,
    open_stdin: bool,
    pub(super) stdin_once: bool,
    env: Vec<String>,
    cmd: Option<CommandLine>,
    entrypoint: Option<CommandLine>,
    #[serde(skip_serializing_if = "Option::is_none")]
    healthcheck: Option<Value>,
    pub(super) image: String,
    #[serde(skip_serializing_if = "Map::is_empty")]
    volumes: Map<String, Value>,
    working_dir: String,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    network_disabled: bool,
    labels: BTreeMap<String, String>,
    #[serde(skip_serializing_if = "String::is_empty")]
    stop_signal: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    stop_timeout: Option<i64>,
}

impl Config {
    /// Fills unset fields from the image's configuration.
    pub(super) fn merge_image(mut self, image: &ImageConfig) -> Result<Self, ApiError> {
        let name = |pair: &String| pair.split('=').next().map(str::to_owned);
        let inherited: Vec<String> = image.env.iter().filter(|pair| self.env.iter().all(|own| name(own) != name(pair))).cloned().collect();
        self.env.extend(inherited);
        self.labels = image.labels.clone().into_iter().chain(self.labels).collect();
        let with_protocol = |port: String| if port.contains('/') { port } else { port + "/tcp" };
        let ports = self.exposed_ports.keys().chain(&image.exposed_ports).cloned();
        self.exposed_ports = ports.map(|port| (with_protocol(port), json!({}))).collect();
        self.volumes
            .extend(image.volumes.iter().filter(|path| path.starts_with('/') && path.len() > 1).map(|path| (path.clone(), json!({}))));
        let stop_signal = image.stop_signal.clone().unwrap_or_default();
        for (own, theirs) in [(&mut self.user, &image.user), (&mut self.working_dir, &image.workdir), (&mut self.stop_signal, &stop_signal)]
        {
            if own.is_empty() {
                own.clone_from(theirs);
            }
        }
        self.healthcheck = merge_healthcheck(self.healthcheck.as_ref().map(spelling::canonical), image.healthcheck.as_ref());
        self.merge_command(image)
    }

    /// Merges the entrypoint and command. Overriding the entrypoint also discards the image's
    /// command, and `[""]` clears the entrypoint.
    fn merge_command(mut self, image: &ImageConfig) -> Result<Self, ApiError> {
        let given = |words: Vec<String>| Some(CommandLine(words)).filter(|words| !words.0.is_empty());
        let cmd = self.cmd.and_then(|cmd| given(cmd.0));
        (self.entrypoint, self.cmd) = match self.entrypoint {
            None => (given(image.entrypoint.clone()), cmd.or_else(|| given(image.cmd.clone()))),
            Some(CommandLine(words)) if words.is_empty() => (None, cmd.or_else(|| given(image.cmd.clone()))),
            Some(CommandLine(words)) if words == [""] => (None, cmd),
            own => (own, cmd),
        };
        if self.entrypoint.is_none() && self.cmd.is_none() { Err(ApiError::bad_request("no command specified")) } else { Ok(self) }
    }

    /// Returns the runtime spec for the image with this digest.
    pub(super) fn spec(&self, digest: &str) -> Result<ContainerSpec, ApiError> {
        self.validate()?;
        let given = |text: &String| Some(text.clone()).filter(|text| !text.is_empty());
        let health = ImageConfig { healthcheck: self.healthcheck.clone(), ..ImageConfig::default() }.health();
        Ok(ContainerSpec {
            image: digest.to_owned(),
            command: Some(self.entrypoint.clone().unwrap_or_default().0),
            args: self.cmd.clone().unwrap_or_default().0,
            env: self.env.clone(),
            dir: given(&self.working_dir),
            user: given(&self.user),
            hostname: given(&self.hostname),
            domain: given(&self.domainname),
            labels: self.labels.clone(),
            stop_signal: given(&self.stop_signal),
            stop_grace: stop_timeout(self.stop_timeout.unwrap_or(10)),
            health: health.unwrap_or(HealthSpec { test: HealthTest::None, ..HealthSpec::default() }),
            tty: self.tty,
            interactive: self.open_stdin,
            ..ContainerSpec::default()
        })
    }

    fn validate(&self) -> Result<(), ApiError> {
        signal(&self.stop_signal)?;
        if !self.working_dir.is_empty() && !self.working_dir.starts_with('/') {
            return Err(ApiError::bad_request(format!(
                "the working directory '{}' is invalid, it needs to be an absolute path",
                self.working_dir
            )));
        }
        if let Some(pair) = self.env.iter().find(|pair| pair.is_empty() || pair.starts_with('=') || pair.contains('\0')) {
            return Err(ApiError::bad_request(format!("invalid environment variable: {pair}")));
        }
        let is_short =
            |key: &&str| self.healthcheck.as_ref().and_then(|check| check[*key].as_i64()).is_some_and(|ns| ns != 0 && ns < 1_000_000);
        match ["Interval", "Timeout", "StartPeriod", "StartInterval"].into_iter().find(is_short) {
            Some(key) => Err(ApiError::bad_request(format!("{key} in Healthcheck cannot be less than 1ms"))),
            None => Ok(()),
        }
    }
}

/// Merges the health checks field by field. Returns `None` if no field is set, because Traefik
/// ignores containers with an empty health check.
fn merge_healthcheck(own: Option<Value>, image: Option<&Value>) -> Option<Value> {
    let fields = image.into_iter().chain(&own).filter_map(Value::as_object).flatten();
    let merged: Map<String, Value> =
        fields.filter(|(_, value)| go::is_set(value)).map(|(key, value)| (key.clone(), value.clone())).collect();
    (!merged.is_empty()).then_some(Value::Object(merged))
}
