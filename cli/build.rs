//! Sets the linker options of the full binary.

fn main() {
    println!("cargo:rerun-if-changed=build.rs");
    if std::env::var_os("CARGO_FEATURE_NODE").is_none() {
        return;
    }
    // Generic code has many identical copies. Of the default linkers, only that for amd64 can merge them.
    let is_debug = std::env::var("PROFILE").is_ok_and(|profile| profile == "debug");
    if !is_debug && std::env::var("TARGET").is_ok_and(|target| target == "x86_64-unknown-linux-gnu") {
        println!("cargo:rustc-link-arg-bins=-Wl,--icf=all");
    }
    // As a position-independent executable, an unoptimized build applies half a million relocations
    // at each start, and the tests start it many thousands of times.
    if is_debug {
        println!("cargo:rustc-link-arg-bins=-no-pie");
    }
}
