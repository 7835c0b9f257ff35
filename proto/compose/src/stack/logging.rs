//! Converts a service's logging configuration.

use std::collections::BTreeMap;

use cluster_types::logging::TAG_FIELDS;
use cluster_types::{LogDriver, Logging};

use super::Converter;
use crate::model;

impl Converter<'_> {
    /// Converts `logging`. Unsupported drivers and options only produce a note, because the logs
    /// are still kept on the hosts.
    pub(super) fn logging(&mut self, path: &str, logging: Option<&model::Logging>) -> Logging {
        let Some(logging) = logging else { return Logging::default() };
        let path = format!("{path}.logging");
        let driver = if logging.driver.is_empty() { Some(LogDriver::default()) } else { LogDriver::from_name(&logging.driver) };
        let Some(driver) = driver else {
            let options = if logging.options.is_empty() { "" } else { ", so logging.options is ignored" };
            let driver = &logging.driver;
            let what = format!("the logging driver {driver} is not supported{options}: logs are kept on the hosts; see `cluster logs`");
            self.note(&format!("{path}.driver"), what);
            return Logging::default();
        };
        let mut options = BTreeMap::new();
        for (option, value) in &logging.options {
            let path = format!("{path}.options.{option}");
            if !driver.supports_option(option) {
                if !is_usual_behavior(option, value) {
                    self.note(&path, format!("the option {option} is ignored by the logging driver {}", driver.as_str()));
                }
            } else if option != "tag" {
                options.insert(option.clone(), value.clone());
            } else if let Some(tag) = tag(value) {
                options.insert(option.clone(), tag);
            } else {
                let fields = TAG_FIELDS.join(", ");
                self.note(&path, format!("the logging option tag is ignored, and the task name is used: a tag can contain only {fields}"));
            }
        }
        // Without options, `json-file` is the same as the default driver.
        if options.is_empty() && driver == LogDriver::JsonFile { Logging::default() } else { Logging { driver, options } }
    }
}

/// Returns whether an option asks for what every driver does. Drivers forward lines from the local
/// log, so they never block a container.
fn is_usual_behavior(option: &str, value: &str) -> bool {
    matches!((option, value), ("mode", "non-blocking") | ("fluentd-async" | "fluentd-async-connect", "true") | ("compress", "false"))
}

/// Removes the spaces around the fields of a tag's template. Returns `None` if the template uses
/// anything other than the known fields.
fn tag(template: &str) -> Option<String> {
    let mut parts = template.split("{{");
    let mut tag = parts.next()?.to_owned();
    for part in parts {
        let (field, text) = part.split_once("}}").filter(|(field, _)| TAG_FIELDS.contains(&field.trim()))?;
        tag.extend(["{{", field.trim(), "}}", text]);
    }
    Some(tag)
}
