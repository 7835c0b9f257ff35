//! Converts a service's logging configuration.

use std::collections::BTreeMap;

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
            let what =
                format!("the logging driver {} is not supported: logs are kept on the hosts; see `cluster service logs`", logging.driver);
            self.note(&format!("{path}.driver"), what);
            return Logging::default();
        };
        let mut options = BTreeMap::new();
        for (option, value) in &logging.options {
            if driver.supports_option(option) {
                options.insert(option.clone(), value.clone());
            } else {
                self.note(
                    &format!("{path}.options.{option}"),
                    format!("the option {option} is ignored by the logging driver {}", driver.as_str()),
                );
            }
        }
        // Without options, `json-file` is the same as the default driver.
        if options.is_empty() && driver == LogDriver::JsonFile { Logging::default() } else { Logging { driver, options } }
    }
}
