//! Prints a project as `docker compose config` does, so that Compose reads it again: each dollar becomes two.

mod yaml;

use serde_json::{Map, Value, json};

use crate::model::Project;
use crate::read::EXTENSIONS;

impl Project {
    /// What `docker compose config --format json` prints.
    #[must_use]
    pub fn to_json(&self) -> Value {
        let mut project = tidy(self.plain(), false);
        if let Value::Object(map) = &mut project {
            map.remove("models");
            map.extend(self.extensions.iter().map(|(key, value)| (key.clone(), tidy(value.clone(), false))));
        }
        project
    }

    /// What `docker compose config` prints.
    #[must_use]
    pub fn to_yaml(&self) -> String {
        let mut project = self.plain();
        for service in entries(&mut project, "services") {
            ["command", "entrypoint"].iter().for_each(|key| drop_if(service, key, &Value::Null));
            if let Some(Value::Object(deploy)) = service.get_mut("deploy") {
                ["resources", "placement"].iter().for_each(|key| drop_if(deploy, key, &json!({})));
            }
        }
        entries(&mut project, "networks").for_each(|network| drop_if(network, "ipam", &json!({})));
        yaml::print(&tidy(project, true))
    }

    /// The text that a config has from a variable is not printed: the variable is.
    fn plain(&self) -> Value {
        let mut project = serde_json::to_value(self).unwrap_or_default();
        entries(&mut project, "configs")
            .filter(|config| config.contains_key("environment"))
            .for_each(|config| drop(config.remove("content")));
        project
    }
}

/// The maps below a key.
fn entries<'p>(project: &'p mut Value, key: &str) -> impl Iterator<Item = &'p mut Map<String, Value>> {
    let section = project.get_mut(key).and_then(Value::as_object_mut);
    section.into_iter().flat_map(|section| section.iter_mut()).filter_map(|(_, entry)| entry.as_object_mut())
}

fn drop_if(map: &mut Map<String, Value>, key: &str, nothing: &Value) {
    if map.get(key) == Some(nothing) {
        map.remove(key);
    }
}

/// Doubles dollars, prints whole numbers without a point, and puts `x-` keys where they were, or leaves them out.
fn tidy(value: Value, extensions: bool) -> Value {
    match value {
        Value::String(text) => Value::String(text.replace('$', "$$")),
        Value::Array(list) => Value::Array(list.into_iter().map(|item| tidy(item, extensions)).collect()),
        Value::Object(mut map) => {
            if let Some(Value::Object(more)) = map.remove(EXTENSIONS).filter(|_| extensions) {
                map.extend(more);
            }
            Value::Object(map.into_iter().map(|(key, value)| (key.replace('$', "$$"), tidy(value, extensions))).collect())
        }
        Value::Number(number) if number.is_f64() => {
            let whole = number.as_f64().and_then(|number| crate::yaml::number(number).parse::<i64>().ok());
            whole.map_or(Value::Number(number), Value::from)
        }
        other => other,
    }
}
