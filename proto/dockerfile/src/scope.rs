//! The variables of a stage, in the order of their first definition.

use std::collections::BTreeMap;

use crate::budget::size_of_strings;
use crate::limits::MAX_VARIABLES;

/// Variables with their values.
#[derive(Debug, Clone, Default)]
pub(crate) struct Scope {
    entries: Vec<(String, String)>,
    /// The index of each name in `entries`.
    positions: BTreeMap<String, usize>,
}

impl Scope {
    pub(crate) fn get(&self, name: &str) -> Option<&String> {
        self.positions.get(name).map(|position| &self.entries[*position].1)
    }

    pub(crate) fn set(&mut self, name: &str, value: &str) -> Result<(), String> {
        match self.positions.get(name) {
            Some(position) => self.entries[*position].1 = value.to_owned(),
            None if self.entries.len() == MAX_VARIABLES => return Err(format!("the stage has more than {MAX_VARIABLES} variables")),
            None => {
                self.positions.insert(name.to_owned(), self.entries.len());
                self.entries.push((name.to_owned(), value.to_owned()));
            }
        }
        Ok(())
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (&String, &String)> {
        self.entries.iter().map(|(name, value)| (name, value))
    }

    /// Returns the approximate memory that the variables occupy.
    pub(crate) fn size(&self) -> usize {
        size_of_strings(self.iter().flat_map(|(name, value)| [name, name, value]))
    }
}
