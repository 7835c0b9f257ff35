//! Validates lifecycle hooks.

use cluster_types::{ComposeOptions, Hook};

use super::{Problems, syntax};

pub(super) fn check(problems: &mut Problems, options: &ComposeOptions) {
    for (field, hooks) in [("post_start", &options.post_start), ("pre_stop", &options.pre_stop)] {
        for (index, Hook { command, env, dir, user }) in hooks.iter().enumerate() {
            let field = format!("{field}[{index}]");
            if command.is_empty() {
                problems.add(&field, "must have a command");
            }
            if command.iter().chain(env).chain(dir).chain(user).any(|text| syntax::has_nul(text)) {
                problems.add(&field, "must not contain a NUL character");
            }
        }
    }
}
