//! Merges several log streams in timestamp order. Agents use it to merge the logs of containers,
//! and managers use it to merge the logs of nodes.
//!
//! Each stream is already ordered, so the merge compares the next line of every stream and emits
//! the earliest. It waits only briefly for a stream that has no line ready, so a quiet container
//! does not block the others. At most one line per stream is buffered.

use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use futures::{Stream, StreamExt as _};
use tokio::time::{Instant, Sleep};

/// An item that has a timestamp.
pub trait Timestamped {
    /// Returns the timestamp in nanoseconds since the epoch. An item without one returns 0 and
    /// sorts first.
    fn at_ns(&self) -> u64;
}

/// A stream that merges log streams. It ends when all of its input streams have ended. More input
/// streams can be added at any time, even after the merged stream has ended.
pub struct LogMerger<S: Stream> {
    logs: Vec<LogSource<S>>,
    hold: Duration,
    timer: Pin<Box<Sleep>>,
}

struct LogSource<S: Stream> {
    lines: S,
    next: Option<S::Item>,
    /// The time since which the stream has had no line ready.
    silent: Option<Instant>,
}

/// The state of one log stream.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum SourceState {
    /// The stream's next line has this timestamp.
    Line(u64),
    /// The stream has had no line ready for this long.
    Idle(Duration),
}

/// The next action of the merge.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Choice {
    /// Emit the next line of the stream with this index.
    Take(usize),
    /// Wait this long, because an earlier line may still arrive.
    Wait(Duration),
    /// No stream has a line ready.
    NoLine,
}

/// Chooses the stream with the earliest line. If another stream has been idle for less than `hold`,
/// chooses to wait instead, because that stream may still produce an earlier line.
fn choose(logs: impl Iterator<Item = SourceState>, hold: Duration) -> Choice {
    let (mut first, mut timeout) = (None, Duration::ZERO);
    for (place, next) in logs.enumerate() {
        match next {
            SourceState::Line(at) if first.is_none_or(|(earliest, _)| at < earliest) => first = Some((at, place)),
            SourceState::Line(_) => {}
            SourceState::Idle(since) => timeout = timeout.max(hold.saturating_sub(since)),
        }
    }
    match first {
        None => Choice::NoLine,
        Some((_, place)) if timeout.is_zero() => Choice::Take(place),
        Some(_) => Choice::Wait(timeout),
    }
}

impl<S: Stream> LogMerger<S> {
    /// Creates an empty merger that waits up to `hold` for a stream with no line ready.
    #[must_use]
    pub fn new(hold: Duration) -> Self {
        Self { logs: Vec::new(), hold, timer: Box::pin(tokio::time::sleep(Duration::ZERO)) }
    }

    /// Adds a log stream.
    pub fn push(&mut self, lines: S) {
        self.logs.push(LogSource { lines, next: None, silent: None });
    }

    /// Returns whether all streams have ended.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.logs.is_empty()
    }
}

// The merger can be `Unpin`, because the timer is pinned in its own box and the streams are never
// pinned.
impl<S: Stream> Unpin for LogMerger<S> {}

impl<S: Stream + Unpin> Stream for LogMerger<S>
where
    S::Item: Timestamped,
{
    type Item = S::Item;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<S::Item>> {
        let this = &mut *self;
        loop {
            let now = Instant::now();
            this.logs.retain_mut(|log| log.poll_line(cx, now));
            if this.logs.is_empty() {
                return Poll::Ready(None);
            }
            match choose(this.logs.iter().map(|log| log.state(now)), this.hold) {
                Choice::Take(place) => return Poll::Ready(this.logs.get_mut(place).and_then(|log| log.next.take())),
                Choice::NoLine => return Poll::Pending,
                Choice::Wait(timeout) => {
                    this.timer.as_mut().reset(now + timeout);
                    if this.timer.as_mut().poll(cx).is_pending() {
                        return Poll::Pending;
                    }
                }
            }
        }
    }
}

impl<S: Stream + Unpin> LogSource<S>
where
    S::Item: Timestamped,
{
    /// Polls for the next line unless one is buffered. Returns `false` if the stream has ended.
    fn poll_line(&mut self, cx: &mut Context<'_>, now: Instant) -> bool {
        if self.next.is_some() {
            return true;
        }
        match self.lines.poll_next_unpin(cx) {
            Poll::Ready(Some(line)) => (self.next, self.silent) = (Some(line), None),
            Poll::Ready(None) => return false,
            Poll::Pending => _ = self.silent.get_or_insert(now),
        }
        true
    }

    fn state(&self, now: Instant) -> SourceState {
        let silent = || SourceState::Idle(self.silent.map_or(Duration::ZERO, |since| now.saturating_duration_since(since)));
        self.next.as_ref().map_or_else(silent, |line| SourceState::Line(line.at_ns()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    use futures::stream::{self, BoxStream};
    use proptest::prelude::*;

    const HOLD: Duration = Duration::from_millis(100);

    impl Timestamped for (u64, usize) {
        fn at_ns(&self) -> u64 {
            self.0
        }
    }

    #[test]
    fn the_earliest_line_is_chosen_once_idle_sources_have_timed_out() {
        use SourceState::{Idle, Line};
        let ms = Duration::from_millis;
        for (logs, choice) in [
            (vec![Line(7), Line(5), Line(6)], Choice::Take(1)),
            (vec![Line(5), Line(5)], Choice::Take(0)),
            (vec![Line(5), Idle(ms(30)), Idle(ms(90))], Choice::Wait(ms(70))),
            (vec![Line(5), Idle(HOLD)], Choice::Take(0)),
            (vec![Idle(ms(30))], Choice::NoLine),
        ] {
            assert_eq!(choose(logs.iter().copied(), HOLD), choice, "{logs:?}");
        }
    }

    fn merged(logs: Vec<BoxStream<'static, (u64, usize)>>) -> LogMerger<BoxStream<'static, (u64, usize)>> {
        let mut merge = LogMerger::new(HOLD);
        logs.into_iter().for_each(|log| merge.push(log));
        merge
    }

    proptest! {
        #[test]
        fn merging_yields_every_line_once_and_in_order(lengths in prop::collection::vec(prop::collection::vec(0_u64..50, 0..20), 0..6)) {
            let sorted = |(log, mut times): (usize, Vec<u64>)| {
                times.sort_unstable();
                times.into_iter().map(move |at| (at, log)).collect::<Vec<_>>()
            };
            let logs: Vec<Vec<(u64, usize)>> = lengths.into_iter().enumerate().map(sorted).collect();
            let mut all = logs.concat();
            all.sort_unstable();
            let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap();
            let lines = runtime.block_on(async { merged(logs.into_iter().map(|log| stream::iter(log).boxed()).collect()).collect::<Vec<_>>().await });
            prop_assert_eq!(lines, all);
        }
    }

    #[tokio::test]
    async fn an_idle_log_delays_the_others_only_briefly() {
        let late = stream::once(async {
            tokio::time::sleep(HOLD * 50).await;
            (1, 1)
        });
        let mut lines = merged(vec![stream::iter([(2, 0), (3, 0)]).boxed(), late.boxed()]);
        let begun = Instant::now();
        assert_eq!((lines.next().await, lines.next().await), (Some((2, 0)), Some((3, 0))));
        assert!(begun.elapsed() >= HOLD, "an earlier line could have come");
        assert_eq!((lines.next().await, lines.next().await), (Some((1, 1)), None));
    }
}
