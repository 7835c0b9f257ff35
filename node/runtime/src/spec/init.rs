//! Decides whether our init or the container's own program is PID 1.

use cluster_types::ContainerSpec;

use super::ImageSettings;
use crate::record::Record;

/// The file names of init systems, many of which refuse to run unless they are PID 1.
const INIT_PROGRAMS: [&str; 11] =
    ["catatonit", "dumb-init", "init", "my_init", "openrc-init", "runit", "runit-init", "s6-svscan", "systemd", "tini", "tini-static"];

/// How our init runs the command.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Init {
    /// The command shares the init's process group, or leads a new session if it has a terminal.
    Service,
    /// As with Docker's init, the command leads a process group in the init's session.
    Docker,
}

/// Returns the init that is PID 1, if any. A service gets one by default, so there it steps aside
/// for an image that has an init. Compose files and standalone containers get one only on request.
pub(crate) fn init(record: &Record) -> Option<Init> {
    let spec = &record.config.spec.container;
    match record.config.follows_docker() {
        true => spec.init.then_some(Init::Docker),
        false => (spec.init && !has_own_init(spec, &record.image)).then_some(Init::Service),
    }
}

fn has_own_init(spec: &ContainerSpec, image: &ImageSettings) -> bool {
    let arguments = if spec.args.is_empty() && spec.command.is_none() { &image.cmd } else { &spec.args };
    let program = spec.command.as_ref().unwrap_or(&image.entrypoint).iter().chain(arguments).next();
    let name = program.and_then(|program| program.rsplit('/').next()).unwrap_or_default();
    // An entrypoint script may start the init. The settings of s6-overlay and systemd reveal that.
    let is_configured = image.env.iter().any(|variable| variable.starts_with("S6_")) || image.stop_signal == "SIGRTMIN+3";
    INIT_PROGRAMS.contains(&name) || is_configured && spec.command.is_none() && spec.args.is_empty()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_init_is_recognized_only_if_the_container_runs_it() {
        let words = |text: &str| text.split_whitespace().map(str::to_owned).collect::<Vec<_>>();
        let image =
            |entrypoint, cmd, env| ImageSettings { entrypoint: words(entrypoint), cmd: words(cmd), env: words(env), ..Default::default() };
        let (default, shell) = (ContainerSpec::default(), ContainerSpec { command: Some(words("sh")), ..ContainerSpec::default() });
        for image in [image("/init", "", ""), image("", "/lib/systemd/systemd", ""), image("/start.sh", "", "S6_VERBOSITY=1")] {
            assert!(has_own_init(&default, &image) && !has_own_init(&shell, &image), "{image:?}");
        }
        assert!(!has_own_init(&default, &image("/app", "init", "")));
    }
}
