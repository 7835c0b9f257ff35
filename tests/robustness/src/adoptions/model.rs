//! What clients were promised. It does no I/O, and knows nothing about how the product works.

use crate::data::{Records, Response};
use crate::invariant::{Invariant, Violation};

#[derive(Default)]
pub(crate) struct Model {
    acknowledged: Records,
}

impl Model {
    /// Checks a response, whose `host` names the instance that has last opened the database's directory.
    pub(crate) fn acknowledge(&mut self, response: &Response) -> Option<Violation> {
        let lost = Vec::from_iter(self.acknowledged.extract_if(.., |record| !response.records.contains(record)));
        self.acknowledged.insert(response.record);
        if !lost.is_empty() {
            let details = format!("{} records are missing, such as {}", lost.len(), lost[0]);
            return Some(Violation { invariant: Invariant::NoRecordIsLost, details });
        }
        // On a full disk, the name cannot be written.
        let other = response.host.strip_prefix("by:").filter(|owner| !owner.is_empty() && *owner != response.instance)?;
        Some(Violation { invariant: Invariant::OneWriter, details: format!("{other} has started beside {}", response.instance) })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_missing_record_and_another_owner_are_violations() {
        let mut model = Model::default();
        let mut check = |record, owner: &str, records: &[u64]| {
            let (instance, host, records) = ("a".to_owned(), format!("by:{owner}"), records.iter().copied().collect());
            model.acknowledge(&Response { record, at: Default::default(), instance, host, records }).map(|it| it.invariant)
        };
        let results = [check(1, "a", &[1]), check(3, "", &[1, 2, 3]), check(4, "b", &[1, 3, 4]), check(5, "a", &[3, 4, 5])];
        assert_eq!(results, [None, None, Some(Invariant::OneWriter), Some(Invariant::NoRecordIsLost)]);
    }
}
