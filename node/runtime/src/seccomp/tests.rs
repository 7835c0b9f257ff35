//! Runs the filters of both architectures in an interpreter. The call numbers come from the kernel
//! headers (Debian's `linux-libc-dev-*-cross` packages), not from the tables under test.

use std::collections::BTreeSet;
use std::io::Write as _;
use std::process::{Command, Stdio};

use super::abi::{AMD64, ARM64};
use super::*;
use crate::spec::capabilities::ALL;

const ALLOW: u32 = libc::SECCOMP_RET_ALLOW;
const EPERM: u32 = libc::SECCOMP_RET_ERRNO | 1;
const ENOSYS: u32 = libc::SECCOMP_RET_ERRNO | 38;

fn all_abis() -> impl Iterator<Item = Abi> {
    AMD64.iter().chain(ARM64).copied()
}

fn preprocess(abi: Abi, mode: &str, text: &str) -> String {
    let (triple, define) = match abi {
        Abi::X86_64 => ("x86_64-linux-gnu", "__x86_64__"),
        Abi::X32 => ("x86_64-linux-gnu", "__ILP32__"),
        Abi::I386 => ("x86_64-linux-gnu", "__i386__"),
        Abi::Aarch64 => ("aarch64-linux-gnu", "__aarch64__"),
        Abi::Arm => ("arm-linux-gnueabihf", "__ARM_EABI__"),
    };
    let mut cpp = Command::new("cpp")
        .args(["-nostdinc", "-undef", mode, "-D", define, "-I", &format!("/usr/{triple}/include")])
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    write!(cpp.stdin.take().unwrap(), "#include <asm/unistd.h>\n{text}").unwrap();
    let output = cpp.wait_with_output().unwrap();
    assert!(output.status.success(), "the kernel headers for {triple} are missing: tests/run installs them");
    String::from_utf8(output.stdout).unwrap()
}

/// The calls that an ABI's header defines, with their numbers.
fn header(abi: Abi) -> BTreeMap<String, u32> {
    let macros = preprocess(abi, "-dM", "");
    let uses = macros.lines().filter_map(|line| {
        let symbol = line.split(' ').nth(1)?;
        let name = symbol.strip_prefix("__NR_").or_else(|| symbol.strip_prefix("__ARM_NR_"))?;
        let is_call = !name.contains(char::is_uppercase) && !["syscalls", "arch_specific_syscall"].contains(&name);
        is_call.then(|| format!("{name}={symbol}\n"))
    });
    let term = |text: &str| text.strip_prefix("0x").map_or_else(|| text.parse(), |hex| u32::from_str_radix(hex, 16)).unwrap();
    let sum = |text: &str| text.split(['(', ')', '+', ' ']).filter(|part| !part.is_empty()).map(term).sum();
    let expanded = preprocess(abi, "-P", &uses.collect::<String>());
    let calls: BTreeMap<_, _> =
        expanded.lines().filter_map(|line| line.split_once('=')).map(|(name, value)| (name.to_owned(), sum(value))).collect();
    assert!(calls.len() > 290, "{abi:?} has only {} calls", calls.len());
    calls
}

/// Returns a function from a call's number and first argument to the filter's response.
fn filter_for(abi: Abi, capabilities: &Capabilities) -> impl Fn(u32, u32) -> u32 + use<> {
    let program = program(if AMD64.contains(&abi) { AMD64 } else { ARM64 }, capabilities).unwrap();
    move |number, argument| filter::interpret(&program, abi.audit_arch(), number, argument)
}

/// Everything that Docker's default profile refuses even with all capabilities, among the calls of
/// Linux 6.1.
const NEVER_IN_DOCKER: &str = "
    _sysctl add_key afs_syscall bdflush break create_module ftime get_kernel_syms get_tls getpmsg gtty idle io_uring_enter
    io_uring_register io_uring_setup kexec_file_load kexec_load keyctl lock migrate_pages move_pages mpx nfsservctl nice oldfstat oldlstat
    oldolduname oldstat olduname pciconfig_iobase pciconfig_read pciconfig_write pivot_root prof profil putpmsg query_module readdir
    request_key security sgetmask sigaction signal sigpending sigsuspend ssetmask stty swapoff swapon sysfs tuxcall ulimit uselib
    userfaultfd usr26 usr32 ustat vm86 vm86old vserver";

#[test]
fn every_abi_allows_exactly_the_calls_that_docker_allows() {
    let never: BTreeSet<&str> = NEVER_IN_DOCKER.split_ascii_whitespace().collect();
    for abi in all_abis() {
        let respond = filter_for(abi, &ALL.into());
        let is_wrong = |(name, number): &(String, u32)| (respond(*number, 8) == ALLOW) == never.contains(name.as_str());
        // Newer headers have calls that the list does not cover.
        let wrong: Vec<_> =
            header(abi).into_iter().filter(|(_, number)| !(451..512).contains(&(number & 0xffff))).filter(is_wrong).collect();
        assert_eq!(wrong, [], "{abi:?}");
    }
}

#[test]
fn capabilities_allow_only_their_own_calls() {
    let guarded = [
        ("SYS_ADMIN", "mount umount umount2 unshare setns fsopen open_tree sethostname clone3"),
        ("SYS_BOOT", "reboot"),
        ("SYS_CHROOT", "chroot"),
        ("SYS_MODULE", "init_module finit_module delete_module"),
        ("SYS_RAWIO", "iopl ioperm"),
        ("SYS_TIME", "stime settimeofday clock_settime clock_settime64"),
        ("DAC_READ_SEARCH", "open_by_handle_at"),
    ];
    for abi in all_abis() {
        let numbers = header(abi);
        for (capability, calls) in guarded {
            let others = filter_for(abi, &ALL.into_iter().filter(|name| *name != capability).collect());
            let granted = filter_for(abi, &[capability].into());
            for (name, number) in calls.split(' ').filter_map(|name| numbers.get_key_value(name)) {
                let refused = if name == "clone3" { ENOSYS } else { EPERM };
                assert_eq!((others(*number, 0), granted(*number, 0)), (refused, ALLOW), "{name} on {abi:?}");
            }
        }
    }
}

#[test]
fn arguments_are_restricted_on_every_abi() {
    let cases = [
        ("clone", 0x11, ALLOW),
        ("clone", 0x1000_0011, EPERM),
        ("clone", 0x2_0000, EPERM),
        ("personality", 8, ALLOW),
        ("personality", u32::MAX, ALLOW),
        ("personality", 0x4_0000, EPERM),
        ("socket", 37, ALLOW),
        ("socket", 38, EPERM),
        ("socket", 39, ALLOW),
        ("socket", 40, EPERM),
        ("socket", 41, ALLOW),
        ("renameat", 0, ALLOW),
        ("bpf", 0, EPERM),
        ("keyctl", 0, EPERM),
    ];
    for abi in all_abis() {
        let (numbers, respond) = (header(abi), filter_for(abi, &Capabilities::new()));
        for (name, argument, expected) in cases {
            assert_eq!(respond(numbers[name], argument), expected, "{name}({argument:#x}) on {abi:?}");
        }
    }
    let (socketcall, respond) = (header(Abi::I386)["socketcall"], filter_for(Abi::I386, &Capabilities::new()));
    assert_eq!([1, 2, 20].map(|call| respond(socketcall, call)), [EPERM, ALLOW, ALLOW]);
}

#[test]
fn unknown_calls_get_enosys_and_unknown_architectures_are_killed() {
    for abi in all_abis() {
        let respond = filter_for(abi, &ALL.into());
        let base = if abi == Abi::X32 { 0x4000_0000 } else { 0 };
        assert_eq!([452, 466].map(|number| respond(base + number, 0)), [ALLOW; 2], "fchmodat2 and removexattrat on {abi:?}");
        assert_eq!([base + 467, base + 511, base + 548, 0xf_0007, u32::MAX].map(|number| respond(number, 0)), [ENOSYS; 5], "{abi:?}");
    }
    assert_eq!(filter_for(Abi::X86_64, &ALL.into())(521, 0), ENOSYS, "an x32 number without the x32 bit");
    let arm64 = program(ARM64, &Capabilities::new()).unwrap();
    assert_eq!(filter::interpret(&arm64, Abi::I386.audit_arch(), 1, 0), libc::SECCOMP_RET_KILL_PROCESS);
}

#[test]
fn every_name_in_the_profile_exists_and_programs_are_short() {
    assert!(WITH_CAPABILITY.iter().all(|(name, _)| ALL.contains(name)));
    let known: BTreeSet<&str> = all_abis().flat_map(Abi::calls).map(|(_, name)| name).collect();
    assert_eq!(rules(&ALL.into()).into_keys().filter(|name| !known.contains(name)).collect::<Vec<_>>(), [""; 0]);
    let each = WITH_CAPABILITY.iter().map(|(name, _)| Capabilities::from([*name]));
    for capabilities in each.chain([Capabilities::new(), ALL.into()]) {
        for abis in [AMD64, ARM64] {
            assert!(program(abis, &capabilities).unwrap().len() < 700, "every instruction slows down container starts");
        }
    }
}

#[test]
fn only_the_default_capabilities_get_the_filter_that_was_compiled_in_advance() {
    compile_default().unwrap();
    let (abi, default) = (abi::NATIVE[0], Capabilities::from(capabilities::DEFAULT));
    let numbers = header(abi);
    for (held, expected) in [(default.clone(), [ALLOW, EPERM]), (Capabilities::new(), [EPERM, EPERM]), (ALL.into(), [ALLOW, ALLOW])] {
        let program = native_program(&held).unwrap();
        assert_eq!(matches!(program, Cow::Borrowed(_)), held == default);
        assert_eq!(["chroot", "mount"].map(|call| filter::interpret(&program, abi.audit_arch(), numbers[call], 0)), expected);
    }
}
