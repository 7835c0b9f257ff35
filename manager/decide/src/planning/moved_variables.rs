//! A spec from before a variable was stored as a secret has that secret's value in clear. Before such a spec
//! is shown or restored, it gets the variable's placeholder instead, which gives its containers the same value.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use cluster_state::View;
use cluster_types::backup::BackupPolicy;
use cluster_types::variable::{fill, names_in, placeholder};
use cluster_types::{ContainerSpec, HealthTest, ServiceSpec, stack_of};

use crate::queries::secret_values::{SecretVariable, variables_of};

/// A shorter value, such as `true` or `5432`, would match an unrelated text by chance.
pub const MIN_SEARCHED_BYTES: usize = 6;

/// A text with placeholders, and the versions of the variables with which it equals the original.
struct Replacement<'a> {
    text: String,
    variables: Vec<&'a SecretVariable<'a>>,
}

/// Returns an earlier spec of a service with placeholders in place of the values of its stack's secret variables.
#[must_use]
pub fn with_placeholders(view: &View, earlier: &ServiceSpec) -> ServiceSpec {
    let variables = stack_of(&earlier.labels).map(|stack| variables_of(view, stack)).unwrap_or_default();
    let current = view.service_by_name(&earlier.name).map(|service| ServiceSpec::clone(&service.spec));
    replace_values(earlier.clone(), current.unwrap_or_default(), variables)
}

/// What the `current` spec has in clear does not come from a secret, and stays as it is.
fn replace_values(mut spec: ServiceSpec, mut current: ServiceSpec, mut variables: Vec<SecretVariable<'_>>) -> ServiceSpec {
    let container = &mut spec.task.container;
    // A variable that the spec mounts was stored already, so an equal text has another origin.
    variables.retain(|variable| !container.uses(variable.mount.object));
    if variables.is_empty() {
        return spec;
    }
    variables.sort_by_key(|variable| Reverse(variable.value.len()));
    let public = serde_json::json!([current, spec.name, container.image]).to_string();
    let searched = Vec::from_iter(variables.iter().filter(|it| it.value.len() >= MIN_SEARCHED_BYTES && !public.contains(it.value)));
    let templates = BTreeSet::from_iter(process_texts(&mut current.task.container).into_iter().map(std::mem::take));
    let mut mounts = BTreeMap::new();
    for text in process_texts(container).into_iter().filter(|text| !templates.contains(*text)) {
        let exact = templates.iter().find_map(|template| by_template(text, template, &variables)).or_else(|| by_name(text, &variables));
        let replacement = exact.unwrap_or_else(|| by_value(text, &searched));
        mounts.extend(replacement.variables.iter().map(|variable| (variable.name, variable.mount.clone())));
        *text = replacement.text;
    }
    if !mounts.is_empty() {
        // This is the order in which a deploy mounts them.
        container.values.extend(mounts.into_values());
        container.values.sort_by(|one, other| one.variable().cmp(&other.variable()));
    }
    // These texts cannot use a secret, so their placeholders are never filled.
    let labels = spec.labels.values_mut().chain(container.labels.values_mut());
    let backup_commands = spec.settings.backups.values_mut().flat_map(BackupPolicy::words_mut);
    for text in labels.chain(backup_commands).chain(&mut spec.settings.alerts.log_patterns) {
        *text = by_value(text, &searched).text;
    }
    spec
}

/// Returns a text of the current spec, if its placeholders can be filled so that it equals `text`.
fn by_template<'a>(text: &str, template: &str, variables: &'a [SecretVariable<'a>]) -> Option<Replacement<'a>> {
    let version_in_text = |name| variables.iter().find(|variable| variable.name == name && text.contains(variable.value));
    let variables: Vec<_> = names_in(template).map(version_in_text).collect::<Option<_>>()?;
    let values = variables.iter().map(|variable| (variable.name.to_owned(), variable.value.to_owned())).collect();
    (fill(template, &values) == text).then(|| Replacement { text: template.to_owned(), variables })
}

/// Replaces the value of an entry of the environment that has both the name and the value of a variable.
fn by_name<'a>(text: &str, variables: &'a [SecretVariable<'a>]) -> Option<Replacement<'a>> {
    let variable = variables.iter().find(|variable| text.split_once('=') == Some((variable.name, variable.value)))?;
    Some(Replacement { text: format!("{}={}", variable.name, placeholder(variable.name)), variables: vec![variable] })
}

/// Replaces the values wherever they occur. Placeholders are not searched again.
fn by_value<'a>(text: &str, variables: &[&'a SecretVariable<'a>]) -> Replacement<'a> {
    let candidates = Vec::from_iter(variables.iter().copied().filter(|variable| text.contains(variable.value)));
    let (mut replacement, mut rest) = (Replacement { text: String::new(), variables: Vec::new() }, text);
    while let Some(first) = rest.chars().next() {
        if let Some(variable) = candidates.iter().find(|variable| rest.starts_with(variable.value)) {
            replacement.text.push_str(&placeholder(variable.name));
            replacement.variables.push(variable);
            rest = &rest[variable.value.len()..];
        } else {
            replacement.text.push(first);
            rest = &rest[first.len_utf8()..];
        }
    }
    replacement
}

/// Returns the texts in which a node replaces placeholders.
fn process_texts(container: &mut ContainerSpec) -> Vec<&mut String> {
    let mut texts = Vec::from_iter(container.command.iter_mut().flatten().chain(&mut container.args).chain(&mut container.env));
    for check in [&mut container.health].into_iter().chain(&mut container.readiness) {
        match &mut check.test {
            HealthTest::Cmd(words) => texts.extend(words),
            HealthTest::CmdShell(line) => texts.push(line),
            HealthTest::Inherit | HealthTest::None => {}
        }
    }
    if let Some(options) = container.compose.as_deref_mut() {
        let hooks = options.post_start.iter_mut().chain(&mut options.pre_stop);
        texts.extend(hooks.flat_map(|hook| hook.command.iter_mut().chain(&mut hook.env)));
    }
    texts
}

#[cfg(test)]
mod tests {
    use super::*;
    use cluster_types::FileMount;

    #[test]
    fn values_become_placeholders_and_equal_texts_of_another_origin_stay() {
        let stored = [("PW", "hunter2"), ("PIN", "17"), ("USER", "postgres"), ("DEBUG", "true"), ("UNUSED", "elsewhere")];
        let variables = stored.map(|(name, value)| SecretVariable { name, value, mount: FileMount::of_variable("shop", name) });
        let (mut earlier, mut current) = (ServiceSpec::default(), ServiceSpec::default());
        current.task.container.image = "postgres:17".to_owned();
        current.task.container.env = vec!["CODE=a${stored:PIN}".to_owned()];
        earlier.labels.insert("login".to_owned(), "app:hunter2".to_owned());
        earlier.task.container.args = ["postgres", "--url=db://hunter2@old", "--retries=17"].map(str::to_owned).into();
        earlier.task.container.env = ["CODE=a17", "DEBUG=true", "CACHE=true"].map(str::to_owned).into();
        earlier.task.container.health.test = HealthTest::CmdShell("check hunter2".to_owned());
        let backup = |word: &str| serde_json::json!({"data": {"dump": {"command": [word], "restore": [word]}, "verify_command": [word]}});
        earlier.settings.backups = serde_json::from_value(backup("-phunter2")).unwrap();
        let spec = replace_values(earlier, current, variables.into());
        assert_eq!(serde_json::json!(spec.settings.backups), backup("-p${stored:PW}"));
        let container = &spec.task.container;
        assert_eq!(container.args, ["postgres", "--url=db://${stored:PW}@old", "--retries=17"]);
        assert_eq!(container.env, ["CODE=a${stored:PIN}", "DEBUG=${stored:DEBUG}", "CACHE=true"]);
        assert_eq!(container.health.test, HealthTest::CmdShell("check ${stored:PW}".to_owned()));
        assert_eq!(spec.labels["login"], "app:${stored:PW}");
        assert_eq!(Vec::from_iter(container.values.iter().filter_map(FileMount::variable)), ["DEBUG", "PIN", "PW"]);
    }
}
