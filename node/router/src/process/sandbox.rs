//! Sandboxes the router in case a request compromises it. The router runs as a user that owns
//! nothing, in an empty root directory, and with only the system calls that a server needs. It
//! cannot open files, run programs or connect to Unix sockets. The host's nftables rules let it
//! connect only to containers.

use std::collections::BTreeMap;
use std::io;

use cluster_types::route::ROUTER_USER;
use nix::sys::prctl;
use nix::sys::resource::{Resource, getrlimit, setrlimit};
use nix::unistd::{Gid, Uid, chroot, setgroups, setresgid, setresuid, setsid};
use seccompiler::{BpfProgram, SeccompAction, SeccompCmpArgLen, SeccompCmpOp, SeccompCondition, SeccompFilter, SeccompRule};

const MAX_OPEN_FILES: u64 = 1 << 20;

#[rustfmt::skip]
const ALLOWED_SYSCALLS: &[libc::c_long] = {
    use libc::*;
    &[
        SYS_read, SYS_readv, SYS_write, SYS_writev, SYS_recvfrom, SYS_recvmsg, SYS_sendto, SYS_sendmsg, SYS_close, SYS_fcntl,
        SYS_accept4, SYS_connect, SYS_shutdown, SYS_getsockname, SYS_getpeername, SYS_getsockopt, SYS_setsockopt,
        SYS_epoll_create1, SYS_epoll_ctl, SYS_epoll_pwait, SYS_eventfd2, #[cfg(target_arch = "x86_64")] SYS_epoll_wait,
        SYS_brk, SYS_mmap, SYS_munmap, SYS_mremap, SYS_mprotect, SYS_madvise,
        SYS_futex, SYS_set_robust_list, SYS_rseq, SYS_sched_yield, SYS_sched_getaffinity, SYS_getpid, SYS_gettid, SYS_exit, SYS_exit_group,
        SYS_rt_sigaction, SYS_rt_sigprocmask, SYS_rt_sigreturn, SYS_sigaltstack, SYS_tgkill, SYS_restart_syscall,
        SYS_clock_gettime, SYS_gettimeofday, SYS_clock_nanosleep, SYS_getrandom,
    ]
};
/// System calls that are allowed only if an argument has a given value under a mask.
const RESTRICTED_SYSCALLS: [(libc::c_long, u8, i32, i32); 6] = [
    (libc::SYS_socket, 0, -1, libc::AF_INET),
    (libc::SYS_socket, 1, 0xf, libc::SOCK_STREAM),
    (libc::SYS_socket, 2, -1, 0),
    (libc::SYS_socketpair, 1, 0xf, libc::SOCK_STREAM),
    (libc::SYS_clone, 0, libc::CLONE_THREAD, libc::CLONE_THREAD),
    (libc::SYS_prctl, 0, -1, libc::PR_SET_NAME),
];

/// Raises the open file limit as far as possible and returns it.
pub(super) fn raise_open_file_limit() -> usize {
    let (soft, hard) = getrlimit(Resource::RLIMIT_NOFILE).unwrap_or_default();
    let most = [MAX_OPEN_FILES, hard].into_iter().find(|most| setrlimit(Resource::RLIMIT_NOFILE, *most, *most).is_ok());
    most.unwrap_or(soft).try_into().unwrap_or(usize::MAX)
}

pub(super) fn enter() -> io::Result<()> {
    // A new session keeps Ctrl-C at the daemon's terminal from reaching the router.
    setsid()?;
    prctl::set_name(c"router")?;
    chroot(".")?;
    let (user, group) = (Uid::from_raw(ROUTER_USER), Gid::from_raw(ROUTER_USER));
    setgroups(&[])?;
    setresgid(group, group, group)?;
    setresuid(user, user, user)?;
    // Disable core dumps, because the router's memory contains private keys.
    prctl::set_dumpable(false)?;
    seccompiler::apply_filter(&seccomp_filter().map_err(io::Error::other)?).map_err(io::Error::other)
}

/// Builds the seccomp filter. All other calls fail with `ENOSYS`, so the C library falls back from
/// `clone3` to `clone`, whose flags the filter can inspect.
fn seccomp_filter() -> Result<BpfProgram, seccompiler::BackendError> {
    let mut rules: BTreeMap<i64, Vec<SeccompRule>> = ALLOWED_SYSCALLS.iter().map(|call| (*call, Vec::new())).collect();
    let condition = |(_, argument, mask, value): &(_, u8, i32, i32)| {
        let [mask, value] = [mask, value].map(|bits| bits.cast_unsigned().into());
        SeccompCondition::new(*argument, SeccompCmpArgLen::Dword, SeccompCmpOp::MaskedEq(mask), value)
    };
    for of_call in RESTRICTED_SYSCALLS.chunk_by(|one, next| one.0 == next.0) {
        rules.insert(of_call[0].0, vec![SeccompRule::new(of_call.iter().map(condition).collect::<Result<_, _>>()?)?]);
    }
    let otherwise = SeccompAction::Errno(libc::ENOSYS.cast_unsigned());
    SeccompFilter::new(rules, otherwise, SeccompAction::Allow, std::env::consts::ARCH.try_into()?)?.try_into()
}
