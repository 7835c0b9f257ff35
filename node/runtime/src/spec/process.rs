//! Computes a container's process settings by Docker's rules: arguments, environment, working
//! directory, user and privileges.

use cluster_types::{Cause, ContainerSpec, Protection, Ulimit};

use super::capabilities::{self, Capabilities};
use super::{Accounts, ImageSettings, SpecError, resources};
use crate::record::Record;

/// The default `PATH`, if neither the image nor the spec sets one.
const DEFAULT_PATH: &str = "PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";

/// The command, identity and privileges of a container process.
#[derive(Debug, Clone)]
pub(crate) struct Process {
    pub(crate) args: Vec<String>,
    /// The program as the spec names it, if the value of a stored variable has become part of its name.
    pub(crate) written_program: Option<String>,
    pub(crate) env: Vec<String>,
    /// The working directory, an absolute path in the container.
    pub(crate) dir: String,
    pub(crate) uid: u32,
    pub(crate) gid: u32,
    pub(crate) groups: Vec<u32>,
    /// The bounding set. Root has these capabilities; other users gain them only by executing a
    /// file that grants them.
    pub(crate) capabilities: Capabilities,
    pub(crate) no_new_privileges: bool,
    /// Whether the default seccomp profile is applied.
    pub(crate) is_filtered: bool,
    pub(crate) limits: Vec<Ulimit>,
    pub(crate) oom_score: i32,
}

/// Returns the settings of a container's main process. Probes and exec use the same settings with
/// another command. `sets_term` selects whether `TERM` has a default value.
///
/// # Errors
/// Fails on an unknown user, group, capability or ulimit, or if there is no command.
pub(crate) fn process(record: &Record, accounts: &Accounts, sets_term: bool) -> Result<Process, SpecError> {
    let spec = &record.config.spec.container;
    let mut user = accounts.resolve(spec.user.as_deref().unwrap_or(&record.image.user), &spec.groups)?;
    // As in Docker, the primary group is also a supplementary group. Otherwise a program could
    // leave the group by changing its GID, and so bypass file permissions that deny access to that
    // group.
    user.groups.insert(user.gid);
    Ok(Process {
        args: arguments(spec, &record.image)?,
        written_program: None,
        env: environment(record, &user.home, sets_term),
        dir: working_dir(spec, &record.image)?,
        uid: user.uid,
        gid: user.gid,
        groups: user.groups.into_iter().collect(),
        capabilities: capabilities::of(spec)?,
        no_new_privileges: spec.no_new_privileges,
        is_filtered: spec.isolation.is_enabled(Protection::Seccomp),
        limits: resources::rlimits(&spec.ulimits)?,
        oom_score: record.config.tuning().oom_score,
    })
}

impl Process {
    /// Adds environment variables, replacing any with the same name.
    pub(crate) fn set_env(&mut self, variables: Vec<String>) {
        let name = |variable: &str| variable.split('=').next().unwrap_or_default().to_owned();
        self.env.retain(|known| variables.iter().all(|new| name(new) != name(known)));
        self.env.extend(variables);
    }

    /// Replaces the placeholders of stored variables in the command and in the environment.
    pub(crate) fn fill_variables(&mut self, values: &std::collections::BTreeMap<String, String>) {
        let written = self.args.first().cloned();
        for text in self.args.iter_mut().chain(&mut self.env).filter(|_| !values.is_empty()) {
            *text = cluster_types::variable::fill(text, values).into_owned();
        }
        self.written_program = written.filter(|written| self.args.first() != Some(written));
    }

    /// Returns a message about the program without the values of stored variables.
    pub(crate) fn without_values(&self, message: String) -> String {
        match self.args.first().zip(self.written_program.as_ref()) {
            Some((filled, written)) if !filled.is_empty() => message.replace(filled, written),
            _ => message,
        }
    }
}

/// Returns the command line. A command in the spec replaces the image's entrypoint and arguments;
/// arguments alone replace only the image's arguments.
fn arguments(spec: &ContainerSpec, image: &ImageSettings) -> Result<Vec<String>, SpecError> {
    let (program, defaults) = match &spec.command {
        // An empty entrypoint in a Compose file keeps the image's arguments.
        Some(command) if command.is_empty() && spec.compose.is_some() => (command.as_slice(), image.cmd.as_slice()),
        Some(command) => (command.as_slice(), [].as_slice()),
        None => (image.entrypoint.as_slice(), image.cmd.as_slice()),
    };
    let rest = if spec.args.is_empty() { defaults } else { &spec.args };
    let all: Vec<String> = program.iter().chain(rest).cloned().collect();
    if all.first().is_none_or(String::is_empty) {
        return Err(SpecError(Cause::Executable, "no command specified: neither the image nor the spec defines one".to_owned()));
    }
    if all.iter().any(|argument| argument.contains('\0')) {
        return Err(SpecError(Cause::Other, "an argument contains a NUL character".to_owned()));
    }
    Ok(all)
}

/// Merges the environment. Later values win, and variables keep the position of their first
/// occurrence.
fn environment(record: &Record, home: &str, sets_term: bool) -> Vec<String> {
    let mut all = vec![DEFAULT_PATH.to_owned(), format!("HOSTNAME={}", record.hostname), format!("HOME={home}")];
    if sets_term {
        all.push("TERM=xterm".to_owned());
    }
    for entry in record.image.env.iter().chain(&record.config.spec.container.env).chain(&record.edits.env) {
        // Skip entries with an empty name or a NUL, which are invalid. As in Docker, a name without
        // `=` is skipped too.
        let Some((name, _)) = entry.split_once('=') else { continue };
        if name.is_empty() || entry.contains('\0') {
            continue;
        }
        let prefix = format!("{name}=");
        match all.iter_mut().find(|known| known.starts_with(&prefix)) {
            Some(known) => known.clone_from(entry),
            None => all.push(entry.clone()),
        }
    }
    if let Some(options) = &record.config.spec.container.compose {
        all.retain(|entry| entry.split_once('=').is_none_or(|(name, _)| name == "HOME" || !options.unset_env.contains(name)));
    }
    all
}

fn working_dir(spec: &ContainerSpec, image: &ImageSettings) -> Result<String, SpecError> {
    match spec.dir.as_deref().unwrap_or(&image.workdir) {
        "" => Ok("/".to_owned()),
        dir if dir.starts_with('/') && !dir.contains('\0') => Ok(dir.to_owned()),
        dir => Err(SpecError(Cause::Other, format!("the working directory `{dir}` is not an absolute path"))),
    }
}
