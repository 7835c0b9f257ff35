//! Mounts volumes that use the options of Docker's `local` driver: `type`, `device` and `o`, with
//! the same meaning as for `mount`.

use std::ffi::CString;
use std::fs::File;
use std::io::{self, Read as _, Write as _};
use std::net::ToSocketAddrs as _;
use std::os::fd::{AsFd as _, OwnedFd};
use std::path::Path;
use std::time::Duration;

use cluster_types::VolumeOptions;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sys::signal::{Signal, kill};
use rustix::mount::{MountFlags, mount_bind_recursive, mount_remount};
use rustix::pipe::{PipeFlags, pipe_with};

use crate::shim::fork;

/// The timeout for mounting a network file system.
const NETWORK_MOUNT_TIMEOUT: Duration = Duration::from_secs(30);

/// The options that map to mount flags. All others are passed to the file system as text.
const FLAGS: [(&str, MountFlags); 12] = [
    ("ro", MountFlags::RDONLY),
    ("noexec", MountFlags::NOEXEC),
    ("nosuid", MountFlags::NOSUID),
    ("nodev", MountFlags::NODEV),
    ("noatime", MountFlags::NOATIME),
    ("nodiratime", MountFlags::NODIRATIME),
    ("relatime", MountFlags::RELATIME),
    ("strictatime", MountFlags::STRICTATIME),
    ("sync", MountFlags::SYNCHRONOUS),
    ("dirsync", MountFlags::DIRSYNC),
    ("silent", MountFlags::SILENT),
    ("lazytime", MountFlags::LAZYTIME),
];
/// Options that are the default or are implied by the type.
const IGNORED_OPTIONS: [&str; 9] = ["rw", "exec", "suid", "dev", "atime", "async", "defaults", "bind", "rbind"];

/// Mounts the volume that the options describe.
pub(super) fn mount(options: &VolumeOptions, at: &Path) -> io::Result<()> {
    let option = |key: &str| options.get(key).map_or("", String::as_str);
    let (kind, device) = (option("type"), option("device"));
    let (flags, mut texts) = parse(option("o"));
    if kind == "none" {
        if !Path::new(device).exists() {
            return Err(io::Error::new(io::ErrorKind::NotFound, format!("{device} does not exist on this host")));
        }
        mount_bind_recursive(device, at)?;
        if !flags.is_empty() {
            mount_remount(at, MountFlags::BIND | flags, c"")?;
        }
        return Ok(());
    }
    let port = port(kind);
    if let Some(port) = port {
        resolve_server(device, port, &mut texts)?;
    }
    let data = CString::new(texts.join(","))?;
    let device = if device.is_empty() { kind } else { device };
    let mount = || rustix::mount::mount(device, at, kind, flags, data.as_c_str()).map_err(io::Error::from);
    let mounted = if port.is_some() { run_with_timeout(NETWORK_MOUNT_TIMEOUT, mount) } else { mount() };
    mounted.map_err(|error| io::Error::new(error.kind(), format!("cannot mount {device} as {kind}: {error}")))
}

/// Runs `step` in a child process in the same mount namespace, and kills it after `limit`. The
/// kernel can wait for an unreachable server indefinitely, and only a fatal signal interrupts that.
fn run_with_timeout(limit: Duration, step: impl FnOnce() -> io::Result<()>) -> io::Result<()> {
    let (answer, theirs) = pipe_with(PipeFlags::CLOEXEC)?;
    let child = fork::child(move || {
        let code = step().err().map_or(0, |error| error.raw_os_error().unwrap_or(libc::EIO));
        i32::from(File::from(theirs).write_all(&code.to_ne_bytes()).is_err())
    })?;
    let limit = PollTimeout::try_from(limit).unwrap_or(PollTimeout::MAX);
    if poll(&mut [PollFd::new(answer.as_fd(), PollFlags::POLLIN)], limit)? == 0 {
        kill(child, Signal::SIGKILL)?;
        return Err(io::Error::new(io::ErrorKind::TimedOut, "timed out waiting for the server"));
    }
    match read_errno(answer)? {
        0 => Ok(()),
        code => Err(io::Error::from_raw_os_error(code)),
    }
}

fn read_errno(answer: OwnedFd) -> io::Result<i32> {
    let mut bytes = [0; 4];
    File::from(answer).read_exact(&mut bytes)?;
    Ok(i32::from_ne_bytes(bytes))
}

fn parse(options: &str) -> (MountFlags, Vec<String>) {
    let (mut flags, mut texts) = (MountFlags::empty(), Vec::new());
    for option in options.split(',').map(str::trim).filter(|option| !option.is_empty() && !IGNORED_OPTIONS.contains(option)) {
        match FLAGS.iter().find(|(name, _)| *name == option) {
            Some((_, flag)) => flags |= *flag,
            None => texts.push(option.to_owned()),
        }
    }
    (flags, texts)
}

/// Returns the server port of a network file system type.
fn port(kind: &str) -> Option<u16> {
    match kind {
        "nfs" | "nfs4" => Some(2049),
        "cifs" | "smb3" => Some(445),
        _ => None,
    }
}

/// Sets `addr` to the server's IP address, which the kernel requires. The hostname comes from
/// `addr` or else the device.
fn resolve_server(device: &str, port: u16, texts: &mut Vec<String>) -> io::Result<()> {
    let given = texts.iter().position(|text| text.starts_with("addr=")).map(|place| texts.remove(place));
    let host = given.as_ref().and_then(|text| text.strip_prefix("addr=")).unwrap_or_else(|| host(device));
    let unknown = |reason: String| io::Error::other(format!("cannot resolve the server `{host}`{reason}"));
    let mut found = (host, port).to_socket_addrs().map_err(|error| unknown(format!(": {error}")))?;
    let address = found.next().ok_or_else(|| unknown(String::new()))?;
    texts.push(format!("addr={}", address.ip()));
    Ok(())
}

/// Extracts the server from a device: `nas` from `nas:/export` or `//nas/share`.
fn host(device: &str) -> &str {
    match device.strip_prefix("//") {
        Some(share) => share.split('/').next().unwrap_or_default(),
        None => device.rsplit_once(":/").map_or("", |(host, _)| host).trim_matches(['[', ']']),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn mount_options_are_split_into_flags_and_data_options() {
        let (flags, texts) = parse("addr=10.0.0.1,rw,nfsvers=4, noexec,ro");
        assert_eq!(flags, MountFlags::NOEXEC | MountFlags::RDONLY);
        assert_eq!(texts, ["addr=10.0.0.1", "nfsvers=4"]);
    }

    #[test]
    fn the_server_address_is_taken_from_the_addr_option_or_the_device() {
        let located = |device: &str, options: &str| {
            let mut texts = parse(options).1;
            resolve_server(device, 1, &mut texts).map(|()| texts.join(","))
        };
        assert_eq!(located(":/export", "addr=10.0.0.1,soft").unwrap(), "soft,addr=10.0.0.1");
        assert_eq!(located("10.0.0.2:/export", "").unwrap(), "addr=10.0.0.2");
        assert_eq!(located("//10.0.0.3/share", "username=a").unwrap(), "username=a,addr=10.0.0.3");
        assert!(located(":/export", "soft").is_err());
    }

    #[test]
    fn an_unresponsive_server_times_out() {
        let wait = || {
            nix::unistd::pause();
            Ok(())
        };
        let error = run_with_timeout(Duration::from_millis(50), wait).unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::TimedOut);
        let refused = run_with_timeout(NETWORK_MOUNT_TIMEOUT, || Err(io::Error::from_raw_os_error(libc::ECONNREFUSED))).unwrap_err();
        assert_eq!(refused.kind(), io::ErrorKind::ConnectionRefused);
        assert!(run_with_timeout(NETWORK_MOUNT_TIMEOUT, || Ok(())).is_ok());
    }
}
