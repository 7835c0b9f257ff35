//! Enables the loopback interface of a container without a network. The kernel creates it in the
//! down state.

use std::io;
use std::os::fd::AsRawFd;

use nix::sys::socket::{AddressFamily, SockFlag, SockType, socket};

/// Brings up `lo` in the calling process's network namespace.
pub(super) fn bring_up() -> io::Result<()> {
    let any = socket(AddressFamily::Inet, SockType::Datagram, SockFlag::SOCK_CLOEXEC, None)?;
    let flags = i16::try_from(libc::IFF_UP | libc::IFF_RUNNING).map_err(io::Error::other)?;
    let mut request = libc::ifreq { ifr_name: [0; libc::IFNAMSIZ], ifr_ifru: libc::__c_anonymous_ifr_ifru { ifru_flags: flags } };
    // `c_char` is signed on amd64 and unsigned on arm64.
    request.ifr_name.iter_mut().zip(b"lo").for_each(|(to, from)| *to = libc::c_char::from_ne_bytes([*from]));
    // SAFETY: `SIOCSIFFLAGS` reads an `ifreq`, and the request outlives the call.
    #[expect(unsafe_code, reason = "no dependency wraps this ioctl")]
    let result = unsafe { libc::ioctl(any.as_raw_fd(), libc::SIOCSIFFLAGS, &raw const request) };
    if result == 0 { Ok(()) } else { Err(io::Error::last_os_error()) }
}
