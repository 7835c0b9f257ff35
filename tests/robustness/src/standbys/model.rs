//! What the ledger of a database may contain. It does no I/O, and knows nothing about how the product works.

use crate::invariant::{Invariant, Violation};

/// The database. It notes its start with the number of records that it has found, and each record once that is durable.
pub(super) const DATABASE: &str = r#"trap exit TERM
note() { read -r time _ </proc/uptime; echo "$NODE $TASK $1 $number $time" >>/ledger/log; }
touch /data/log /extra/log || exit
number=$(wc -l </data/log)
[ "$(wc -l </extra/log)" -ge "$number" ] || note torn
note start
while :; do
  echo >>/extra/log && sync /extra/log && echo >>/data/log && sync /data/log || exit
  number=$((number + 1))
  note wrote
  usleep 100000
done"#;

#[derive(Default)]
pub(super) struct Model {
    /// The host and the task of the container that has started last.
    writer: (String, String),
    /// When each record of the current history was acknowledged, in seconds.
    times: Vec<f64>,
    /// The longest span of writes that a change of the host may lose now, in seconds.
    pub(super) allowance: f64,
    pub(super) writes: usize,
    /// The changes of the host, each with whether it has lost anything.
    pub(super) moves: Vec<bool>,
}

impl Model {
    pub(super) fn host(&self) -> &str {
        &self.writer.0
    }

    /// Checks the next line of the ledger.
    pub(super) fn read(&mut self, line: &str) -> Option<Violation> {
        let [host, task, event, number, time] = Vec::from_iter(line.split(' '))[..] else { panic!("the ledger has the line `{line}`") };
        let (writer, number, time) = ((host.to_owned(), task.to_owned()), number.parse::<usize>().ok()?, time.parse::<f64>().ok()?);
        let (invariant, details) = match event {
            "start" => self.start(writer, number, time)?,
            "torn" => (Invariant::NoRecordIsLost, format!("the two volumes on {host} are from different instants")),
            _ if writer != self.writer => (Invariant::OneWriter, format!("{writer:?} wrote after {:?} had started", self.writer)),
            _ => {
                self.times.resize(number, time);
                self.writes += 1;
                return None;
            }
        };
        Some(Violation { invariant, details })
    }

    fn start(&mut self, writer: (String, String), found: usize, time: f64) -> Option<(Invariant, String)> {
        let has_moved = std::mem::replace(&mut self.writer, writer).0 != self.writer.0 && !self.times.is_empty();
        let lost = self.times.get(found..).unwrap_or_default().to_vec();
        self.times.resize(found, time);
        self.moves.extend(has_moved.then_some(!lost.is_empty()));
        let span = lost.last()? - lost.first()?;
        let is_allowed = has_moved && span < self.allowance;
        (!is_allowed).then(|| (Invariant::NoRecordIsLost, format!("{} lacks {} records from {span:.1} s", self.writer.0, lost.len())))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_late_writer_and_a_loss_beyond_the_allowance_are_violations() {
        let check = |allowance, last: &[&str]| {
            let mut model = Model { allowance, ..Model::default() };
            let lines = ["a 1 start 0 0", "a 1 wrote 1 1", "a 1 wrote 2 2", "a 1 wrote 3 9"].iter().chain(last);
            lines.into_iter().find_map(|line| model.read(line)).map(|violation| violation.invariant)
        };
        assert_eq!(check(0.0, &["b 2 start 3 20", "b 2 wrote 4 21"]), None);
        assert_eq!(check(0.0, &["b 2 start 3 20", "a 1 wrote 4 21"]), Some(Invariant::OneWriter));
        assert_eq!([5.0, 10.0].map(|allowance| check(allowance, &["b 2 start 1 20"])), [Some(Invariant::NoRecordIsLost), None]);
        assert_eq!(check(10.0, &["a 2 start 2 20"]), Some(Invariant::NoRecordIsLost), "a restart on the same host loses nothing");
    }
}
