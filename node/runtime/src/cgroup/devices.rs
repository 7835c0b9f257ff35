//! Device access control for cgroup v2, which uses an eBPF program instead of a device controller.
//! This module generates the program and attaches it to the cgroup before the container's first
//! process runs.
//!
//! The kernel verifies the program when it is loaded, and then runs it to allow or deny each `open`
//! and `mknod` of a device.

use std::fs::File;
use std::io;
use std::os::fd::{AsRawFd as _, FromRawFd as _, OwnedFd};
use std::path::Path;

use crate::spec::Rule;

/// An eBPF instruction (`struct bpf_insn`).
#[repr(C)]
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Instruction {
    code: u8,
    registers: u8,
    offset: i16,
    value: i32,
}

// Registers for the result, the access request, and the request's fields.
const REG_RESULT: u8 = 0;
const REG_CONTEXT: u8 = 1;
const REG_DEVICE_TYPE: u8 = 2;
const REG_ACCESS: u8 = 3;
const REG_MAJOR: u8 = 4;
const REG_MINOR: u8 = 5;

// Opcodes from `linux/bpf_common.h` and `linux/bpf.h`.
const LOAD: u8 = 0x61;
const AND: u8 = 0x54;
const SHIFT_RIGHT: u8 = 0x74;
const COPY: u8 = 0xbc;
const SET: u8 = 0xb7;
const JNE_IMMEDIATE: u8 = 0x55;
const JNE_REGISTER: u8 = 0x5d;
const EXIT: u8 = 0x95;

fn with_immediate(code: u8, register: u8, value: i32) -> Instruction {
    Instruction { code, registers: register, offset: 0, value }
}

fn with_registers(code: u8, to: u8, from: u8) -> Instruction {
    Instruction { code, registers: to | from << 4, offset: 0, value: 0 }
}

/// Compiles the rules. The last matching rule wins, so they are checked in reverse order.
fn program(rules: &[Rule]) -> Vec<Instruction> {
    let load = |register, offset| Instruction { offset, ..with_registers(LOAD, register, REG_CONTEXT) };
    let mut program = vec![
        load(REG_DEVICE_TYPE, 0),
        with_immediate(AND, REG_DEVICE_TYPE, 0xffff),
        load(REG_ACCESS, 0),
        with_immediate(SHIFT_RIGHT, REG_ACCESS, 16),
        load(REG_MAJOR, 4),
        load(REG_MINOR, 8),
    ];
    rules.iter().rev().for_each(|rule| program.extend(compile_rule(rule)));
    program.extend([with_immediate(SET, REG_RESULT, 0), with_immediate(EXIT, 0, 0)]);
    program
}

/// Compiles one rule. The code returns the rule's verdict if it matches, and otherwise falls
/// through.
fn compile_rule(rule: &Rule) -> Vec<Instruction> {
    let access: i32 =
        [('m', 1), ('r', 2), ('w', 4)].into_iter().filter(|(letter, _)| rule.access.contains(*letter)).map(|(_, bit)| bit).sum();
    let number = |number: i64| i32::try_from(number).unwrap_or(-1);
    let mut checks = Vec::new();
    if rule.kind != 'a' {
        checks.push(with_immediate(JNE_IMMEDIATE, REG_DEVICE_TYPE, if rule.kind == 'b' { 1 } else { 2 }));
    }
    // The rule matches only if it covers every requested type of access (read, write, mknod).
    checks.extend([
        with_registers(COPY, REG_CONTEXT, REG_ACCESS),
        with_immediate(AND, REG_CONTEXT, access),
        with_registers(JNE_REGISTER, REG_CONTEXT, REG_ACCESS),
    ]);
    checks.extend(rule.major.map(|major| with_immediate(JNE_IMMEDIATE, REG_MAJOR, number(major))));
    checks.extend(rule.minor.map(|minor| with_immediate(JNE_IMMEDIATE, REG_MINOR, number(minor))));
    checks.extend([with_immediate(SET, REG_RESULT, rule.allow.into()), with_immediate(EXIT, 0, 0)]);
    let end = checks.len();
    for (place, instruction) in checks.iter_mut().enumerate() {
        if [JNE_IMMEDIATE, JNE_REGISTER].contains(&instruction.code) {
            instruction.offset = i16::try_from(end - place - 1).unwrap_or(i16::MAX);
        }
    }
    checks
}

/// The arguments of `BPF_PROG_LOAD` (`union bpf_attr`).
#[repr(C)]
#[derive(Default)]
struct ProgLoadAttr {
    kind: u32,
    count: u32,
    instructions: u64,
    license: u64,
    log_level: u32,
    log_size: u32,
    log: u64,
    version: u32,
    flags: u32,
}

/// The arguments of `BPF_PROG_ATTACH`.
#[repr(C)]
struct ProgAttachAttr {
    group: u32,
    program: u32,
    kind: u32,
    flags: u32,
}

const PROG_LOAD: libc::c_int = 5;
const PROG_ATTACH: libc::c_int = 8;
const TYPE_CGROUP_DEVICE: u32 = 15;
const CGROUP_DEVICE: u32 = 6;
/// `BPF_F_ALLOW_MULTI`: the programs of ancestor cgroups run as well.
const ALLOW_MULTI: u32 = 2;

/// Attaches a filter that enforces `rules` on the processes of a cgroup.
///
/// # Errors
/// Fails if the cgroup does not exist or the kernel does not support device programs.
pub(super) fn attach_filter(group: &Path, rules: &[Rule]) -> io::Result<()> {
    let (program, group) = (load(rules)?, File::open(group)?);
    let number = |fd: i32| u32::try_from(fd).unwrap_or(u32::MAX);
    let attach =
        ProgAttachAttr { group: number(group.as_raw_fd()), program: number(program.as_raw_fd()), kind: CGROUP_DEVICE, flags: ALLOW_MULTI };
    bpf(PROG_ATTACH, &attach).map(drop)
}

/// Checks that the kernel accepts device programs, without attaching one.
pub(crate) fn probe_device_filter() -> io::Result<()> {
    load(&[]).map(drop)
}

fn load(rules: &[Rule]) -> io::Result<OwnedFd> {
    let (instructions, license) = (program(rules), c"GPL");
    let load = ProgLoadAttr {
        kind: TYPE_CGROUP_DEVICE,
        count: u32::try_from(instructions.len()).unwrap_or(u32::MAX),
        instructions: instructions.as_ptr() as u64,
        license: license.as_ptr() as u64,
        ..ProgLoadAttr::default()
    };
    let program = bpf(PROG_LOAD, &load)?;
    #[expect(unsafe_code, reason = "the system call returns a new descriptor as an integer")]
    let program = unsafe { OwnedFd::from_raw_fd(program) };
    Ok(program)
}

fn bpf<T>(what: libc::c_int, attributes: &T) -> io::Result<i32> {
    #[expect(unsafe_code, reason = "libc has no wrapper for bpf(2); the attributes outlive the call and have the size passed")]
    let answer = unsafe { libc::syscall(libc::SYS_bpf, what, std::ptr::from_ref(attributes), size_of::<T>()) };
    if answer < 0 { Err(io::Error::last_os_error()) } else { Ok(i32::try_from(answer).unwrap_or(-1)) }
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use super::*;

    fn rule(allow: bool, kind: char, numbers: (Option<i64>, Option<i64>), access: &str) -> Rule {
        Rule { allow, kind, major: numbers.0, minor: numbers.1, access: access.to_owned() }
    }

    /// Returns a test cgroup path in the v2 tree. Every host with systemd mounts that tree, even in
    /// the hybrid layout.
    fn unified() -> std::path::PathBuf {
        let mounts = std::fs::read_to_string("/proc/self/mounts").unwrap();
        let found = mounts.lines().find_map(|line| line.split_once(" cgroup2 ")?.0.split(' ').nth(1)).unwrap();
        Path::new(found).join(format!("cluster-devices-{}", std::process::id()))
    }

    /// Tests against the real kernel: a shell in the cgroup tries each access and prints those that
    /// succeed.
    #[test]
    fn the_device_filter_enforces_its_rules_on_processes() {
        let group = unified();
        std::fs::create_dir(&group).unwrap();
        let rules = [
            rule(false, 'a', (None, None), "rwm"),
            rule(true, 'c', (None, None), "m"),
            rule(true, 'c', (Some(1), Some(3)), "rwm"),
            rule(true, 'c', (Some(1), Some(5)), "r"),
            rule(true, 'c', (Some(5), None), "rw"),
            rule(false, 'c', (Some(1), Some(7)), "rwm"),
        ];
        let held = attach_filter(&group, &rules);
        let node = std::env::temp_dir().join(format!("cluster-node-{}", std::process::id()));
        let script = r#"
            echo $$ >"$0/cgroup.procs"
            try() { if (eval "$2") 2>&-; then printf "%s " "$1"; fi; }
            try null '</dev/null'; try write-null '>/dev/null'; try both-null '<>/dev/null'
            try zero '</dev/zero'; try write-zero '>/dev/zero'; try both-zero '<>/dev/zero'
            try random '</dev/urandom'; try full '</dev/full'
            try make "mknod $1 c 1 8"; try made "<$1"; rm -f "$1"; try disk "mknod $1 b 8 0"; rm -f "$1""#;
        let could = Command::new("sh").args(["-c", script]).args([&group, &node]).output().unwrap();
        let removed = std::fs::remove_dir(&group);
        assert!(held.is_ok() && removed.is_ok(), "{held:?} {removed:?}");
        assert_eq!(String::from_utf8_lossy(&could.stdout).trim(), "null write-null both-null zero make", "{could:?}");
    }

    #[test]
    fn allow_all_rule_compiles_to_a_minimal_program() {
        let program = program(&[rule(true, 'a', (None, None), "rwm")]);
        assert_eq!(program.len(), 6 + 5 + 2);
        assert_eq!(size_of::<Instruction>(), 8);
    }
}
