//! Aligns the binary's segments so that the kernel can map it with huge pages. Each container has
//! two helper processes that are forked from this binary. With huge pages, those processes need no
//! page tables for the binary's code (see `node/runtime/src/embedded/huge_pages.rs`).

fn main() {
    println!("cargo:rerun-if-changed=build.rs");
    if std::env::var_os("CARGO_FEATURE_NODE").is_none() {
        return;
    }
    println!("cargo:rustc-link-arg-bins=-Wl,-z,max-page-size=2097152");
}
