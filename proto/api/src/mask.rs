//! Masks the secret values in plans and previews, which often end up in the logs of CI systems.
//!
//! The managers send a changed list as one text, which cannot be split reliably. The changes of the
//! environment and of the hooks are therefore computed again from the two specs.

use std::collections::BTreeSet;

use cluster_types::{Hook, ServiceSpec, variable};
use serde_json::Value;

use crate::pb;

const MASK: &str = "***";
const ENV_FIELD: &str = "task.container.env";
const POST_START_FIELD: &str = "task.container.compose.post_start";
const HOOK_FIELDS: [&str; 2] = [POST_START_FIELD, "task.container.compose.pre_stop"];
/// The parts of the names of the other fields in which users write secrets.
const FREE_TEXT_FIELDS: [&str; 8] = ["args", "command", "health", "readiness", "labels", "logging", "mounts", "routes"];
/// The start of a route's option, and the part of a Traefik label, after which a header's name follows.
const HEADER_OPTION: &str = ",request-header=";
const HEADER_LABEL: &str = ".customrequestheaders.";
/// The parts of a name that mark its value as secret.
const SECRET_PARTS: [&str; 7] = ["TOKEN", "PASS", "SECRET", "KEY", "CREDENTIAL", "PRIVATE", "WEBHOOK"];
/// Like [`SECRET_PARTS`], but only as whole words, because they also occur in harmless names.
const SECRET_WORDS: [&str; 9] = ["PW", "PWD", "AUTH", "AUTHORIZATION", "COOKIE", "SALT", "DSN", "PAT", "JWT"];
/// A shorter secret is not searched for in other fields, where it would match by chance.
const MIN_SEARCHED_LENGTH: usize = 4;

/// The label of a service that lists the fields into which private variables were interpolated, as a JSON array.
pub const PRIVATE_FIELDS_LABEL: &str = "cluster.stack.private";

/// Masks the changes from `old` to `new`. `is_private` selects further variables by name.
pub fn mask_fields(fields: &mut [pb::FieldChange], old: Option<&ServiceSpec>, new: &ServiceSpec, is_private: impl Fn(&str) -> bool) {
    let specs = Vec::from_iter(old.into_iter().chain([new]));
    let variables = Vec::from_iter(specs.iter().flat_map(|spec| variables(spec)));
    // Where one side has a stored variable, the other side may have its value.
    let is_stored = |name: &str| variables.iter().any(|(other, value)| *other == name && has_placeholder(value));
    let is_private = |name: &str| is_private(name) || is_stored(name);
    let secrets = variables.iter().filter(|(name, value)| (is_secret_name(name) || is_stored(name)) && !has_placeholder(value));
    let secrets = Vec::from_iter(secrets.map(|(_, value)| *value).filter(|value| value.len() >= MIN_SEARCHED_LENGTH));
    let private_fields = Vec::from_iter(specs.iter().flat_map(|spec| private_fields(spec)));
    for change in fields {
        if change.field == ENV_FIELD {
            let old = old.map_or(&[][..], |old| &old.task.container.env[..]);
            (change.before, change.after) = env_change(old, &new.task.container.env, &is_private);
            continue;
        }
        let is_hook = HOOK_FIELDS.contains(&change.field.as_str());
        if is_hook {
            let describe = |spec| describe_hooks(hooks(spec, &change.field), &is_private);
            (change.before, change.after) = (old.and_then(describe), describe(new));
        }
        let path = change.field.replace('[', ".").replace(']', "");
        if private_fields.iter().any(|private| is_within(&path, private) || is_within(private, &path)) {
            edit_texts(change, |_| MASK.to_owned());
        } else if is_free_text(&change.field) {
            let field = change.field.clone();
            edit_texts(change, |text| mask_urls(&without_values(&mask_headers(&field, text), &secrets)));
            mask_moved_values(change);
        } else {
            continue;
        }
        if change.before == change.after {
            change.after = change.after.take().map(|after| after + " (changed)");
        }
    }
}

/// Masks known secret values in the fields in which users write secrets.
pub fn mask_values(fields: &mut [pb::FieldChange], values: &[&str]) {
    for change in fields.iter_mut().filter(|change| change.field == ENV_FIELD || is_free_text(&change.field)) {
        edit_texts(change, |text| without_values(text, values));
    }
}

/// Records in a spec which of its fields contain one of `values`, so that every later view of that spec masks them.
pub fn mark_private_fields(spec: &mut ServiceSpec, values: &[String]) {
    // A part of the service's name is public, and is also in the names of the stack's volumes and networks.
    let is_searched = |value: &&str| value.len() >= MIN_SEARCHED_LENGTH && !spec.name.contains(value);
    let values = Vec::from_iter(values.iter().map(String::as_str).filter(is_searched));
    let mut paths = BTreeSet::new();
    find_fields("", &serde_json::json!(spec), &values, &mut paths);
    // The environment is masked by name, and images are shown everywhere.
    paths.retain(|path| ![ENV_FIELD, "task.container.image"].contains(&path.as_str()));
    if !paths.is_empty() {
        spec.labels.insert(PRIVATE_FIELDS_LABEL.to_owned(), serde_json::json!(paths).to_string());
    }
}

/// Adds the paths of the fields that contain one of `values`. A list counts as one field, as it does in a plan.
fn find_fields(path: &str, field: &Value, values: &[&str], paths: &mut BTreeSet<String>) {
    match field {
        Value::Object(members) => {
            for (key, member) in members {
                find_fields(format!("{path}.{key}").trim_start_matches('.'), member, values, paths);
            }
        }
        _ => paths.extend(contains_any(field, values).then(|| path.to_owned())),
    }
}

fn contains_any(field: &Value, values: &[&str]) -> bool {
    match field {
        Value::String(text) => values.iter().any(|value| text.contains(value)),
        Value::Array(items) => items.iter().any(|item| contains_any(item, values)),
        Value::Object(members) => members.values().any(|member| contains_any(member, values)),
        Value::Null | Value::Bool(_) | Value::Number(_) => false,
    }
}

fn private_fields(spec: &ServiceSpec) -> Vec<String> {
    spec.labels.get(PRIVATE_FIELDS_LABEL).and_then(|paths| serde_json::from_str(paths).ok()).unwrap_or_default()
}

/// Returns whether the field at `inner` is the one at `outer` or a part of it.
fn is_within(inner: &str, outer: &str) -> bool {
    inner.strip_prefix(outer).is_some_and(|rest| rest.is_empty() || rest.starts_with('.'))
}

fn is_free_text(field: &str) -> bool {
    HOOK_FIELDS.contains(&field) || FREE_TEXT_FIELDS.iter().any(|part| field.contains(part))
}

fn edit_texts(change: &mut pb::FieldChange, edit: impl Fn(&str) -> String) {
    [&mut change.before, &mut change.after].into_iter().flatten().for_each(|text| *text = edit(text));
}

/// Replaces the longest values first, because they may contain the others.
fn without_values(text: &str, values: &[&str]) -> String {
    let mut values = values.to_vec();
    values.sort_by_key(|value| std::cmp::Reverse(value.len()));
    values.into_iter().fold(text.to_owned(), |text, value| text.replace(value, MASK))
}

/// Masks the side of a change that lacks a stored variable of the other side, because it may have its value instead.
fn mask_moved_values(change: &mut pb::FieldChange) {
    let (Some(before), Some(after)) = (&mut change.before, &mut change.after) else { return };
    let lacks_variable_of = |text: &str, other: &str| variable::names_in(other).any(|name| variable::names_in(text).all(|own| own != name));
    let (hides_before, hides_after) = (lacks_variable_of(before, after), lacks_variable_of(after, before));
    for (text, is_hidden) in [(before, hides_before), (after, hides_after)] {
        if is_hidden {
            MASK.clone_into(text);
        }
    }
}

fn has_placeholder(text: &str) -> bool {
    variable::names_in(text).next().is_some()
}

/// Returns the names and values in the environments of a container and of its hooks.
fn variables(spec: &ServiceSpec) -> impl Iterator<Item = (&str, &str)> {
    let of_hooks = HOOK_FIELDS.into_iter().flat_map(move |field| hooks(spec, field)).flat_map(|hook| &hook.env);
    spec.task.container.env.iter().chain(of_hooks).filter_map(|entry| entry.split_once('='))
}

fn hooks<'s>(spec: &'s ServiceSpec, field: &str) -> &'s [Hook] {
    spec.compose().map_or(&[], |options| if field == POST_START_FIELD { &options.post_start } else { &options.pre_stop })
}

fn describe_hooks(hooks: &[Hook], is_private: &impl Fn(&str) -> bool) -> Option<String> {
    let describe = |Hook { command, env, dir, user }: &Hook| {
        let env: Vec<String> = env.iter().map(|variable| mask_variable(variable, is_private)).collect();
        let (dir, user) = (dir.clone().unwrap_or_default(), user.clone().unwrap_or_default());
        let parts = [("command", command.join(", ")), ("dir", dir), ("env", env.join(", ")), ("user", user)];
        parts.iter().filter(|(_, text)| !text.is_empty()).map(|(key, text)| format!("{key}={text}")).collect::<Vec<_>>().join(" ")
    };
    (!hooks.is_empty()).then(|| hooks.iter().map(describe).collect::<Vec<_>>().join(", "))
}

/// Returns the variables that only the old list has, and those that only the new one has.
fn env_change(old: &[String], new: &[String], is_private: &impl Fn(&str) -> bool) -> (Option<String>, Option<String>) {
    let only = |list: &[String], other: &[String]| -> Vec<String> {
        list.iter().filter(|variable| !other.contains(variable)).map(|variable| mask_variable(variable, is_private)).collect()
    };
    let (removed, added) = (only(old, new), only(new, old));
    if removed.is_empty() && added.is_empty() {
        return (Some("(the same variables)".to_owned()), Some("(in another order)".to_owned()));
    }
    let added = added.into_iter().map(|variable| if removed.contains(&variable) { variable + " (changed)" } else { variable }).collect();
    let join = |list: Vec<String>| (!list.is_empty()).then(|| list.join(", "));
    (join(removed), join(added))
}

fn mask_variable(variable: &str, is_private: &impl Fn(&str) -> bool) -> String {
    let Some((name, value)) = variable.split_once('=').filter(|(_, value)| !value.is_empty()) else { return variable.to_owned() };
    // The placeholder of a stored variable is no secret.
    if variable::names_in(value).next().is_some_and(|stored| variable::placeholder(stored) == value) {
        return variable.to_owned();
    }
    // A connection string names its secret, as in `host=db password=x` or `?token=x`.
    let has_secret_parameter =
        value.split(['?', '&', ';', ' ', ',']).filter_map(|part| part.split_once('=')).any(|(name, _)| is_secret_name(name));
    let is_secret = is_private(name) || is_secret_name(name) || has_secret_parameter || value.contains("PRIVATE KEY");
    format!("{name}={}", if is_secret { MASK.to_owned() } else { mask_urls(value) })
}

fn is_secret_name(name: &str) -> bool {
    let name = name.to_uppercase();
    SECRET_PARTS.iter().any(|part| name.contains(part))
        || name.split(|c: char| !c.is_ascii_alphanumeric()).any(|word| SECRET_WORDS.contains(&word))
}

/// Masks the values of the request headers with secret names that routes or a Traefik label set.
fn mask_headers(field: &str, text: &str) -> String {
    if field.to_lowercase().split_once(HEADER_LABEL).is_some_and(|(_, name)| is_secret_name(name)) {
        return MASK.to_owned();
    }
    let mask_option = |option: &str| {
        let (name, value) = option.split_once(": ").filter(|(name, _)| is_secret_name(name) && !name.contains(','))?;
        // A value with a comma is in quotes, and a quote inside it is doubled.
        let mut is_quoted = name.starts_with('"');
        let end = value.find(|character| {
            is_quoted ^= character == '"';
            character == ',' && !is_quoted
        });
        Some(format!("{}: {MASK}{}", name.trim_start_matches('"'), end.map_or("", |end| &value[end..])))
    };
    let mut parts = text.split(HEADER_OPTION);
    let start = parts.next().unwrap_or_default().to_owned();
    parts.fold(start, |text, option| format!("{text}{HEADER_OPTION}{}", mask_option(option).as_deref().unwrap_or(option)))
}

/// Masks the credentials in all URLs of a text. A password may contain `/` and `@`, so everything
/// up to the last `@` is masked.
fn mask_urls(text: &str) -> String {
    let mask_word = |word: &str| {
        let (scheme, rest) = word.split_once("://")?;
        let (credentials, host) = rest.rsplit_once('@')?;
        let user = credentials.split_once(':').map(|(user, _)| format!("{user}:")).unwrap_or_default();
        Some(format!("{scheme}://{user}{MASK}@{host}"))
    };
    text.split(' ').map(|word| mask_word(word).unwrap_or_else(|| word.to_owned())).collect::<Vec<_>>().join(" ")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn masked(field: &str, old: &[&str], new: &[&str], texts: [&str; 2]) -> String {
        let spec = |env: &[&str]| {
            let mut spec = ServiceSpec::default();
            spec.task.container.env = env.iter().map(ToString::to_string).collect();
            spec
        };
        let mut fields = [pb::FieldChange { field: field.to_owned(), before: Some(texts[0].to_owned()), after: Some(texts[1].to_owned()) }];
        mask_fields(&mut fields, Some(&spec(old)), &spec(new), |name| name == "FROM_FILE");
        let [change] = fields;
        format!("{} -> {}", change.before.unwrap_or_default(), change.after.unwrap_or_default())
    }

    #[test]
    fn secret_values_are_masked_and_their_change_is_visible() {
        for (old, new, expected) in [
            ("LEVEL=1", "LEVEL=2", "LEVEL=1 -> LEVEL=2"),
            ("AUTHOR=a", "AUTHOR=b", "AUTHOR=a -> AUTHOR=b"),
            ("db_password=a, B=c", "db_password=b", "db_password=*** -> db_password=*** (changed)"),
            ("FROM_FILE=a", "FROM_FILE=b", "FROM_FILE=*** -> FROM_FILE=*** (changed)"),
            ("URL=pg://u:a/@b@db/1", "URL=pg://u:c@db/2", "URL=pg://u:***@db/1 -> URL=pg://u:***@db/2"),
            ("DB=Server=db;Pwd=a", "DB=", "DB=*** -> DB="),
        ] {
            assert_eq!(masked(ENV_FIELD, &["SAME=1", old], &["SAME=1", new], [old, new]), expected);
        }
    }

    #[test]
    fn the_variables_and_the_commands_of_hooks_are_masked() {
        let spec = |password: &str| {
            let (command, env) = (vec![format!("load {password} pg://u:inline@db")], vec![format!("ADMIN_PASSWORD={password}")]);
            let (mut spec, hooks) = (ServiceSpec::default(), vec![cluster_types::Hook { command, env, dir: None, user: None }]);
            let options = spec.task.container.compose.get_or_insert_default();
            (options.post_start, options.pre_stop) = (hooks.clone(), hooks);
            spec
        };
        for hook in ["post_start", "pre_stop"] {
            let field = format!("task.container.compose.{hook}");
            let mut fields = [pb::FieldChange { field, before: Some("hunter2".to_owned()), after: Some("hunter3".to_owned()) }];
            mask_fields(&mut fields, Some(&spec("hunter2")), &spec("hunter3"), |_| false);
            let expected = "command=load *** pg://u:***@db env=ADMIN_PASSWORD=***";
            assert_eq!((fields[0].before.as_deref(), &fields[0].after), (Some(expected), &Some(format!("{expected} (changed)"))));
        }
    }

    #[test]
    fn request_headers_with_secret_names_are_masked() {
        let plain = "http://a,request-header=authorization: Bearer one,request-header=x-env: prod, http://b";
        let quoted = r#"http://a,request-header="x-api-key: t,""w"",o",compress"#;
        let expected = "http://a,request-header=authorization: ***,request-header=x-env: prod, http://b \
                        -> http://a,request-header=x-api-key: ***,compress";
        assert_eq!(masked("routes", &[], &[], [plain, quoted]), expected);
        let label = "labels[traefik.http.middlewares.m.headers.customRequestHeaders.Authorization]";
        assert_eq!(masked(label, &[], &[], ["Bearer one", "Bearer two"]), "*** -> *** (changed)");
    }

    #[test]
    fn a_value_is_masked_where_a_stored_variable_takes_its_place_or_leaves_it() {
        let (clear, stored) = ("LICENSE=ab", "LICENSE=${stored:LICENSE}");
        let env = |old, new| masked(ENV_FIELD, &["LEVEL=1", old], &["LEVEL=2", new], ["", ""]);
        assert_eq!(env(clear, stored), "LEVEL=1, LICENSE=*** -> LEVEL=2, LICENSE=${stored:LICENSE}");
        assert_eq!(env(stored, clear), "LEVEL=1, LICENSE=${stored:LICENSE} -> LEVEL=2, LICENSE=***");
        assert_eq!(env("URL=db/ab", "URL=db/${stored:X}"), "LEVEL=1, URL=*** -> LEVEL=2, URL=*** (changed)");
        assert_eq!(masked("task.container.args", &[], &[], ["-p ab", "-p ${stored:X}"]), "*** -> -p ${stored:X}");
        assert_eq!(masked("task.container.args", &[], &[], ["a ${stored:X}", "b ${stored:X}"]), "a ${stored:X} -> b ${stored:X}");
    }

    #[test]
    fn the_fields_that_are_marked_as_private_are_masked_on_both_sides() {
        let (mut marked, labels) = (ServiceSpec::default(), [("a.b", "x hunter2"), ("plain", "1")]);
        marked.labels = labels.map(|(key, value)| (key.to_owned(), value.to_owned())).into();
        marked.task.container.user = Some("hunter2".to_owned());
        mark_private_fields(&mut marked, &["hunter2", "1"].map(str::to_owned));
        assert_eq!(marked.labels[PRIVATE_FIELDS_LABEL], r#"["labels.a.b","task.container.user"]"#);
        let change =
            |field: &str| pb::FieldChange { field: field.to_owned(), before: Some("old".to_owned()), after: Some("new".to_owned()) };
        let mut fields = ["labels[a.b]", "labels.a.b", "task.container.user", "labels.plain"].map(change);
        mask_fields(&mut fields, Some(&marked), &ServiceSpec::default(), |_| false);
        assert_eq!(fields.map(|change| change.before.unwrap()), ["***", "***", "***", "old"]);
    }

    #[test]
    fn a_secret_is_also_masked_in_the_command() {
        assert_eq!(masked("task.container.args", &["PASS=hunter2"], &["PASS=hunter3"], ["hunter2", "hunter3"]), "*** -> *** (changed)");
    }
}
