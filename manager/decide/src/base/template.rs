//! Expands Docker's templates in specs, such as `{{.Task.Slot}}` and `{{.Node.Hostname}}`, for each
//! task. Used when a task is sent to its node, and by validation.
//!
//! Only Docker's fields are expanded. Any other text in double braces is passed to the container
//! unchanged.

use std::borrow::Cow;

use cluster_types::{ContainerSpec, MountKind, Node, ServiceId, ServiceSpec, Task};

/// The supported fields. A label is selected by appending its key, or with
/// `index .Service.Labels "a.b"` if the key contains a dot.
const FIELDS: [&str; 11] = [
    ".Service.ID",
    ".Service.Name",
    ".Service.Labels",
    ".Node.ID",
    ".Node.Hostname",
    ".Node.Labels",
    ".Node.Platform.OS",
    ".Node.Platform.Architecture",
    ".Task.ID",
    ".Task.Name",
    ".Task.Slot",
];

/// The task, service and node that a template is expanded for.
#[derive(Clone, Copy)]
pub(crate) struct TemplateContext<'a> {
    pub(crate) service: ServiceId,
    pub(crate) spec: &'a ServiceSpec,
    pub(crate) task: &'a Task,
    pub(crate) node: Option<&'a Node>,
}

/// The values of the fields that are not part of a spec or of a node.
pub(crate) struct TaskFields<'a> {
    pub(crate) service: &'a str,
    pub(crate) task: &'a str,
    /// The task's slot number, or its node ID for a global service.
    pub(crate) slot: &'a str,
}

/// Evaluates the expression inside a pair of double braces, if it names a field. As in Docker, a
/// missing label is an empty string.
pub(crate) fn evaluate(inside: &str, spec: &ServiceSpec, node: Option<&Node>, fields: &TaskFields<'_>) -> Option<String> {
    let Field { name, key } = Field::parse(inside)?;
    let label = |labels: Option<&std::collections::BTreeMap<String, String>>| labels?.get(key).cloned();
    Some(match (name, key) {
        (".Service.ID", "") => fields.service.to_owned(),
        (".Service.Name", "") => spec.name.clone(),
        (".Service.Labels", _) => label(Some(&spec.labels)).unwrap_or_default(),
        (".Node.ID", "") => node.map(|node| node.id.to_string()).unwrap_or_default(),
        (".Node.Hostname", "") => node.map(|node| node.description.hostname.clone()).unwrap_or_default(),
        (".Node.Labels", _) => label(node.map(|node| &node.spec.labels)).unwrap_or_default(),
        (".Node.Platform.OS", "") => node.map(|node| node.description.platform.os.clone()).unwrap_or_default(),
        (".Node.Platform.Architecture", "") => node.map(|node| node.description.platform.arch.clone()).unwrap_or_default(),
        (".Task.ID", "") => fields.task.to_owned(),
        (".Task.Name", "") => format!("{}.{}.{}", spec.name, fields.slot, fields.task),
        (".Task.Slot", "") => fields.slot.to_owned(),
        _ => return None,
    })
}

impl TemplateContext<'_> {
    /// Expands the templates in a text.
    pub(crate) fn fill<'t>(&self, text: &'t str) -> Cow<'t, str> {
        replace(text, |inside| self.value(inside))
    }

    /// Evaluates the expression inside a pair of double braces, if it names a field.
    pub(crate) fn value(&self, inside: &str) -> Option<String> {
        let slot = match (self.task.slot, self.node) {
            (0, Some(node)) => node.id.to_string(),
            (slot, _) => slot.to_string(),
        };
        let (service, task) = (self.service.to_string(), self.task.id.to_string());
        evaluate(inside, self.spec, self.node, &TaskFields { service: &service, task: &task, slot: &slot })
    }

    /// Returns the task's container spec with all templates expanded.
    pub(crate) fn container(&self, container: &ContainerSpec) -> ContainerSpec {
        let mut container = container.clone();
        visit_templated(&mut container, |text| {
            if let Cow::Owned(filled) = self.fill(text) {
                *text = filled;
            }
        });
        container
    }
}

/// Visits the container fields that may contain templates: those that Docker allows, plus labels.
fn visit_templated(container: &mut ContainerSpec, mut visit: impl FnMut(&mut String)) {
    container.env.iter_mut().chain(&mut container.hostname).chain(container.labels.values_mut()).for_each(&mut visit);
    for mount in &mut container.mounts {
        visit(&mut mount.target);
        match &mut mount.kind {
            MountKind::Bind { source } => visit(source),
            MountKind::Volume(volume) => visit(&mut volume.name),
            MountKind::Tmpfs { .. } => {}
        }
    }
}

/// Returns whether a container spec contains any template.
pub(crate) fn has_templates(container: &ContainerSpec) -> bool {
    let fixed = container.env.iter().chain(&container.hostname).chain(container.labels.values());
    let mounts = container.mounts.iter().flat_map(|mount| {
        let source = match &mount.kind {
            MountKind::Bind { source } => Some(source),
            MountKind::Volume(volume) => Some(&volume.name),
            MountKind::Tmpfs { .. } => None,
        };
        [Some(&mount.target), source].into_iter().flatten()
    });
    fixed.chain(mounts).any(|text| has_field(text))
}

/// Returns whether a text references a template field.
pub(crate) fn has_field(text: &str) -> bool {
    expressions(text).any(|inside| Field::parse(inside).is_some())
}

/// Returns whether a text depends on the task's node.
pub(crate) fn references_node(text: &str) -> bool {
    expressions(text).filter_map(Field::parse).any(|field| field.name.starts_with(".Node"))
}

/// Expands a text with placeholder values.
pub(crate) fn sample(text: &str) -> Cow<'_, str> {
    replace(text, |inside| Field::parse(inside).map(|_| "1".to_owned()))
}

/// Returns an error if a text references an unknown field of `.Service`, `.Node` or `.Task`.
pub(crate) fn problem(text: &str) -> Option<String> {
    let is_ours = |inside: &&str| {
        [".Service", ".Node", ".Task"].iter().any(|noun| inside.trim_start_matches("index ").trim_start().starts_with(noun))
    };
    let unknown = expressions(text).filter(is_ours).find(|inside| Field::parse(inside).is_none())?;
    Some(format!("uses the unknown template field {{{{{unknown}}}}}: valid fields are {}", FIELDS.join(", ")))
}

/// A template field, with the key if it selects a label.
struct Field<'t> {
    name: &'static str,
    key: &'t str,
}

impl<'t> Field<'t> {
    /// Parses `.Task.Slot`, `.Service.Labels.tier` or `index .Service.Labels "com.example.tier"`.
    fn parse(inside: &'t str) -> Option<Self> {
        let (path, key) = match inside.strip_prefix("index ") {
            Some(rest) => rest.trim().split_once(' ').map(|(path, key)| (path, quoted(key)))?,
            None => (inside, None),
        };
        let named = FIELDS.into_iter().find_map(|name| Some((name, path.strip_prefix(name)?)));
        match (named?, key) {
            ((name, ""), Some(key)) if name.ends_with(".Labels") => Some(Self { name, key }),
            ((name, ""), None) if !name.ends_with(".Labels") => Some(Self { name, key: "" }),
            ((name, rest), None) if name.ends_with(".Labels") => rest.strip_prefix('.').map(|key| Self { name, key }),
            _ => None,
        }
    }
}

/// Returns the text between quotes.
pub(crate) fn quoted(text: &str) -> Option<&str> {
    let text = text.trim();
    ['"', '`'].into_iter().find_map(|quote| text.strip_prefix(quote)?.strip_suffix(quote))
}

/// Returns the expressions inside all double braces.
fn expressions(text: &str) -> impl Iterator<Item = &str> {
    text.split("{{").skip(1).filter_map(|rest| Some(trim_expression(rest.split_once("}}")?.0)))
}

/// Removes whitespace and the `-` trim markers from an expression.
fn trim_expression(inside: &str) -> &str {
    inside.trim_start_matches('-').trim_end_matches('-').trim()
}

/// Replaces each pair of double braces for whose expression `with` returns a value.
pub(crate) fn replace(text: &str, mut with: impl FnMut(&str) -> Option<String>) -> Cow<'_, str> {
    let mut filled = String::new();
    let (mut done, mut from) = (0, 0);
    while let Some(begin) = text[from..].find("{{").map(|at| from + at) {
        let Some(end) = text[begin..].find("}}").map(|at| begin + at + 2) else { break };
        from = begin + 2;
        let Some(value) = with(trim_expression(&text[begin + 2..end - 2])) else { continue };
        let before = &text[done..begin];
        filled.push_str(if text[begin + 2..].starts_with("- ") { before.trim_end() } else { before });
        filled.push_str(&value);
        let after = &text[end..];
        let cut = if text[..end - 2].ends_with(" -") { after.len() - after.trim_start().len() } else { 0 };
        (done, from) = (end + cut, end + cut);
    }
    if done == 0 { Cow::Borrowed(text) } else { Cow::Owned(filled + &text[done..]) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::samples::{WEB, add_node, add_service, add_task, node_id, spec, task_id};
    use cluster_state::State;
    use cluster_types::*;
    use proptest::prelude::*;

    fn filled(text: &str) -> String {
        let mut state = State::default();
        add_node(&mut state, 7, NodeState::Ready, 0);
        let mut node = Node::clone(state.view().node(node_id(7)).unwrap());
        node.description.hostname = "n7".to_owned();
        node.spec.labels = [("zone".to_owned(), "b".to_owned())].into();
        let spec = ServiceSpec { labels: [("com.tier".to_owned(), "web".to_owned())].into(), ..spec() };
        add_service(&mut state, spec.clone());
        add_task(&mut state, 1, 3, Some(7), TaskState::Running, DesiredState::Running);
        let view = state.view();
        TemplateContext { service: WEB, spec: &spec, task: view.task(task_id(1)).unwrap(), node: Some(&node) }.fill(text).into_owned()
    }

    #[test]
    fn fields_are_expanded_and_other_text_is_unchanged() {
        for (text, want) in [
            ("{{.Service.Name}}-{{ .Task.Slot }}", "web-3".to_owned()),
            ("{{.Node.Hostname}}/{{.Node.Labels.zone}}{{.Node.Labels.none}}", "n7/b".to_owned()),
            (r#"{{index .Service.Labels "com.tier"}}"#, "web".to_owned()),
            ("a {{- .Task.Slot -}} b", "a3b".to_owned()),
            ("{{.Task.Name}}", format!("web.3.{}", task_id(1))),
            ("{{ $labels.instance }} {{.Alert}} {{", "{{ $labels.instance }} {{.Alert}} {{".to_owned()),
            ("{{{.Task.Slot}}}", "{{{.Task.Slot}}}".to_owned()),
        ] {
            assert_eq!(filled(text), want, "{text}");
        }
    }

    #[test]
    fn an_unknown_field_is_reported_with_the_valid_fields() {
        assert!(
            problem("x{{.Task.Slots}}")
                .is_some_and(|problem| problem.contains("{{.Task.Slots}}") && problem.ends_with(".Task.Name, .Task.Slot"))
        );
        assert_eq!(problem("{{.Task.Slot}} {{.Values.x}} {{ range . }}"), None);
        assert!(problem("{{.Service.Labels}}").is_some());
    }

    proptest! {
        #[test]
        fn arbitrary_text_never_panics(text in r#"[{}. \-"a-zT]{0,40}"#) {
            let _ = (filled(&text), problem(&text), has_field(&text));
        }
    }
}
