//! Runs the demo script, which checks each of its own steps and exits with an error if one fails.

#![expect(clippy::print_stderr, reason = "the test prints the demo's output")]

#[test]
fn the_demo_succeeds() {
    let shown = cluster_lab::lab::demo();
    eprintln!("{}", shown.out);
    assert_eq!(shown.code, 0, "{}", shown.err);
}
