//! A real S3 server on a host of the lab, and the real restic to read what the cluster stores there.

use std::fs;
use std::path::PathBuf;
use std::process::Command;

use crate::lab::{CommandOutput, Lab, binary, root, run};

/// The name of the host that runs the S3 server.
pub const S3: &str = "s3";
/// The location that the tests back up to.
pub const LOCATION: &str = "s3://backups/lab";

impl Lab {
    /// Starts `garage` or `seaweedfs` on the host [`S3`], with the data that it had before.
    pub fn start_s3(&self, server: &str) {
        // The hosts have no route to install the programs from.
        tools();
        let (script, directory) = (root().join("tests/backups/s3-server"), self.disk(S3).join("server"));
        let _ = fs::remove_file(directory.join("ready"));
        self.shell(S3, &format!("{} {server} {} >/dev/null 2>&1 &", script.display(), directory.display()));
        self.until("the S3 server is ready", || directory.join("ready").exists().then_some(()));
    }

    /// Sends a signal to the S3 server.
    pub fn signal_s3(&self, signal: &str) {
        assert_eq!(self.shell(S3, &format!("kill -{signal} $(cat {}/server/pid)", self.disk(S3).display())).code, 0);
    }

    /// Returns the path of a file with the passphrase for all targets.
    #[must_use]
    pub fn passphrase_file(&self) -> String {
        let path = self.directory().join("passphrase");
        fs::write(&path, "a passphrase for the lab\n").expect("the passphrase file");
        path.display().to_string()
    }

    /// Runs a shell script on a host, with variables for the bucket's credentials, for restic's
    /// passphrase, and `cluster` and `restic` on the path.
    #[must_use]
    pub fn with_credentials(&self, host: &str, script: &str) -> CommandOutput {
        let (ready, programs) = (self.disk(S3).join("server/ready"), binary().with_file_name(""));
        let variables = format!("AWS_ENDPOINT_URL=http://{}:9000 RESTIC_PASSWORD_FILE={}", self.ip(S3), self.passphrase_file());
        self.shell(
            host,
            &format!(". {}; export {variables} PATH={}:{}:$PATH; {script}", ready.display(), programs.display(), tools().display()),
        )
    }

    /// Creates the target `offsite` at [`LOCATION`], with further flags.
    pub fn create_bucket_target(&self, manager: &str, flags: &str) {
        let command = format!("cluster backup-target create offsite {LOCATION} --passphrase-file $RESTIC_PASSWORD_FILE {flags}");
        let created = self.with_credentials(manager, &command);
        assert_eq!(created.code, 0, "{created:?}\n{}", self.logs());
    }

    /// Creates the target `peers`, which keeps backups on other hosts, with further flags.
    pub fn create_hosts_target(&self, manager: &str, flags: &str) {
        let command = format!("backup-target create peers hosts --passphrase-file {} {flags}", self.passphrase_file());
        self.run_ok(manager, &command.split_whitespace().collect::<Vec<_>>());
    }

    /// Runs restic on a repository below [`LOCATION`], and asserts that it succeeds.
    #[expect(clippy::must_use_candidate, reason = "many callers only need the command to succeed")]
    pub fn restic(&self, repository: &str, arguments: &str) -> String {
        let answer = self.with_credentials(S3, &format!("restic --no-cache -r s3:$AWS_ENDPOINT_URL/backups/lab/{repository} {arguments}"));
        assert_eq!(answer.code, 0, "restic {arguments}: {answer:?}");
        answer.out
    }
}

/// Returns the directory with restic and the S3 servers, which are installed if necessary.
pub fn tools() -> PathBuf {
    run(&mut Command::new(root().join("tests/backups/tools"))).trim().into()
}
