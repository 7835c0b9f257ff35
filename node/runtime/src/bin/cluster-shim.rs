//! The shim as a separate binary, for this crate's tests and benchmarks. In production it runs as
//! `cluster shim`.

fn main() {
    cluster_runtime::shim::shim_main()
}
