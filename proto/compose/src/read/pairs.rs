//! Reads string maps: environment variables, labels and options. Most may also be written as a list
//! of `NAME=value`.

use super::{Reader, join};
use crate::diagnostic::Diagnostic;
use crate::node::{Map, Node, Value};
use crate::schema::Schema;
use crate::value::{TEXT_OR_NUMBER, scalar_to_string};

impl Reader<'_> {
    /// Reads a map or a list of pairs. A name without a value gets `missing`.
    pub(super) fn pairs(&mut self, node: Node, missing: &Value, path: &str) -> Node {
        let pairs: Map = match &node.value {
            Value::Map(map) => map.iter().map(|(name, value)| (name.clone(), self.text(value, missing, &join(path, name)))).collect(),
            Value::List(list) => {
                list.iter().enumerate().filter_map(|(index, item)| self.pair(item, missing, &format!("{path}[{index}]"))).collect()
            }
            _ => return self.reject_type(&node, "a map", "use a map, or a list of NAME=value", path),
        };
        node.with(Value::Map(pairs))
    }

    fn text(&mut self, value: &Node, missing: &Value, path: &str) -> Node {
        let value = self.interpolate(value.clone(), path);
        match scalar_to_string(&value.value) {
            Some(text) => {
                if let (Value::Int(_) | Value::Float(_), Some(written)) = (&value.value, &value.written) {
                    let warning =
                        Diagnostic::new(format!("{written} is interpreted as \"{text}\" in {path}")).at(value.location()).with_path(path);
                    self.report.warning(warning.help(format!("write \"{written}\" in quotes to keep it unchanged")));
                }
                value.with(Value::Text(text))
            }
            None if value.value == Value::Null => value.with(missing.clone()),
            None => self.reject_type(&value, "a string", "put the value in quotes", path),
        }
    }

    fn pair(&mut self, item: &Node, missing: &Value, path: &str) -> Option<(String, Node)> {
        let item = self.interpolate(item.clone(), path);
        let Some(text) = item.text() else {
            let help = item.map().and_then(suggest_pair).unwrap_or_else(|| "put the value in quotes".to_owned());
            self.reject_type(&item, "NAME=value", &help, path);
            return None;
        };
        let (name, value) = text.split_once('=').map_or((text, missing.clone()), |(name, value)| (name, Value::Text(value.to_owned())));
        if name.ends_with(char::is_whitespace) {
            self.reject(&item, format!("the name \"{name}\" ends in a space in {path}"), None, path);
        }
        Some((name.to_owned(), item.child(value)))
    }

    /// Reads a map whose values are strings or numbers. The list form is not allowed.
    pub(super) fn options(&mut self, node: Node, path: &str) -> Node {
        let mut node = self.map(node, &Schema::Scalar(&TEXT_OR_NUMBER), path);
        let options = node.map_mut().into_iter().flat_map(|map| map.values_mut());
        options.filter(|option| option.value == Value::Null).for_each(|option| option.value = Value::Text(String::new()));
        node
    }
}

/// Suggests `name=value` for a list item written as `- name: value`, which YAML parses as a map.
fn suggest_pair(map: &Map) -> Option<String> {
    let (name, value) = map.first_key_value()?;
    Some(format!("did you mean \"{name}={}\"?", scalar_to_string(&value.value)?))
}
