//! Compiles system call verdicts to a classic BPF program and loads it.
//!
//! Calls with the same verdict mostly have adjacent numbers, so the program does a binary search
//! over ranges. It must be short, because on loading the kernel translates it and evaluates it once
//! for every system call.

use std::collections::BTreeMap;
use std::io;

use libc::{BPF_ABS, BPF_JA, BPF_JEQ, BPF_JGE, BPF_JGT, BPF_JMP, BPF_JSET, BPF_LD, BPF_RET, sock_filter as Instruction};

use super::profile::ArgumentTest;

/// The filter's decision for a system call.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Verdict {
    Allow,
    /// Allows the call if its first argument passes one of the tests.
    AllowIf(&'static [ArgumentTest]),
    /// Fails the call with this errno.
    Refuse(i32),
}

/// The verdict on a known call that the profile does not allow.
pub(super) const FORBIDDEN: Verdict = Verdict::Refuse(libc::EPERM);
/// The verdict for an unknown call. An older kernel would also return ENOSYS, so C libraries fall
/// back to older calls.
pub(super) const UNKNOWN: Verdict = Verdict::Refuse(libc::ENOSYS);

// Field offsets in `struct seccomp_data`.
const NUMBER_OFFSET: u32 = 0;
const ARCHITECTURE_OFFSET: u32 = 4;
const FIRST_ARGUMENT_OFFSET: u32 = 16;

/// Compiles the verdicts on call numbers, given for each audit architecture. A call of any other
/// architecture kills the process.
pub(super) fn compile(architectures: BTreeMap<u32, Vec<(u32, Verdict)>>) -> io::Result<Vec<Instruction>> {
    let mut program = vec![read(ARCHITECTURE_OFFSET)];
    for (architecture, verdicts) in architectures {
        let section = [vec![read(NUMBER_OFFSET)], search(&ranges(verdicts))?].concat();
        // Skip the section with an unconditional jump, because a conditional jump can skip at most
        // 255 instructions.
        let skip = instruction(BPF_JMP | BPF_JA, u32::try_from(section.len()).map_err(io::Error::other)?);
        program.extend([jump(BPF_JEQ, architecture, 1, 0), skip].into_iter().chain(section));
    }
    program.push(return_action(libc::SECCOMP_RET_KILL_PROCESS));
    Ok(program)
}

/// Returns the first number of each range of calls with the same verdict. The last range is
/// unbounded.
fn ranges(mut verdicts: Vec<(u32, Verdict)>) -> Vec<(u32, Verdict)> {
    verdicts.sort_by_key(|(number, _)| *number);
    let (mut ranges, mut next) = (Vec::new(), 0);
    for (number, verdict) in verdicts {
        ranges.extend((number > next).then_some((next, UNKNOWN)));
        ranges.push((number, verdict));
        next = number + 1;
    }
    ranges.push((next, UNKNOWN));
    ranges.dedup_by_key(|(_, verdict)| *verdict);
    ranges
}

fn search(ranges: &[(u32, Verdict)]) -> io::Result<Vec<Instruction>> {
    match ranges.split_at(ranges.len() / 2) {
        (_, []) => Ok(compile_verdict(UNKNOWN)),
        ([], [(_, verdict), ..]) => Ok(compile_verdict(*verdict)),
        (below, above @ [(first, _), ..]) => {
            let below = search(below)?;
            let over = u8::try_from(below.len()).map_err(io::Error::other)?;
            Ok([vec![jump(BPF_JGE, *first, over, 0)], below, search(above)?].concat())
        }
    }
}

fn compile_verdict(verdict: Verdict) -> Vec<Instruction> {
    let allow = return_action(libc::SECCOMP_RET_ALLOW);
    match verdict {
        Verdict::Allow => vec![allow],
        Verdict::Refuse(error) => vec![return_action(libc::SECCOMP_RET_ERRNO | error.unsigned_abs())],
        Verdict::AllowIf(tests) => {
            let tests = tests.iter().flat_map(|test| [skip_unless(*test), allow]);
            std::iter::once(read(FIRST_ARGUMENT_OFFSET)).chain(tests).chain(compile_verdict(FORBIDDEN)).collect()
        }
    }
}

fn skip_unless(test: ArgumentTest) -> Instruction {
    match test {
        ArgumentTest::Equal(value) => jump(BPF_JEQ, value, 0, 1),
        ArgumentTest::Above(value) => jump(BPF_JGT, value, 0, 1),
        ArgumentTest::Below(value) => jump(BPF_JGE, value, 1, 0),
        ArgumentTest::Without(mask) => jump(BPF_JSET, mask, 1, 0),
    }
}

fn read(place: u32) -> Instruction {
    instruction(BPF_LD | BPF_ABS, place)
}

fn return_action(answer: u32) -> Instruction {
    instruction(BPF_RET, answer)
}

/// Compares the accumulator with `value` and skips `if_so` or `if_not` instructions.
fn jump(comparison: u32, value: u32, if_so: u8, if_not: u8) -> Instruction {
    Instruction { jt: if_so, jf: if_not, ..instruction(BPF_JMP | comparison, value) }
}

fn instruction(code: u32, value: u32) -> Instruction {
    // All opcodes are below 256.
    Instruction { code: u16::try_from(code).unwrap_or_default(), jt: 0, jf: 0, k: value }
}

/// Installs the filter on the calling process.
pub(super) fn load(program: &[Instruction]) -> io::Result<()> {
    let program = libc::sock_fprog { len: u16::try_from(program.len()).map_err(io::Error::other)?, filter: program.as_ptr().cast_mut() };
    // SAFETY: the kernel copies the program, and both it and its instructions outlive the call.
    #[expect(unsafe_code, reason = "no dependency wraps seccomp(2)")]
    let result = unsafe { libc::syscall(libc::SYS_seccomp, libc::SECCOMP_SET_MODE_FILTER, 0, &raw const program) };
    if result == 0 { Ok(()) } else { Err(io::Error::last_os_error()) }
}

/// Checks that the kernel supports filters, without loading one.
pub(crate) fn probe() -> io::Result<()> {
    let action = libc::SECCOMP_RET_KILL_PROCESS;
    // SAFETY: the kernel only reads the action, which outlives the call.
    #[expect(unsafe_code, reason = "no dependency wraps seccomp(2)")]
    let result = unsafe { libc::syscall(libc::SYS_seccomp, libc::SECCOMP_GET_ACTION_AVAIL, 0, &raw const action) };
    if result == 0 { Ok(()) } else { Err(io::Error::last_os_error()) }
}

/// Interprets a program as the kernel would and returns the action.
#[cfg(test)]
pub(super) fn interpret(program: &[Instruction], architecture: u32, number: u32, argument: u32) -> u32 {
    let (mut next, mut held) = (0, 0);
    loop {
        let Instruction { code, jt, jf, k } = program[next];
        let skip = |holds: bool| usize::from(if holds { jt } else { jf });
        next += 1;
        match code {
            0x20 => held = [number, architecture, 0, 0, argument, 0][k as usize / 4],
            0x05 => next += k as usize,
            0x15 => next += skip(held == k),
            0x25 => next += skip(held > k),
            0x35 => next += skip(held >= k),
            0x45 => next += skip(held & k != 0),
            0x06 => return k,
            _ => panic!("unknown instruction {code:#x}"),
        }
    }
}
