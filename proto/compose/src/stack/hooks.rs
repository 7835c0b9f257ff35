//! Converts the lifecycle hooks `post_start` and `pre_stop`.

use cluster_types::Hook;

use super::Converter;
use super::container::{non_empty, user};
use crate::model::{self, Service};

impl Converter<'_> {
    pub(super) fn hooks(&mut self, path: &str, service: &Service, hooks: &[model::Hook]) -> Vec<Hook> {
        hooks.iter().enumerate().map(|(index, hook)| self.hook(&format!("{path}[{index}]"), service, hook)).collect()
    }

    fn hook(&mut self, path: &str, service: &Service, hook: &model::Hook) -> Hook {
        let command = hook.command.clone().unwrap_or_default();
        if command.is_empty() {
            self.error(path, "the hook has no command", "add a command, or remove the hook");
        }
        if hook.privileged && !service.privileged {
            self.note(&format!("{path}.privileged"), "privileged is ignored: a hook has the capabilities of its container");
        }
        let env = hook.environment.iter().filter_map(|(name, value)| Some(format!("{name}={}", value.as_ref()?))).collect();
        Hook { command, env, dir: non_empty(&hook.working_dir), user: user(&hook.user) }
    }
}
