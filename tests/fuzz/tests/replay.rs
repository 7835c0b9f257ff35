//! Replays the fuzzing corpus: the fuzzer's findings and the valid seed inputs.

use std::path::Path;
use std::sync::atomic::{AtomicUsize, Ordering};

static PANICS: AtomicUsize = AtomicUsize::new(0);

/// Counts panics with a hook, because a runtime catches the panics of its tasks.
#[test]
fn no_corpus_input_panics() {
    let told = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        PANICS.fetch_add(1, Ordering::SeqCst);
        told(panic);
    }));
    for name in cluster_fuzz::names() {
        let directory = Path::new(env!("CARGO_MANIFEST_DIR")).join("corpus").join(name);
        let mut inputs: Vec<_> = std::fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path()).collect();
        assert!(!inputs.is_empty(), "{name} has no inputs");
        inputs.sort();
        let target = cluster_fuzz::target(name);
        for input in inputs {
            target(&std::fs::read(&input).unwrap());
            assert_eq!(PANICS.load(Ordering::SeqCst), 0, "{}", input.display());
        }
    }
}
