//! The libFuzzer entry point for all targets. `CLUSTER_FUZZ` selects the target.

#![no_main]

thread_local! {
    static TARGET: cluster_fuzz::Target = cluster_fuzz::target(&std::env::var("CLUSTER_FUZZ").expect("CLUSTER_FUZZ names a target"));
}

libfuzzer_sys::fuzz_target!(|input: &[u8]| TARGET.with(|target| target(input)));
