//! The `traefik.*` labels of a service and its containers. Tracks which labels were read, so that
//! none is silently ignored.

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};
use std::str::FromStr;

use cluster_types::ServiceSpec;

const LABEL_PREFIX: &str = "traefik.";

/// The Traefik labels of one service.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct LabelSet {
    pub(super) service: String,
    /// Maps each key, in lower case and without `traefik.`, to its value and whether it has been
    /// read.
    labels: BTreeMap<String, (String, Cell<bool>)>,
}

impl LabelSet {
    pub(super) fn of(spec: &ServiceSpec) -> Self {
        let ours = |(key, value): (&String, &String)| {
            Some((key.to_lowercase().strip_prefix(LABEL_PREFIX)?.to_owned(), (value.trim().to_owned(), false.into())))
        };
        Self { service: spec.name.clone(), labels: spec.task.container.labels.iter().chain(&spec.labels).filter_map(ours).collect() }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.labels.is_empty()
    }

    pub(super) fn get(&self, key: &str) -> Option<&str> {
        let (value, is_read) = self.labels.get(key)?;
        is_read.set(true);
        Some(value)
    }

    /// Returns the value of `traefik.enable` if it disables the other labels.
    pub(super) fn disabling_value(&self) -> Option<&str> {
        self.get("enable").filter(|word| !["true", "t", "1"].contains(&word.to_lowercase().as_str()))
    }

    /// Returns the keys and values that define a middleware. Does not mark any label as read.
    pub(super) fn middleware(&self, name: &str) -> Vec<(&str, &str)> {
        self.keys(&format!("http.middlewares.{name}.")).map(|key| (key, self.labels[key].0.as_str())).collect()
    }

    /// Returns the names of the middlewares that routers and chains expect to find in labels.
    pub(super) fn used_middlewares(&self) -> Vec<String> {
        let names = self.keys("http.").filter(|key| key.ends_with(".middlewares")).flat_map(|key| self.list(key));
        names.filter(|name| !name.ends_with("@file")).map(|name| super::without_provider(&name).to_lowercase()).collect()
    }

    pub(super) fn flag(&self, key: &str) -> Option<bool> {
        self.get(key).map(|value| !["false", "f", "0"].contains(&value.to_lowercase().as_str()))
    }

    pub(super) fn number<T: FromStr>(&self, key: &str) -> Result<Option<T>, String> {
        self.get(key)
            .map(|value| value.parse().map_err(|_| format!("{LABEL_PREFIX}{key}: `{value}` is not a number in the allowed range")))
            .transpose()
    }

    pub(super) fn list(&self, key: &str) -> Vec<String> {
        list(self.get(key).unwrap_or_default())
    }

    /// Returns the labels whose key starts with `front`, with that prefix removed.
    pub(super) fn with_prefix<'a>(&'a self, front: &str) -> Vec<(&'a str, &'a str)> {
        self.keys(front).filter_map(|key| Some((&key[front.len()..], self.get(key)?))).collect()
    }

    /// Returns the distinct key segments that follow `front`. Does not mark any label as read.
    pub(super) fn names(&self, front: &str) -> Vec<String> {
        let front = format!("{front}.");
        let names: BTreeSet<&str> = self.keys(&front).filter_map(|key| key[front.len()..].split('.').next()).collect();
        names.into_iter().map(ToOwned::to_owned).collect()
    }

    /// Returns the full keys that start with `front` and have not been read.
    pub(super) fn unread(&self, front: &str) -> Vec<String> {
        self.keys(front).filter(|key| !self.labels[*key].1.get()).map(|key| format!("{LABEL_PREFIX}{key}")).collect()
    }

    fn keys<'a>(&'a self, front: &str) -> impl Iterator<Item = &'a str> {
        self.labels.range(front.to_owned()..).map(|(key, _)| key.as_str()).take_while(move |key| key.starts_with(front))
    }
}

pub(super) fn list(value: &str) -> Vec<String> {
    value.split(',').map(str::trim).filter(|word| !word.is_empty()).map(ToOwned::to_owned).collect()
}
