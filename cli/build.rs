//! Sets the linker options of the full binary.

fn main() {
    println!("cargo:rerun-if-changed=build.rs");
    if std::env::var_os("CARGO_FEATURE_NODE").is_none() {
        return;
    }
    // Align the segments so that the kernel can map the binary with huge pages. Each container has
    // two helper processes that are forked from this binary. With huge pages, those processes need
    // no page tables for the binary's code (see `node/runtime/src/embedded/huge_pages.rs`).
    println!("cargo:rustc-link-arg-bins=-Wl,-z,max-page-size=2097152");
    // As a position-independent executable, an unoptimized build applies half a million relocations
    // at each start, and the tests start it many thousands of times.
    if std::env::var("PROFILE").is_ok_and(|profile| profile == "debug") {
        println!("cargo:rustc-link-arg-bins=-no-pie");
    }
}
