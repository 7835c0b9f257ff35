//! Tests of captures, with a pause that the test controls.

use std::cell::Cell;
use std::fs;
use std::path::Path;

use super::pause::{Paused, shortfall};
use super::*;

/// A writer that changes a file just before each pause. The first `late` pauses have no time left.
struct Writer<'a> {
    file: &'a Path,
    late: u32,
    pauses: Cell<u32>,
}

impl Pause for Writer<'_> {
    fn during(&self, limit: Duration, work: &mut dyn FnMut(Instant) -> io::Result<()>) -> io::Result<Paused> {
        self.pauses.set(self.pauses.get() + 1);
        fs::write(self.file, format!("before pause {}", self.pauses.get()))?;
        let deadline = if self.pauses.get() <= self.late { Instant::now() - limit } else { Instant::now() + limit };
        let paused = Paused { duration: limit, shortfall: shortfall(work(deadline))? };
        fs::write(self.file, "after the pause").map(|()| paused)
    }
}

/// Captures a volume with one busy file, and returns the copy of that file and the number of pauses.
fn capture(late: u32) -> (io::Result<String>, u32) {
    let directory = tempfile::tempdir().unwrap();
    let (volume, file) = (directory.path().join("volume"), directory.path().join("volume/file"));
    fs::create_dir(&volume).and_then(|()| fs::write(&file, "a longer text at the start")).unwrap();
    // The first scan counts the file as recently changed, however slow the machine is.
    let now = SystemTime::now() - Duration::from_secs(60);
    let mut captures = [Capture::new(Source::open(&volume).unwrap(), directory.path().join("staging"), now).unwrap()];
    let writer = Writer { file: &file, late, pauses: Cell::new(0) };
    let copy = converge(&mut captures, &writer, Duration::from_secs(60)).and_then(|(method, _)| {
        assert_eq!(method, CaptureMethod::Pause);
        fs::read_to_string(captures[0].staging.path(&captures[0].entries[1]))
    });
    (copy, writer.pauses.get())
}

#[test]
fn the_copy_has_the_content_of_the_first_pause_that_was_long_enough() {
    let (copy, pauses) = capture(1);
    assert_eq!((copy.unwrap().as_str(), pauses), ("before pause 2", 2));
}

#[test]
fn a_capture_fails_rather_than_copying_live() {
    let (copy, pauses) = capture(u32::MAX);
    assert!(copy.unwrap_err().to_string().contains("--max-pause") && pauses == MAX_PAUSES);
}
