//! The system call numbers of each supported ABI.
//!
//! A 64-bit kernel also accepts the calls of 32-bit programs, under other numbers. All tables are
//! compiled on every architecture, so that any machine can test them.

/// A set of system call numbers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Abi {
    X86_64,
    X32,
    I386,
    Aarch64,
    Arm,
}

pub(super) const AMD64: &[Abi] = &[Abi::X86_64, Abi::X32, Abi::I386];
pub(super) const ARM64: &[Abi] = &[Abi::Aarch64, Abi::Arm];
/// The ABIs of the architecture that this binary was built for.
pub(super) const NATIVE: &[Abi] = if cfg!(target_arch = "aarch64") { ARM64 } else { AMD64 };

#[cfg(not(any(target_arch = "x86_64", target_arch = "aarch64")))]
compile_error!("the seccomp filter supports only x86_64 and aarch64");

/// The number of the newest system call that the profile covers (`removexattrat`). Higher numbers
/// are treated as unknown calls.
const LAST_KNOWN: u32 = 466;

/// Distinguishes x32 calls from x86-64 calls, which have the same audit architecture.
const X32_BIT: u32 = 0x4000_0000;
/// The calls that have separate x32 numbers, starting at 512, because their arguments differ
/// between x32 and x86-64.
const X32_RENUMBERED: &str = "
    rt_sigaction rt_sigreturn ioctl readv writev recvfrom sendmsg recvmsg execve ptrace rt_sigpending rt_sigtimedwait rt_sigqueueinfo
    sigaltstack timer_create mq_notify kexec_load waitid set_robust_list get_robust_list vmsplice move_pages preadv pwritev
    rt_tgsigqueueinfo recvmmsg sendmmsg process_vm_readv process_vm_writev setsockopt getsockopt io_setup io_submit execveat preadv2
    pwritev2";

/// Calls of 32-bit ARM outside its regular table.
const ARM_PRIVATE: [(u32, &str); 3] = [(0xf_0001, "breakpoint"), (0xf_0002, "cacheflush"), (0xf_0005, "set_tls")];

impl Abi {
    /// The value by which the kernel identifies the ABI to a filter (`AUDIT_ARCH_*` in
    /// `linux/audit.h`).
    pub(super) fn audit_arch(self) -> u32 {
        match self {
            Self::X86_64 | Self::X32 => 0xc000_003e,
            Self::I386 => 0x4000_0003,
            Self::Aarch64 => 0xc000_00b7,
            Self::Arm => 0x4000_0028,
        }
    }

    /// The name in an OCI runtime configuration.
    pub(super) fn oci_name(self) -> &'static str {
        match self {
            Self::X86_64 => "SCMP_ARCH_X86_64",
            Self::X32 => "SCMP_ARCH_X32",
            Self::I386 => "SCMP_ARCH_X86",
            Self::Aarch64 => "SCMP_ARCH_AARCH64",
            Self::Arm => "SCMP_ARCH_ARM",
        }
    }

    /// The numbers and names of all known calls.
    pub(super) fn calls(self) -> Vec<(u32, &'static str)> {
        match self {
            Self::X86_64 => table(|number| syscalls::x86_64::Sysno::new(number).map(|call| call.name())),
            Self::X32 => x32_calls(),
            Self::I386 => table(|number| syscalls::x86::Sysno::new(number).map(|call| call.name())),
            Self::Aarch64 => table(|number| syscalls::aarch64::Sysno::new(number).map(|call| header_name(call.name()))),
            Self::Arm => [table(|number| syscalls::arm::Sysno::new(number).map(|call| call.name())), ARM_PRIVATE.into()].concat(),
        }
    }
}

fn table(name: impl Fn(usize) -> Option<&'static str>) -> Vec<(u32, &'static str)> {
    (0..=LAST_KNOWN).filter_map(|number| Some((number, name(number as usize)?))).collect()
}

/// Returns an aarch64 call's name as in the kernel's headers. The `syscalls` crate uses a different
/// name for one call.
fn header_name(name: &str) -> &str {
    if name == "fstatat" { "newfstatat" } else { name }
}

fn x32_calls() -> Vec<(u32, &'static str)> {
    let renumbered: Vec<&str> = X32_RENUMBERED.split_ascii_whitespace().collect();
    let shared = Abi::X86_64.calls().into_iter().filter(|(_, name)| !renumbered.contains(name));
    shared.chain((512..).zip(renumbered.iter().copied())).map(|(number, name)| (number | X32_BIT, name)).collect()
}
