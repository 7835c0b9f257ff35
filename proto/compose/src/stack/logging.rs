//! Where the output of a service goes.

use std::collections::BTreeMap;

use cluster_types::{LogDriver, Logging};

use super::Maker;
use crate::model;

impl Maker<'_> {
    /// Drivers and options that there are not leave the log where it can be read: on the hosts.
    pub(super) fn logging(&mut self, path: &str, logging: Option<&model::Logging>) -> Logging {
        let Some(logging) = logging else { return Logging::default() };
        let path = format!("{path}.logging");
        let driver = if logging.driver.is_empty() { Some(LogDriver::default()) } else { LogDriver::named(&logging.driver) };
        let Some(driver) = driver else {
            let what = format!("there is no log driver {} here: logs are kept on the hosts; see `cluster service logs`", logging.driver);
            self.note(&format!("{path}.driver"), what);
            return Logging::default();
        };
        let mut options = BTreeMap::new();
        for (option, value) in &logging.options {
            if driver.knows(option) {
                options.insert(option.clone(), value.clone());
            } else {
                self.note(
                    &format!("{path}.options.{option}"),
                    format!("{option} has no effect here with the log driver {}", driver.word()),
                );
            }
        }
        // With nothing to say, both names of the usual driver mean the same.
        if options.is_empty() && driver == LogDriver::JsonFile { Logging::default() } else { Logging { driver, options } }
    }
}
