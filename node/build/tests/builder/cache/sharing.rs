//! Tests cache persistence, eviction and sharing between concurrent builds.

use std::fs;
use std::path::Path;
use std::time::Duration;

use cluster_build::{BuildError, BuildRequest, ProgressEvent, ProgressKind};
use cluster_image::StoreConfig;
use tokio::sync::mpsc;

use super::fixture::{BuildFixture, Steps};

fn cache_hits(steps: &Steps) -> Vec<bool> {
    steps.iter().filter(|(title, _)| !title.contains("FROM")).map(|(_, is_found)| *is_found).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn an_identical_build_reuses_the_cached_image_even_after_a_restart() {
    let bench = BuildFixture::new().await;
    let recipe = "FROM base\nRUN date +%N >/now\nRUN echo b";
    let (first, steps) = bench.build(recipe).await;
    assert_eq!(cache_hits(&steps), [false, false]);
    assert_eq!(bench.build(recipe).await.0, first);
    let bench = bench.reopen();
    let (again, steps) = bench.build(recipe).await;
    assert_eq!((again, cache_hits(&steps)), (first.clone(), vec![true, true]));

    let (other, steps) = bench.make(BuildRequest { no_cache: true, ..bench.order(recipe) }).await.unwrap();
    assert_eq!(cache_hits(&steps), [false, false]);
    assert_ne!(other.id, first.id);
    assert_eq!(bench.build(recipe).await.0.id, other.id, "the most recent result is cached");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_missing_layer_is_rebuilt() {
    let bench = BuildFixture::new().await;
    let recipe = "FROM base\nRUN echo a >/a\nRUN echo b >/b";
    let (image, _) = bench.build(recipe).await;
    fs::remove_dir_all(&image.layers[image.layers.len() - 2]).unwrap();
    let bench = bench.reopen();
    let (again, steps) = bench.build(recipe).await;
    assert!(!cache_hits(&steps)[0]);
    assert!(again.layers.iter().all(|layer| layer.is_dir()));
}

#[tokio::test(flavor = "multi_thread")]
async fn completed_steps_of_a_failed_build_are_cached() {
    let bench = BuildFixture::new().await;
    let error = bench.make(bench.order("FROM base\nRUN echo a\nRUN echo why; exit 3")).await.unwrap_err();
    let BuildError::Step(failed) = error else { panic!("{error}") };
    assert_eq!((failed.line, failed.output.as_slice()), (3, ["why".to_owned()].as_slice()));
    assert!(failed.reason.contains("exit code 3"), "{}", failed.reason);
    let bench = bench.reopen();
    assert_eq!(cache_hits(&bench.build("FROM base\nRUN echo a\nRUN echo c").await.1), [true, false]);
}

/// Each build leaves 1 MiB that no image uses, and the cache has room for three.
#[tokio::test(flavor = "multi_thread")]
async fn the_cache_has_a_size_limit_and_evicts_the_least_recently_used_entry() {
    const PIECE: u64 = 1 << 20;
    let cap = 3 * PIECE + PIECE / 2;
    let bench = BuildFixture::with(StoreConfig { cache: Some(cap), ..StoreConfig::default() }).await;
    let images = &bench.builder.images;
    let (base, directories) = (images.bytes(), || fs::read_dir(bench.directory.path().join("images/layers")).unwrap().count());
    let (before, step) = (directories(), |number: usize| format!("FROM base\nRUN busybox head -c {PIECE} /dev/urandom >/{number}\n"));
    for number in 0..6 {
        bench.make(bench.order(&format!("{}RUN exit 1", step(number)))).await.unwrap_err();
        // Keep using the first entry.
        bench.make(bench.order(&format!("{}RUN exit 1", step(0)))).await.unwrap_err();
        let kept = images.bytes() - base;
        assert!(kept <= cap && directories() - before == usize::try_from(kept / PIECE).unwrap(), "{kept} after {number}");
    }
    assert_eq!(images.bytes() - base, 3 * PIECE);
    for (number, is_kept) in [(0, true), (5, true), (4, true), (1, false)] {
        assert_eq!(cache_hits(&bench.build(&step(number)).await.1), [is_kept], "{number}");
    }
    // Layers used by images are kept beyond the limit. Pruning the images frees all of them.
    assert_eq!(images.bytes() - base, 4 * PIECE);
    assert_eq!(images.prune(false).await.unwrap().freed, 4 * PIECE);
    assert_eq!((images.bytes(), directories()), (base, before));
}

#[tokio::test(flavor = "multi_thread")]
async fn identical_concurrent_steps_run_once() {
    let bench = BuildFixture::new().await;
    let recipe = "FROM base\nRUN sleep 1; date +%N >/now";
    let ((one, first), (other, second)) = tokio::join!(bench.build(recipe), bench.build(recipe));
    assert_eq!(one.id, other.id);
    let mut both = [cache_hits(&first), cache_hits(&second)];
    both.sort();
    assert_eq!(both, [vec![false], vec![true]]);
}

/// Each of two stages waits for the other to start, so they would never finish if run in sequence.
#[tokio::test(flavor = "multi_thread")]
async fn stages_run_at_the_same_time() {
    let bench = BuildFixture::new().await;
    // Each command exits only after it has seen the other's file.
    let meet = |own: &str, other: &str| {
        format!(
            "RUN --mount=type=cache,target=/m echo >/m/{own}; for i in $(busybox seq 600); do [ -e /m/{other} ] && exit; busybox sleep 0.1; done; exit 1"
        )
    };
    let (a, b) = (meet("a", "b"), meet("b", "a"));
    bench
        .build(&format!("FROM base AS a\n{a}\nFROM base AS b\n{b}\nFROM base\nCOPY --from=a /etc/passwd /a\nCOPY --from=b /etc/passwd /b"))
        .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn source_date_epoch_makes_an_image_reproducible() {
    let mut digests = Vec::new();
    for _ in 0..2 {
        let bench = BuildFixture::new().await;
        let recipe = "FROM scratch\nCOPY --from=base / /\nCOPY . /c\nWORKDIR /w\nRUN echo a >a; busybox mkdir b; busybox ln -s a c";
        fs::write(bench.context().join("f"), "f").unwrap();
        let mut order = bench.order(recipe);
        order.options.arguments.insert("SOURCE_DATE_EPOCH".to_owned(), "1000000000".to_owned());
        let (image, _) = bench.make(order).await.unwrap();
        assert_eq!(image.created.as_deref(), Some("2001-09-09T01:46:40Z"));
        digests.push(image.digest);
    }
    assert_eq!(digests[0], digests[1]);
}

/// Other commands occupy all slots, so the copy waits after computing its key, and its file changes
/// in the meantime.
#[tokio::test(flavor = "multi_thread")]
async fn a_file_changed_before_the_copy_is_not_cached_under_its_old_key() {
    let bench = BuildFixture::new().await;
    let file = bench.context().join("f");
    let places = std::thread::available_parallelism().unwrap().get().clamp(2, 16);
    let others = (0..places).map(|place| format!("FROM base\nRUN busybox sleep 3; echo {place}"));
    let others = others.collect::<Vec<_>>();
    let others = futures::future::join_all(others.iter().map(|recipe| bench.build(recipe)));
    let copy = async {
        tokio::time::sleep(Duration::from_secs(1)).await;
        fs::write(&file, "before").unwrap();
        let change = async {
            tokio::time::sleep(Duration::from_secs(1)).await;
            fs::write(&file, "after").unwrap();
        };
        tokio::join!(bench.build("FROM base\nCOPY f /f"), change)
    };
    let _ = tokio::join!(others, copy);
    fs::write(&file, "before").unwrap();
    let (image, _) = bench.build("FROM base\nCOPY f /f").await;
    assert_eq!(fs::read_to_string(image.layers.last().unwrap().join("f")).unwrap(), "before");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_abandoned_build_is_canceled_and_leaves_no_files_or_processes() {
    let bench = BuildFixture::new().await;
    let order = bench.order("FROM base\nRUN echo begun; busybox sleep 1000");
    let (say, mut said) = mpsc::channel::<ProgressEvent>(1);
    let listen = async move { while !matches!(said.recv().await.unwrap().what, ProgressKind::Line(_)) {} };
    let (built, ()) = tokio::join!(bench.builder.build(&order, say), listen);
    assert!(matches!(built, Err(BuildError::Canceled)), "{built:?}");
    let bench = bench.reopen();
    assert_eq!(fs::read_dir(bench.directory.path().join("images/tmp")).unwrap().count(), 0);
    let running = |entry: &Path| fs::read(entry.join("cmdline")).is_ok_and(|line| line.windows(10).any(|part| part == b"sleep\x001000"));
    assert!(!fs::read_dir("/proc").unwrap().any(|entry| running(&entry.unwrap().path())));
}
