//! What a daemon leaves to the build that it becomes: the unlock key, so that an upgrade needs no people.
//!
//! It goes through a pipe that is read once, before anything else is started: neither arguments nor environment have it, and no child gets it.

use std::io::{self, Write as _};
use std::os::fd::IntoRawFd as _;
use std::process::Command;

use cluster_types::UnlockKey;
use rustix::io::{FdFlags, fcntl_setfd};

/// Says where the pipe is, and for which process: a child that has this variable too takes nothing.
const WHERE: &str = "CLUSTER_BEQUEST";

/// Has the program that this process becomes find the key.
pub(crate) fn leave(command: &mut Command, key: UnlockKey) -> io::Result<()> {
    let (reader, mut writer) = io::pipe()?;
    writer.write_all(key.to_string().as_bytes())?;
    fcntl_setfd(&reader, FdFlags::empty())?;
    // It stays open until the program changes.
    command.env(WHERE, format!("{}:{}", std::process::id(), reader.into_raw_fd()));
    Ok(())
}

/// The key that the last build of this process has left.
pub(crate) fn take() -> Option<UnlockKey> {
    let place = std::env::var(WHERE).ok()?;
    let (process, number) = place.split_once(':')?;
    let number: i32 = number.parse().ok().filter(|_| process == std::process::id().to_string())?;
    let text = std::fs::read_to_string(format!("/proc/self/fd/{number}")).ok()?;
    let key = text.parse().ok()?;
    // It is empty now, and nobody else's: what it said was a key.
    let _ = nix::unistd::close(number);
    Some(key)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_pipe_says_the_key_once_and_the_command_does_not() {
        let mut command = Command::new("true");
        let key = UnlockKey::new([9; 32]);
        leave(&mut command, key).unwrap();
        assert!(!format!("{command:?}").contains("CU1"));
        let place =
            command.get_envs().find(|(name, _)| *name == WHERE).and_then(|(_, value)| value).unwrap().to_string_lossy().into_owned();
        let pipe = format!("/proc/self/fd/{}", place.split_once(':').unwrap().1);
        assert_eq!(std::fs::read_to_string(&pipe).unwrap().parse(), Ok(key));
        assert_eq!(std::fs::read_to_string(&pipe).unwrap(), "");
    }
}
