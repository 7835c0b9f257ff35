//! Checks which crate may depend on which. A new dependency is a design decision, so it must be added
//! here, where a review sees it.

#![expect(clippy::expect_used, reason = "a check that cannot read its input has failed")]

use std::collections::{BTreeMap, BTreeSet};
use std::process::Command;

/// Each crate, with the crates of the project that it may depend on.
const ALLOWED: &[(&str, &[&str])] = &[
    ("cluster-types", &[]),
    ("cluster-async", &[]),
    ("cluster-listener", &[]),
    ("cluster-msgpack", &[]),
    ("cluster-oci", &[]),
    ("cluster-paths", &[]),
    ("cluster-trust", &[]),
    ("cluster-age-clock", &["cluster-types"]),
    ("cluster-api", &["cluster-types", "cluster-listener"]),
    ("cluster-state", &["cluster-types"]),
    ("cluster-task", &["cluster-types"]),
    ("cluster-diagnosis", &["cluster-types"]),
    ("cluster-fencing", &["cluster-types"]),
    ("cluster-decide", &["cluster-types", "cluster-diagnosis", "cluster-state"]),
    // Replaces a dependency of openraft.
    ("base2histogram", &[]),
    ("cluster-raft", &["cluster-types", "cluster-api", "cluster-state"]),
    ("cluster-backup-store", &["cluster-types", "cluster-api", "cluster-trust"]),
    ("cluster-backup-host", &["cluster-types", "cluster-api", "cluster-backup-store", "cluster-runtime"]),
    (
        "cluster-backup",
        &[
            "cluster-types",
            "cluster-api",
            "cluster-archive",
            "cluster-backup-host",
            "cluster-backup-store",
            "cluster-runtime",
            "cluster-paths",
        ],
    ),
    (
        "cluster-manager",
        &[
            "cluster-types",
            "cluster-age-clock",
            "cluster-api",
            "cluster-backup-store",
            "cluster-state",
            "cluster-decide",
            "cluster-fencing",
            "cluster-history",
            "cluster-notify",
            "cluster-raft",
            "cluster-trust",
        ],
    ),
    ("cluster-history", &["cluster-api", "cluster-types"]),
    ("cluster-notify", &["cluster-trust", "cluster-types"]),
    ("cluster-image", &["cluster-types", "cluster-oci", "cluster-trust", "cluster-archive", "cluster-paths"]),
    // The registry reaches the cluster's state through a trait.
    ("cluster-registry", &["cluster-types", "cluster-listener", "cluster-oci"]),
    ("cluster-wireguard", &[]),
    ("cluster-snapshots", &["cluster-paths"]),
    // The replicator reaches the leader, the other node and the containers through a trait.
    ("cluster-replicator", &["cluster-types", "cluster-fencing", "cluster-snapshots"]),
    (
        "cluster-standby",
        &["cluster-types", "cluster-api", "cluster-agent", "cluster-fencing", "cluster-replicator", "cluster-runtime", "cluster-snapshots"],
    ),
    ("cluster-requests", &["cluster-types", "cluster-age-clock", "cluster-api", "cluster-router", "cluster-runtime"]),
    ("cluster-network", &["cluster-types", "cluster-wireguard"]),
    // The router receives the network view, and does not need the kernel side of the network.
    ("cluster-router", &["cluster-types", "cluster-listener"]),
    (
        "cluster-runtime",
        &["cluster-types", "cluster-age-clock", "cluster-archive", "cluster-image", "cluster-network", "cluster-paths", "cluster-trust"],
    ),
    ("cluster-agent", &["cluster-types", "cluster-archive", "cluster-api", "cluster-task", "cluster-runtime"]),
    ("cluster-host", &["cluster-types", "cluster-api", "cluster-image", "cluster-network", "cluster-runtime"]),
    (
        "cluster-distribution",
        &[
            "cluster-standby",
            "cluster-backup-host",
            "cluster-archive",
            "cluster-types",
            "cluster-api",
            "cluster-host",
            "cluster-manager",
            "cluster-agent",
            "cluster-build",
            "cluster-dockerfile",
            "cluster-image",
            "cluster-network",
            "cluster-oci",
            "cluster-registry",
            "cluster-runtime",
        ],
    ),
    (
        "cluster-membership",
        &[
            "cluster-backup-store",
            "cluster-types",
            "cluster-api",
            "cluster-host",
            "cluster-raft",
            "cluster-manager",
            "cluster-agent",
            "cluster-network",
            "cluster-runtime",
            "cluster-standalone",
        ],
    ),
    (
        "cluster-metrics",
        &[
            "cluster-standby",
            "cluster-types",
            "cluster-listener",
            "cluster-host",
            "cluster-membership",
            "cluster-raft",
            "cluster-manager",
            "cluster-agent",
            "cluster-image",
            "cluster-runtime",
        ],
    ),
    (
        "cluster-daemon",
        &[
            "cluster-standby",
            "cluster-adopt",
            "cluster-backup-host",
            "cluster-types",
            "cluster-api",
            "cluster-client",
            "cluster-host",
            "cluster-distribution",
            "cluster-membership",
            "cluster-metrics",
            "cluster-docker-api",
            "cluster-agent",
            "cluster-build",
            "cluster-image",
            "cluster-network",
            "cluster-requests",
            "cluster-router",
            "cluster-runtime",
            "cluster-standalone",
        ],
    ),
    // Adoptions reach the cluster as a client, and this host's containers, ports and images directly.
    (
        "cluster-adopt",
        &[
            "cluster-types",
            "cluster-api",
            "cluster-client",
            "cluster-compose",
            "cluster-distribution",
            "cluster-docker-api",
            "cluster-network",
            "cluster-paths",
            "cluster-runtime",
            "cluster-standalone",
        ],
    ),
    ("cluster-install", &["cluster-types", "cluster-api", "cluster-client", "cluster-host", "cluster-membership", "cluster-daemon"]),
    (
        "cluster-build",
        &["cluster-types", "cluster-archive", "cluster-dockerfile", "cluster-image", "cluster-network", "cluster-runtime", "cluster-paths"],
    ),
    // Standalone containers work without the managers.
    ("cluster-standalone", &["cluster-types", "cluster-archive", "cluster-image", "cluster-network", "cluster-runtime"]),
    // The Docker API reaches the cluster as a client, and the host's images and builder directly.
    (
        "cluster-docker-api",
        &[
            "cluster-archive",
            "cluster-host",
            "cluster-types",
            "cluster-api",
            "cluster-client",
            "cluster-build",
            "cluster-dockerfile",
            "cluster-image",
            "cluster-listener",
            "cluster-oci",
            "cluster-paths",
            "cluster-standalone",
            "cluster-runtime",
        ],
    ),
    ("cluster-compose", &["cluster-types"]),
    ("cluster-dockerfile", &["cluster-types"]),
    // The client must not depend on the daemon, which serves front ends itself.
    ("cluster-client", &["cluster-types", "cluster-diagnosis", "cluster-api", "cluster-archive", "cluster-compose", "cluster-dockerfile"]),
    ("cluster-archive", &["cluster-paths"]),
    ("cluster-fake-runtime", &["cluster-types", "cluster-archive", "cluster-runtime"]),
    (
        "cluster-bench",
        &[
            "cluster-types",
            "cluster-api",
            "cluster-client",
            "cluster-state",
            "cluster-decide",
            "cluster-manager",
            "cluster-agent",
            "cluster-network",
            "cluster-runtime",
            "cluster-fake-runtime",
            "cluster-daemon",
            "cluster-host",
        ],
    ),
    (
        "cluster",
        &[
            "cluster-trust",
            "cluster-backup",
            "cluster-types",
            "cluster-api",
            "cluster-archive",
            "cluster-client",
            "cluster-compose",
            "cluster-dockerfile",
            "cluster-daemon",
            "cluster-docker-api",
            "cluster-host",
            "cluster-install",
            "cluster-membership",
            "cluster-runtime",
        ],
    ),
    ("cluster-tidy", &[]),
    ("cluster-golden", &[]),
    ("cluster-lab", &[]),
    ("cluster-every-rpc", &["cluster-api", "cluster-types"]),
    // Its model must not share code with the product.
    ("cluster-robustness", &["cluster-lab"]),
    ("cluster-cli-tests", &[]),
    // The crates that parse untrusted input.
    (
        "cluster-fuzz",
        &[
            "cluster-types",
            "cluster-api",
            "cluster-raft",
            "cluster-manager",
            "cluster-image",
            "cluster-compose",
            "cluster-dockerfile",
            "cluster-router",
        ],
    ),
    ("cluster-seeds", &["cluster-types"]),
    // A simulated cluster needs only the pure crates.
    ("cluster-sim", &["cluster-seeds", "cluster-types", "cluster-state", "cluster-decide", "cluster-task"]),
    // This simulator is separate, so that the other one can be built without openraft.
    ("cluster-sim-raft", &["cluster-seeds", "cluster-decide", "cluster-types", "cluster-state", "cluster-raft"]),
    ("cluster-sim-releases", &["cluster-seeds", "cluster-types", "cluster-state", "cluster-decide"]),
    ("cluster-sim-standby", &["cluster-seeds", "cluster-types", "cluster-fencing"]),
];

/// The crates that know nothing about the product, and that any crate may use like a library.
const LIBRARIES: [&str; 2] = ["cluster-async", "cluster-msgpack"];

/// The crates that must not reach a clock, a disk, the network or a runtime, even through a library.
const PURE: [&str; 10] = [
    "cluster-diagnosis",
    "cluster-fencing",
    "cluster-types",
    "cluster-msgpack",
    "cluster-oci",
    "cluster-state",
    "cluster-decide",
    "cluster-task",
    "cluster-compose",
    "cluster-dockerfile",
];
const IMPURE_LIBRARIES: [&str; 10] = ["cluster-async", "tokio", "tonic", "openraft", "rand", "rustix", "nix", "libc", "tracing", "futures"];

/// Returns the dependencies of each crate, without build and development dependencies.
fn dependencies() -> BTreeMap<String, BTreeSet<String>> {
    let output = Command::new(env!("CARGO"))
        .args(["metadata", "--no-deps", "--format-version", "1", "--offline"])
        .current_dir(cluster_tidy::root())
        .output()
        .expect("cargo runs");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let metadata: serde_json::Value = serde_json::from_slice(&output.stdout).expect("cargo prints JSON");
    let text = |value: &serde_json::Value| value.as_str().unwrap_or_default().to_owned();
    let normal = |package: &serde_json::Value| {
        let all = package["dependencies"].as_array().cloned().unwrap_or_default();
        all.iter().filter(|dependency| dependency["kind"].is_null()).map(|dependency| text(&dependency["name"])).collect()
    };
    metadata["packages"].as_array().expect("packages").iter().map(|package| (text(&package["name"]), normal(package))).collect()
}

#[test]
fn crates_depend_only_on_the_allowed_crates() {
    let dependencies = dependencies();
    let known: BTreeMap<&str, &[&str]> = ALLOWED.iter().copied().collect();
    for (name, found) in &dependencies {
        let allowed = known.get(name.as_str()).unwrap_or_else(|| panic!("{name} is a new crate: add it to edges.rs"));
        for dependency in found.iter().filter(|dependency| dependencies.contains_key(*dependency)) {
            assert!(allowed.iter().chain(&LIBRARIES).any(|other| other == dependency), "{name} must not depend on {dependency}");
        }
    }
}

#[test]
fn pure_crates_use_no_io_library() {
    let dependencies = dependencies();
    for name in PURE {
        for library in IMPURE_LIBRARIES {
            assert!(!dependencies[name].contains(library), "{name} is pure and must not depend on {library}");
        }
    }
}

#[test]
fn the_client_only_binary_needs_no_crate_of_a_node_or_a_manager() {
    let arguments = ["tree", "--offline", "--package", "cluster", "--no-default-features", "--edges", "normal", "--prefix", "none"];
    let output = Command::new(env!("CARGO")).args(arguments).current_dir(cluster_tidy::root()).output().expect("cargo runs");
    let tree = String::from_utf8_lossy(&output.stdout);
    let root = cluster_tidy::root().canonicalize().expect("the repository exists");
    let uses = |directory: &str| tree.contains(&format!("({}/", root.join(directory).display()));
    assert_eq!(["proto", "node", "manager"].map(uses), [true, false, false], "{tree}{}", String::from_utf8_lossy(&output.stderr));
}
