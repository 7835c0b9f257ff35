//! The system call filter of a container: Docker's default seccomp profile, compiled to BPF without
//! libseccomp.
//!
//! `profile` lists the rules by name, `abi` numbers the calls, and `filter` compiles the result.
//! This module selects the rules for a capability set, and also writes them as the OCI section that
//! other runtimes read in benchmarks and comparisons.

mod abi;
mod filter;
mod profile;

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::io;
use std::sync::OnceLock;

use serde_json::{Value, json};

use crate::spec::capabilities::{self, Capabilities};
use abi::Abi;
use filter::Verdict;
use profile::{ALWAYS, ALWAYS_32_BIT, ArgumentTest, CONDITIONAL, WITH_CAPABILITY};

pub(crate) use filter::probe;

/// The default capabilities and their filter.
static DEFAULT_FILTER: OnceLock<(Capabilities, Vec<libc::sock_filter>)> = OnceLock::new();

/// Compiles the filter for the default capabilities, so that the processes that the caller forks need
/// not do that for each container, health check and exec.
pub(crate) fn compile_default() -> io::Result<()> {
    let capabilities = Capabilities::from(capabilities::DEFAULT);
    let program = program(abi::NATIVE, &capabilities)?;
    DEFAULT_FILTER.get_or_init(|| (capabilities, program));
    Ok(())
}

/// Restricts the calling process and its descendants to the calls that a capability set allows.
///
/// # Errors
/// Fails if the kernel rejects the filter. The container must not run in that case.
pub(crate) fn load(capabilities: &Capabilities) -> io::Result<()> {
    filter::load(&native_program(capabilities)?)
}

fn native_program(capabilities: &Capabilities) -> io::Result<Cow<'static, [libc::sock_filter]>> {
    match DEFAULT_FILTER.get() {
        Some((default, program)) if default == capabilities => Ok(program.into()),
        _ => program(abi::NATIVE, capabilities).map(Cow::Owned),
    }
}

fn program(abis: &[Abi], capabilities: &Capabilities) -> io::Result<Vec<libc::sock_filter>> {
    let rules = rules(capabilities);
    let mut architectures: BTreeMap<u32, Vec<(u32, Verdict)>> = BTreeMap::new();
    for abi in abis {
        let verdicts = abi.calls().into_iter().map(|(number, name)| (number, *rules.get(name).unwrap_or(&filter::FORBIDDEN)));
        architectures.entry(abi.audit_arch()).or_default().extend(verdicts);
    }
    filter::compile(architectures)
}

/// Returns the verdicts by call name. Calls that are not listed are forbidden.
fn rules(capabilities: &Capabilities) -> BTreeMap<&'static str, Verdict> {
    let conditional = CONDITIONAL.iter().map(|(name, tests)| (*name, Verdict::AllowIf(tests)));
    // Fail `clone3` with ENOSYS, because C libraries fall back to `clone` after ENOSYS but not
    // after EPERM.
    let mut rules: BTreeMap<_, _> = conditional.chain([("clone3", filter::UNKNOWN)]).collect();
    let granted = WITH_CAPABILITY.iter().filter(|(name, _)| capabilities.contains(name)).map(|(_, calls)| *calls);
    let allowed = [ALWAYS, ALWAYS_32_BIT].into_iter().chain(granted).flat_map(str::split_ascii_whitespace);
    rules.extend(allowed.map(|name| (name, Verdict::Allow)));
    rules
}

/// Returns the same rules as the `linux.seccomp` section of an OCI spec.
pub(crate) fn oci_section(capabilities: &Capabilities) -> Value {
    let (mut allowed, mut entries) = (Vec::new(), Vec::new());
    for (name, verdict) in rules(capabilities) {
        match verdict {
            Verdict::Allow => allowed.push(name),
            Verdict::AllowIf(tests) => {
                entries.extend(tests.iter().map(|test| json!({ "names": [name], "action": "SCMP_ACT_ALLOW", "args": [oci_test(*test)] })));
            }
            Verdict::Refuse(error) => entries.push(json!({ "names": [name], "action": "SCMP_ACT_ERRNO", "errnoRet": error })),
        }
    }
    entries.push(json!({ "names": allowed, "action": "SCMP_ACT_ALLOW" }));
    let architectures: Vec<&str> = abi::NATIVE.iter().map(|abi| abi.oci_name()).collect();
    json!({ "defaultAction": "SCMP_ACT_ERRNO", "defaultErrnoRet": libc::EPERM, "architectures": architectures, "syscalls": entries })
}

fn oci_test(test: ArgumentTest) -> Value {
    match test {
        ArgumentTest::Equal(value) => json!({ "index": 0, "value": value, "op": "SCMP_CMP_EQ" }),
        ArgumentTest::Below(value) => json!({ "index": 0, "value": value, "op": "SCMP_CMP_LT" }),
        ArgumentTest::Above(value) => json!({ "index": 0, "value": value, "op": "SCMP_CMP_GT" }),
        ArgumentTest::Without(mask) => json!({ "index": 0, "value": mask, "valueTwo": 0, "op": "SCMP_CMP_MASKED_EQ" }),
    }
}

#[cfg(test)]
mod tests;
