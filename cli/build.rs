//! Has the program laid out so that the kernel can map it in huge pages. Each container has two forks of it, which then need no tables for its
//! code (`node/runtime/src/embedded/huge_pages.rs`).

fn main() {
    println!("cargo:rerun-if-changed=build.rs");
    println!("cargo:rustc-link-arg-bins=-Wl,-z,max-page-size=2097152");
}
