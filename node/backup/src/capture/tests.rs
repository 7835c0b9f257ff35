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

/// Runs one script just before a pause, and another just after it.
struct Scripts<'a>(&'a Path, &'a str, &'a str);

impl Scripts<'_> {
    fn run(&self, script: &str) {
        assert!(std::process::Command::new("sh").args(["-ec", script]).current_dir(self.0).status().unwrap().success());
    }
}

impl Pause for Scripts<'_> {
    fn during(&self, limit: Duration, work: &mut dyn FnMut(Instant) -> io::Result<()>) -> io::Result<Paused> {
        self.run(self.1);
        let paused = Paused { duration: limit, shortfall: shortfall(work(Instant::now() + limit))? };
        self.run(self.2);
        Ok(paused)
    }
}

/// Pauses once, as for a volume whose scan takes too long. Returns the staged files and the other paths.
fn pause_with_focus(capture: &mut Capture, scripts: &Scripts<'_>) -> Result<String, String> {
    capture.scan_time = Duration::from_secs(3_600);
    if let Some(reason) = pause_once(std::slice::from_mut(capture), scripts, Duration::from_secs(600)).unwrap().shortfall {
        return Err(reason);
    }
    let describe = |entry: &Entry| match fs::read_to_string(capture.staging.path(entry)) {
        Ok(text) if entry.is_file() && capture.lacks(entry) => format!("{}={}", entry.path.display(), text.trim()),
        _ => entry.path.display().to_string(),
    };
    Ok(capture.entries.iter().skip(1).filter(|entry| !entry.path.starts_with("many")).map(describe).collect::<Vec<_>>().join(" "))
}

#[test]
fn a_pause_that_examines_only_some_files_misses_no_change() {
    // The usual temporary directory may be a tmpfs, on which every file is examined.
    let directory = tempfile::tempdir_in("/var/tmp").unwrap();
    let volume = directory.path().join("volume");
    let create = "mkdir -p volume; cd volume; mkdir -p cold gone/sub many moved/sub; touch cold/a gone/sub/a moved/sub/a; sleep 0.1";
    Scripts(directory.path(), "", "").run(&format!("{create}; (cd many; seq 2100 | xargs touch); sleep 0.1; touch log; sleep 1.1"));
    let mut capture = Capture::new(Source::open(&volume).unwrap(), directory.path().join("staging"), SystemTime::now()).unwrap();
    capture.stored = capture.entries.iter().map(|entry| (entry.path.clone(), entry.stamp)).collect();

    let before = "echo 1 >log; rm -r gone; mv moved to; mkdir -p new/sub; echo 1 >new/sub/a";
    let captured = pause_with_focus(&mut capture, &Scripts(&volume, before, "echo 2 >log; rm -r new to; touch cold/late"));
    assert_eq!(captured.unwrap(), "cold cold/a log=1 new new/sub new/sub/a=1 to to/sub to/sub/a=");

    Scripts(&volume, "", "").run("sleep 1.1");
    capture.rescan().unwrap();
    let unnoticed = Scripts(&volume, "echo 3 >>cold/a", "");
    assert!(pause_with_focus(&mut capture, &unnoticed).unwrap_err().contains("cold/a"));
    assert!(pause_with_focus(&mut capture, &unnoticed).unwrap().contains("cold/a=3\n3"));
}
