//! Compares our autoscaler with the published algorithms of Knative and the Kubernetes HPA, at their
//! default settings. A replica takes 3 s to start and can serve 100 requests per second, and all three
//! aim for 70.

#![expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "counts are small and positive")]

use cluster_decide::services::autoscale::{Load, Scaler, Situation};
use cluster_seeds::SeededRng;
use cluster_types::Timestamp;
use cluster_types::scaling::Autoscale;

/// The ticks in a second.
const SECOND: usize = 2;
const POLICY: Autoscale = Autoscale { min: 2, max: 1_000, targets: [0, 0, 70] };

/// Returns the next count, given all rates so far and the numbers of all and of serving replicas.
type Algorithm = Box<dyn FnMut(&[f64], u64, u64) -> u64>;

/// Returns the replicas that the mean rate of the last seconds needs.
fn need(rates: &[f64], seconds: usize) -> f64 {
    let window = &rates[rates.len().saturating_sub(seconds * SECOND)..];
    window.iter().sum::<f64>() / window.len() as f64 / 70.0
}

fn ours() -> Algorithm {
    let mut scaler = Scaler::default();
    Box::new(move |rates, replicas, serving| {
        let service = Situation { policy: POLICY, replicas, serving, has_no_room: false, is_updating: false, sleep_after: None };
        scaler
            .decide(&service, Load { rate: rates[rates.len() - 1], ..Load::default() }, Timestamp((rates.len() * 1_000 / SECOND) as u64))
            .replicas
    })
}

fn knative() -> Algorithm {
    let mut panic_ends = 0;
    Box::new(move |rates, replicas, serving| {
        if !rates.len().is_multiple_of(2 * SECOND) {
            return replicas;
        }
        let [burst, stable] = [6, 60].map(|seconds| need(rates, seconds).ceil() as u64);
        if burst >= 2 * serving {
            panic_ends = rates.len() + 60 * SECOND;
        }
        stable.max(if rates.len() < panic_ends { burst.max(replicas) } else { serving / 2 })
    })
}

fn hpa() -> Algorithm {
    let mut wishes = Vec::new();
    Box::new(move |rates, replicas, _| {
        if !rates.len().is_multiple_of(15 * SECOND) {
            return replicas;
        }
        let wish = if (need(rates, 15) / replicas as f64 - 1.0).abs() <= 0.1 { replicas } else { need(rates, 15).ceil() as u64 };
        wishes.push(wish);
        let highest = wishes.iter().rev().take(300 / 15).copied().fold(0, u64::max);
        if wish > replicas { wish.min((2 * replicas).max(replicas + 4)) } else { highest.min(replicas) }
    })
}

/// Returns an hour of rates with 10% noise. Every 5 to 15 minutes, the level steps, ramps or spikes to
/// between 1 and 10 times `base`.
fn trace(seed: u64, base: f64) -> Vec<f64> {
    let (mut chance, mut level, mut rates) = (SeededRng::new(seed, 0), base, vec![base; 300 * SECOND]);
    while rates.len() < 3_600 * SECOND {
        let (from, to, kind, ticks) = (level, base * chance.within(1..=10) as f64, chance.below(3), (300 + chance.index(600)) * SECOND);
        for tick in 0..ticks {
            level = match kind {
                0 => from + (to - from) * tick as f64 / ticks as f64,
                1 if tick >= 30 * SECOND => from,
                _ => to,
            };
            rates.push(level * chance.within(90..=110) as f64 / 100.0);
        }
    }
    rates
}

/// Returns the overloaded seconds and the replica-seconds over ten traces.
fn score(algorithm: fn() -> Algorithm, base: f64) -> (u64, u64) {
    let (mut overloaded, mut used) = (0, 0);
    for rates in (0..10).map(|seed| trace(seed, base)) {
        let (mut decide, mut recent) = (algorithm(), [POLICY.clamp(need(&[base], 1).ceil() as u64); 3 * SECOND + 1]);
        for tick in 0..rates.len() {
            let (replicas, serving) = (recent[0], recent.into_iter().fold(u64::MAX, u64::min));
            (overloaded, used) = (overloaded + u64::from(rates[tick] > 100.0 * serving as f64), used + replicas);
            recent.rotate_right(1);
            recent[0] = POLICY.clamp(decide(&rates[..=tick], replicas, serving));
        }
    }
    (overloaded / SECOND as u64, used / SECOND as u64)
}

#[test]
#[expect(clippy::print_stdout, reason = "the test reports a measurement")]
fn ours_is_overloaded_less_often_at_a_similar_cost() {
    for base in [100.0, 1_000.0] {
        let [own, peers @ ..] = [ours, knative, hpa].map(|algorithm| score(algorithm, base));
        println!("from {base} requests/s: ours {own:?}, Knative and HPA {peers:?}");
        assert!(peers.iter().all(|peer| own.0 < peer.0 && own.1 * 10 <= peer.1 * 12));
    }
}
