//! Prints a project as `docker compose config` does. Dollar signs are doubled so that Compose can
//! load the output again.

mod yaml;

use serde_json::{Map, Value, json};

use crate::model::Project;
use crate::read::EXTENSIONS;

impl Project {
    /// Returns the output of `docker compose config --format json`.
    #[must_use]
    pub fn to_json(&self) -> Value {
        let mut project = prepare_output(self.to_value(), false);
        if let Value::Object(map) = &mut project {
            map.remove("models");
            map.extend(self.extensions.iter().map(|(key, value)| (key.clone(), prepare_output(value.clone(), false))));
        }
        project
    }

    /// Returns the output of `docker compose config`.
    #[must_use]
    pub fn to_yaml(&self) -> String {
        let mut project = self.to_value();
        for service in entries(&mut project, "services") {
            ["command", "entrypoint"].iter().for_each(|key| drop_if(service, key, &Value::Null));
            if let Some(Value::Object(deploy)) = service.get_mut("deploy") {
                ["resources", "placement"].iter().for_each(|key| drop_if(deploy, key, &json!({})));
            }
        }
        entries(&mut project, "networks").for_each(|network| drop_if(network, "ipam", &json!({})));
        yaml::print(&prepare_output(project, true))
    }

    /// Serializes the project. For a config that comes from a variable, only the variable's name is
    /// included.
    fn to_value(&self) -> Value {
        let mut project = serde_json::to_value(self).unwrap_or_default();
        entries(&mut project, "configs")
            .filter(|config| config.contains_key("environment"))
            .for_each(|config| drop(config.remove("content")));
        project
    }
}

/// Formats JSON as a Compose file in which nothing is interpolated.
#[must_use]
pub fn print_file(project: &Value) -> String {
    fn escape(value: &Value) -> Value {
        match value {
            Value::String(text) => Value::String(text.replace('$', "$$")),
            Value::Array(list) => list.iter().map(escape).collect(),
            Value::Object(map) => Value::Object(map.iter().map(|(key, value)| (key.clone(), escape(value))).collect()),
            other => other.clone(),
        }
    }
    yaml::print(&escape(project))
}

/// Returns the maps in the top-level section `key`.
fn entries<'p>(project: &'p mut Value, key: &str) -> impl Iterator<Item = &'p mut Map<String, Value>> {
    let section = project.get_mut(key).and_then(Value::as_object_mut);
    section.into_iter().flat_map(|section| section.iter_mut()).filter_map(|(_, entry)| entry.as_object_mut())
}

fn drop_if(map: &mut Map<String, Value>, key: &str, nothing: &Value) {
    if map.get(key) == Some(nothing) {
        map.remove(key);
    }
}

/// Doubles dollar signs, prints whole floats as integers, and restores the `x-` keys if
/// `extensions` is set or drops them otherwise.
fn prepare_output(value: Value, extensions: bool) -> Value {
    match value {
        Value::String(text) => Value::String(text.replace('$', "$$")),
        Value::Array(list) => Value::Array(list.into_iter().map(|item| prepare_output(item, extensions)).collect()),
        Value::Object(mut map) => {
            if let Some(Value::Object(more)) = map.remove(EXTENSIONS).filter(|_| extensions) {
                map.extend(more);
            }
            Value::Object(map.into_iter().map(|(key, value)| (key.replace('$', "$$"), prepare_output(value, extensions))).collect())
        }
        Value::Number(number) if number.is_f64() => {
            let whole = number.as_f64().and_then(|number| crate::yaml::number(number).parse::<i64>().ok());
            whole.map_or(Value::Number(number), Value::from)
        }
        other => other,
    }
}
