//! Support for commands that take several objects. As in Docker, each object is processed even if
//! others fail.

use cluster_client::{Client, Exit, Failure, Resource};

use crate::print;

/// Collects the results of a command that operates on several objects.
#[derive(Debug, Default)]
pub(crate) struct BatchResults {
    tried: usize,
    done: usize,
    failures: Vec<Failure>,
}

impl BatchResults {
    /// Records the result for one object, and returns its value on success.
    pub(crate) fn record<T>(&mut self, result: Result<T, Failure>) -> Option<T> {
        self.tried += 1;
        match result {
            Ok(done) => {
                self.done += 1;
                Some(done)
            }
            Err(failure) => {
                // Report identical errors once. Without a leader, for example, every object fails
                // in the same way.
                if !self.failures.contains(&failure) {
                    self.failures.push(failure);
                }
                None
            }
        }
    }

    /// Returns true if at least one operation succeeded.
    pub(crate) fn any_succeeded(&self) -> bool {
        self.done > 0
    }

    /// Returns the last error and prints the others. If the command was given a single object, the
    /// error keeps its own exit code. If it was given several, the exit code is 1.
    pub(crate) fn finish(self) -> Result<(), Failure> {
        let several = self.tried > 1;
        let mut failures = self.failures;
        let Some(last) = failures.pop() else { return Ok(()) };
        failures.iter().for_each(print::failure);
        Err(if several { last.exit(Exit::Error) } else { last })
    }
}

/// Removes each object in turn and prints the names of those removed.
pub(crate) async fn remove_each<N: Resource>(
    client: &Client,
    references: Vec<String>,
    remove: impl AsyncFn(String) -> Result<(), Failure>,
) -> Result<(), Failure> {
    let mut each = BatchResults::default();
    for reference in references {
        let removed = match remove(reference.clone()).await {
            Err(failure) => Err(client.suggest::<N>(&reference, failure).await),
            removed => removed,
        };
        if each.record(removed).is_some() {
            print::data(&format!("{reference}\n"))?;
        }
    }
    each.finish()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn end(results: impl IntoIterator<Item = Result<u8, Failure>>) -> (usize, Option<Exit>) {
        let mut each = BatchResults::default();
        let done = results.into_iter().filter_map(|result| each.record(result)).count();
        (done, each.finish().err().map(|failure| failure.exit))
    }

    #[test]
    fn a_failure_does_not_stop_the_batch() {
        let missing = || Err(Failure::new("E0401", "no such thing").exit(Exit::NotFound));
        assert_eq!(end([missing()]), (0, Some(Exit::NotFound)));
        assert_eq!(end([Ok(1), missing(), Ok(2)]), (2, Some(Exit::Error)));
        assert_eq!(end([Ok(1), Ok(2)]), (2, None));
    }
}
