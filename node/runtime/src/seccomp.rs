//! The system-call filter of a container: Docker's default profile, compiled to BPF without a C library.
//!
//! `profile` is the tables, `filter` compiles them. This module picks the rules for a capability set, and writes them as the OCI section that
//! other runtimes read (for benchmarks and comparison). Loading the filter is the launcher's last step before the program.

mod filter;
mod profile;

use std::collections::BTreeMap;
use std::io;

use serde_json::{Value, json};

use crate::spec::capabilities::Capabilities;
use filter::Verdict;
use profile::{ALWAYS, ALWAYS_HERE, ALWAYS_NEW, CONDITIONAL, Call, Test, WITH_CAPABILITY};

/// The calls that are allowed whatever their arguments, for a capability set.
fn plain_calls(capabilities: &Capabilities) -> impl Iterator<Item = &'static Call> {
    let with = WITH_CAPABILITY.iter().filter(|(name, _)| capabilities.contains(name)).flat_map(|(_, calls)| calls.iter());
    ALWAYS.iter().chain(ALWAYS_HERE).chain(ALWAYS_NEW).chain(with)
}

/// Holds the calling process, and all that it starts, to the calls of a capability set.
///
/// # Errors
/// When the kernel refuses: nothing may run then.
pub(crate) fn load(capabilities: &Capabilities) -> io::Result<()> {
    filter::load(&filter::compile(&verdicts(capabilities))?)
}

/// What is said to each call that is not simply refused.
fn verdicts(capabilities: &Capabilities) -> BTreeMap<i64, Verdict> {
    let conditional = CONDITIONAL.iter().map(|((_, number), tests)| (*number, Verdict::AllowIf(tests)));
    // A library that hears EPERM gives up, one that hears ENOSYS uses `clone`.
    let mut verdicts: BTreeMap<i64, Verdict> = conditional.chain([(libc::SYS_clone3, Verdict::Refuse(libc::ENOSYS))]).collect();
    // A call that is allowed as it is needs no conditions, also where the table has some.
    verdicts.extend(plain_calls(capabilities).map(|(_, number)| (*number, Verdict::Allow)));
    verdicts
}

/// The same rules as the `linux.seccomp` section of an OCI spec.
pub(crate) fn oci_section(capabilities: &Capabilities) -> Value {
    let bare = |name: &str| name.trim_start_matches("SYS_").to_owned();
    let plain: Vec<String> = plain_calls(capabilities).map(|(name, _)| bare(name)).collect();
    let mut rules = vec![json!({ "names": plain, "action": "SCMP_ACT_ALLOW" })];
    for ((name, _), tests) in CONDITIONAL {
        if plain.contains(&bare(name)) {
            continue;
        }
        for test in *tests {
            let argument = match *test {
                Test::Equal(value) => json!({ "index": 0, "value": value, "op": "SCMP_CMP_EQ" }),
                Test::Below(value) => json!({ "index": 0, "value": value, "op": "SCMP_CMP_LT" }),
                Test::Above(value) => json!({ "index": 0, "value": value, "op": "SCMP_CMP_GT" }),
                Test::Without(mask) => json!({ "index": 0, "value": mask, "valueTwo": 0, "op": "SCMP_CMP_MASKED_EQ" }),
            };
            rules.push(json!({ "names": [bare(name)], "action": "SCMP_ACT_ALLOW", "args": [argument] }));
        }
    }
    if !capabilities.contains("SYS_ADMIN") {
        rules.push(json!({ "names": ["clone3"], "action": "SCMP_ACT_ERRNO", "errnoRet": libc::ENOSYS }));
    }
    json!({ "defaultAction": "SCMP_ACT_ERRNO", "defaultErrnoRet": libc::EPERM, "architectures": [architecture()], "syscalls": rules })
}

/// The OCI name of the architecture that this was built for.
fn architecture() -> &'static str {
    if cfg!(target_arch = "aarch64") { "SCMP_ARCH_AARCH64" } else { "SCMP_ARCH_X86_64" }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn capabilities_open_their_calls_only() {
        let has = |capabilities: &Capabilities, name: &str| plain_calls(capabilities).any(|(known, _)| *known == name);
        let (none, admin) = (Capabilities::new(), Capabilities::from(["SYS_ADMIN"]));
        assert!(!has(&none, "SYS_mount") && has(&admin, "SYS_mount"));
        assert!(!has(&none, "SYS_bpf") && !has(&none, "SYS_unshare") && !has(&none, "SYS_keyctl") && has(&none, "SYS_read"));
        assert!(!has(&admin, "SYS_reboot"));
    }

    /// What a library makes of the same tables: one comparison for each call.
    fn witness(capabilities: &Capabilities) -> Vec<libc::sock_filter> {
        use seccompiler::{SeccompAction, SeccompCmpArgLen, SeccompCmpOp, SeccompCondition, SeccompFilter, SeccompRule};
        let rule = |test: &Test| {
            let (operator, value) = match *test {
                Test::Equal(value) => (SeccompCmpOp::Eq, value),
                Test::Below(value) => (SeccompCmpOp::Lt, value),
                Test::Above(value) => (SeccompCmpOp::Gt, value),
                Test::Without(mask) => (SeccompCmpOp::MaskedEq(mask.into()), 0),
            };
            SeccompRule::new(vec![SeccompCondition::new(0, SeccompCmpArgLen::Dword, operator, value.into()).unwrap()]).unwrap()
        };
        let mut rules: BTreeMap<_, _> =
            CONDITIONAL.iter().map(|((_, number), tests)| (*number, tests.iter().map(rule).collect())).collect();
        rules.extend(plain_calls(capabilities).map(|(_, number)| (*number, Vec::new())));
        let filter = SeccompFilter::new(rules, SeccompAction::Errno(1), SeccompAction::Allow, std::env::consts::ARCH.try_into().unwrap());
        let program: seccompiler::BpfProgram = filter.unwrap().try_into().unwrap();
        program.iter().map(|step| libc::sock_filter { code: step.code, jt: step.jt, jf: step.jf, k: step.k }).collect()
    }

    #[test]
    fn every_call_gets_the_answer_that_a_library_would_give() {
        let each = WITH_CAPABILITY.iter().map(|(name, _)| Capabilities::from([*name]));
        for set in each.chain([Capabilities::new(), crate::spec::capabilities::ALL.into()]) {
            let (ours, theirs) = (filter::compile(&verdicts(&set)).unwrap(), witness(&set));
            for number in (0..600).chain([0x4000_0000, 0x4000_0001, u32::MAX]) {
                for argument in [0, 8, 9, 37, 38, 39, 40, 41, 0x2_0000, 0x2_0008, 0x1000_0011, u32::MAX] {
                    let is_clone3 = i64::from(number) == libc::SYS_clone3 && !set.contains("SYS_ADMIN");
                    let wanted =
                        if is_clone3 { libc::SECCOMP_RET_ERRNO | 38 } else { filter::run(&theirs, filter::ARCH, number, argument) };
                    assert_eq!(filter::run(&ours, filter::ARCH, number, argument), wanted, "call {number} with {argument:#x} and {set:?}");
                }
            }
            assert_eq!(filter::run(&ours, 0x4000_0003, 1, 0), libc::SECCOMP_RET_KILL_PROCESS, "a call of a 32-bit program");
        }
    }

    #[test]
    fn every_capability_in_the_table_exists_and_programs_fit() {
        let mut all = Capabilities::new();
        for (name, _) in WITH_CAPABILITY {
            all.extend(crate::spec::capabilities::ALL.into_iter().filter(|known| known == name));
        }
        assert_eq!(all.len(), WITH_CAPABILITY.len());
        for set in [Capabilities::new(), all] {
            assert!(filter::compile(&verdicts(&set)).unwrap().len() < 200, "the kernel takes its time with each instruction");
        }
    }
}
