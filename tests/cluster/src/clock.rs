//! Gives the daemon of a host a wrong clock, with libfaketime. The machine's clock is never changed.

use std::fs;
use std::path::PathBuf;

use crate::Lab;

impl Lab {
    /// Sets the offset of a daemon's wall clock, such as `+4d` or `+0`. The first call for a host takes effect when its
    /// daemon next starts, and later calls within a second.
    pub fn set_clock(&self, host: &str, offset: &str) {
        let partial = self.clock_file(host).with_extension("new");
        fs::write(&partial, offset).and_then(|()| fs::rename(&partial, self.clock_file(host))).expect("the clock's file");
    }

    /// Returns the shell commands that precede the start of a daemon.
    pub(crate) fn clock_setup(&self, host: &str) -> String {
        let file = self.clock_file(host);
        if !file.exists() {
            return String::new();
        }
        let library = format!("/usr/lib/{}-linux-gnu/faketime/libfaketimeMT.so.1", std::env::consts::ARCH);
        assert!(fs::exists(&library).unwrap_or(false), "{library} is missing: apt-get install libfaketime");
        // The library names its shared memory after a process ID, which several hosts can have.
        format!(
            "mount -t tmpfs tmpfs /dev/shm; export LD_PRELOAD={library} FAKETIME_TIMESTAMP_FILE={} FAKETIME_CACHE_DURATION=1 \
             FAKETIME_DONT_FAKE_MONOTONIC=1 FAKETIME_FORCE_MONOTONIC_FIX=0 NO_FAKE_STAT=1;",
            file.display()
        )
    }

    fn clock_file(&self, host: &str) -> PathBuf {
        self.directory().join(format!("{host}.clock"))
    }
}
