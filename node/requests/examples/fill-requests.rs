//! Fills an archive with made-up requests of the last day, in order to measure searches.
//! Usage: `fill-requests DIRECTORY SERVICE COUNT`

use std::hash::{BuildHasher as _, RandomState};
use std::time::{SystemTime, UNIX_EPOCH};

use cluster_requests::Archive;
use cluster_types::route::archive::{LineHead, write_line};

/// The size of a batch on a host with ten million requests a day.
const BATCH: u64 = 100;
const DAY_MS: u64 = 86_400_000;

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let [_, directory, service, count] =
        <[String; 4]>::try_from(Vec::from_iter(std::env::args())).map_err(|_| "expected three arguments")?;
    let (mut archive, random, count) = (Archive::new(directory.into()), RandomState::new(), count.parse::<u64>()?);
    let start = u64::try_from(UNIX_EPOCH.elapsed()?.as_millis())? - DAY_MS;
    for batch in 0..count / BATCH {
        let mut lines = String::new();
        for number in batch * BATCH..(batch + 1) * BATCH {
            let [one, other] = [number, !number].map(|seed| random.hash_one(seed));
            let head = LineHead::Request { status: if one % 100 == 0 { 500 } else { 200 }, duration_us: other % 2_010_000 };
            let (path, id) = (format!("/products/{}/reviews", other % 5_003), format!("{one:016x}{other:016x}"));
            let (texts, client) = (["GET", "shop.example.com", &path, &id].into_iter(), format!("203.0.113.{}", one % 251));
            write_line(
                &mut lines,
                start + number * DAY_MS / count,
                head,
                texts,
                &[&client, &"web-1", &7, &(other % 9_000), &(one % 50_000), &1],
            );
        }
        archive.store(&[(service.clone(), lines)], SystemTime::now());
    }
    Ok(())
}
