//! The value of an `x-` key or of an equivalent label, with its name and its source path.
//!
//! Scalars are kept as text, because a number or a boolean is a string if it comes from a variable
//! or a label.

use std::collections::BTreeMap;
use std::time::Duration;

use serde_json::Value;

use crate::suggest;

/// The maximum number of characters of a value that an error quotes.
const MAX_QUOTED_CHARS: usize = 60;

/// A value in the Compose files.
#[derive(Debug, Clone)]
pub(super) struct Setting {
    /// The name as the user wrote it, such as `x-schedule.overlap` or `cluster.overlap`.
    pub(super) name: String,
    /// The path in the project, which determines the source location.
    pub(super) path: String,
    pub(super) content: Content,
}

#[derive(Debug, Clone)]
pub(super) enum Content {
    /// A scalar. Null is the empty string.
    Text(String),
    List(Vec<Setting>),
    Map(BTreeMap<String, Setting>),
}

/// The reason why a value is rejected.
#[derive(Debug)]
pub(super) struct InvalidSetting {
    pub(super) path: String,
    pub(super) what: String,
    pub(super) help: String,
}

/// The entries of a setting that is a map. The main entry is required.
pub(super) struct Entries<'s> {
    pub(super) main: &'s Setting,
    map: Option<&'s BTreeMap<String, Setting>>,
}

impl<'s> Entries<'s> {
    pub(super) fn get(&self, key: &str) -> Option<&'s Setting> {
        self.map?.get(key)
    }
}

impl Setting {
    pub(super) fn from_json(name: &str, path: &str, value: &Value) -> Self {
        let content = match value {
            Value::Null => Content::Text(String::new()),
            Value::String(text) => Content::Text(text.clone()),
            Value::Bool(_) | Value::Number(_) => Content::Text(value.to_string()),
            Value::Array(list) => {
                let item = |(index, value): (usize, &Value)| Self::from_json(name, &format!("{path}[{index}]"), value);
                Content::List(list.iter().enumerate().map(item).collect())
            }
            Value::Object(map) => {
                let entry = |key: &str, value: &Value| Self::from_json(&format!("{name}.{key}"), &format!("{path}.{key}"), value);
                Content::Map(map.iter().map(|(key, value)| (key.clone(), entry(key, value))).collect())
            }
        };
        Self { name: name.to_owned(), path: path.to_owned(), content }
    }

    pub(super) fn invalid(&self, why: &str, help: &str) -> InvalidSetting {
        InvalidSetting { path: self.path.clone(), what: format!("invalid {}: {why}", self.name), help: help.to_owned() }
    }

    /// Returns the text of a scalar that is not blank. `help` describes the valid values.
    pub(super) fn text(&self, help: &str) -> Result<&str, InvalidSetting> {
        match &self.content {
            Content::Text(text) if text.trim().is_empty() => Err(self.invalid("it is empty", help)),
            Content::Text(text) => Ok(text.trim()),
            Content::List(_) => Err(self.invalid("it cannot be a list", help)),
            Content::Map(_) => Err(self.invalid("it cannot be a map", help)),
        }
    }

    /// Parses a scalar. `help` describes the valid values.
    pub(super) fn read<T>(&self, help: &str, parse: impl FnOnce(&str) -> Option<T>) -> Result<T, InvalidSetting> {
        let text = self.text(help)?;
        parse(text).ok_or_else(|| self.invalid(&quote(text), help))
    }

    pub(super) fn duration(&self) -> Result<Duration, InvalidSetting> {
        self.read("use a duration such as 30s, 1m30s or 2h", parse_duration)
    }

    pub(super) fn one_of<T: Copy>(&self, choices: &[(&str, T)]) -> Result<T, InvalidSetting> {
        let words: Vec<&str> = choices.iter().map(|(word, _)| *word).collect();
        self.read(&format!("use {}", words.join(" or ")), |text| choices.iter().find(|(word, _)| *word == text).map(|(_, value)| *value))
    }

    /// Returns the items of a list, or else the value itself.
    pub(super) fn items(&self) -> &[Self] {
        if let Content::List(items) = &self.content { items } else { std::slice::from_ref(self) }
    }

    /// Reads a map with the entry `main` and any of the entries `optional`. A value that is not a
    /// map is the short syntax for the main entry.
    pub(super) fn entries(&self, main: &str, optional: &[&str]) -> Result<Entries<'_>, InvalidSetting> {
        let Content::Map(_) = &self.content else { return Ok(Entries { main: self, map: None }) };
        let map = self.map(&[&[main], optional].concat())?;
        let entry = map.get(main).ok_or_else(|| self.invalid(&format!("the key \"{main}\" is missing"), &format!("add \"{main}\"")))?;
        Ok(Entries { main: entry, map: Some(map) })
    }

    /// Reads a map that has no other keys than `allowed`.
    pub(super) fn map(&self, allowed: &[&str]) -> Result<&BTreeMap<String, Self>, InvalidSetting> {
        let Content::Map(map) = &self.content else {
            return Err(self.invalid("it must be a map", &format!("allowed keys: {}", allowed.join(", "))));
        };
        if let Some((key, entry)) = map.iter().find(|(key, _)| !allowed.contains(&key.as_str())) {
            let help = suggest::did_you_mean(key, allowed.iter().copied());
            return Err(InvalidSetting {
                path: entry.path.clone(),
                what: format!("unknown key {} in {}", quote(key), self.name),
                help: help.unwrap_or_else(|| format!("allowed keys: {}", allowed.join(", "))),
            });
        }
        Ok(map)
    }
}

/// Quotes the start of a value.
pub(super) fn quote(text: &str) -> String {
    let start: String = text.chars().take(MAX_QUOTED_CHARS).collect();
    format!("\"{start}{}\"", if start.len() < text.len() { "…" } else { "" })
}

pub(super) fn parse_duration(text: &str) -> Option<Duration> {
    cluster_types::duration::parse(text).ok().filter(|duration| *duration <= cluster_types::limits::MAX_DURATION)
}

/// Parses a boolean, including the YAML 1.1 spellings that Compose accepts.
pub(super) fn parse_bool(text: &str) -> Option<bool> {
    match text.to_ascii_lowercase().as_str() {
        "true" | "y" | "yes" | "on" => Some(true),
        "false" | "n" | "no" | "off" => Some(false),
        _ => None,
    }
}
