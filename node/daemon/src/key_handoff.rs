//! Passes the unlock key to the new binary during an upgrade, so that no operator has to unlock the
//! manager.
//!
//! The key is sent through a pipe that is read once, before anything else starts. It never appears
//! in arguments or environment variables, and no child process inherits it.

use std::io::{self, Write as _};
use std::os::fd::IntoRawFd as _;
use std::process::Command;

use cluster_types::UnlockKey;
use rustix::io::{FdFlags, fcntl_setfd};

/// The environment variable that holds the daemon's process ID and the pipe's file descriptor. A
/// child process that inherits the variable ignores it, because the process ID does not match its
/// own.
const HANDOFF_ENV_VAR: &str = "CLUSTER_BEQUEST";

/// Makes the key available to `command`, which this process must then `exec`.
pub(crate) fn hand_over(command: &mut Command, key: UnlockKey) -> io::Result<()> {
    let (reader, mut writer) = io::pipe()?;
    writer.write_all(key.to_string().as_bytes())?;
    fcntl_setfd(&reader, FdFlags::empty())?;
    // Leak the descriptor, so that it stays open across `exec`.
    command.env(HANDOFF_ENV_VAR, format!("{}:{}", std::process::id(), reader.into_raw_fd()));
    Ok(())
}

/// Returns the key that the previous binary of this process handed over, if any.
pub(crate) fn take() -> Option<UnlockKey> {
    let place = std::env::var(HANDOFF_ENV_VAR).ok()?;
    let (process, number) = place.split_once(':')?;
    let number: i32 = number.parse().ok().filter(|_| process == std::process::id().to_string())?;
    let text = std::fs::read_to_string(format!("/proc/self/fd/{number}")).ok()?;
    let key = text.parse().ok()?;
    // The descriptor contained a valid key, so it is the handoff pipe and is safe to close.
    let _ = nix::unistd::close(number);
    Some(key)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_key_is_read_once_from_the_pipe_and_is_not_in_the_command() {
        let mut command = Command::new("true");
        let key = UnlockKey::new([9; 32]);
        hand_over(&mut command, key).unwrap();
        assert!(!format!("{command:?}").contains("CU1"));
        let place = command
            .get_envs()
            .find(|(name, _)| *name == HANDOFF_ENV_VAR)
            .and_then(|(_, value)| value)
            .unwrap()
            .to_string_lossy()
            .into_owned();
        let pipe = format!("/proc/self/fd/{}", place.split_once(':').unwrap().1);
        assert_eq!(std::fs::read_to_string(&pipe).unwrap().parse(), Ok(key));
        assert_eq!(std::fs::read_to_string(&pipe).unwrap(), "");
    }
}
