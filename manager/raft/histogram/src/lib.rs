//! A no-op replacement for the crate of the same name. openraft always records samples into that
//! crate, but only reads them with its `runtime-stats` feature. The real crate allocates tables for
//! all resolutions on the first sample and never frees them: 26 MiB, more than half the memory of
//! an idle manager.
//!
//! This stub provides the part of the API that openraft compiles against and stores nothing. The
//! root manifest patches it in. Remove it once an openraft release makes the dependency optional.

use std::fmt;
use std::marker::PhantomData;

/// A histogram that discards all samples.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Histogram<T = ()>(PhantomData<T>);

impl<T> Histogram<T> {
    /// Creates a histogram, which always stays empty.
    #[must_use]
    pub const fn new() -> Self {
        Self(PhantomData)
    }

    /// Discards a sample.
    pub const fn record(&mut self, _: u64) {}

    /// Discards several equal samples.
    pub const fn record_n(&mut self, _: u64, _: u64) {}

    /// Returns empty statistics.
    #[must_use]
    pub fn percentile_stats(&self) -> PercentileStats {
        PercentileStats::default()
    }
}

/// The sample count and percentiles of a histogram.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct PercentileStats {
    /// Number of samples.
    pub samples: u64,
    /// The 0.1th percentile.
    pub p0_1: u64,
    /// The 1st percentile.
    pub p1: u64,
    /// The 5th percentile.
    pub p5: u64,
    /// The 10th percentile.
    pub p10: u64,
    /// The 50th percentile.
    pub p50: u64,
    /// The 90th percentile.
    pub p90: u64,
    /// The 99th percentile.
    pub p99: u64,
    /// The 99.9th percentile.
    pub p99_9: u64,
}

impl fmt::Display for PercentileStats {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("no samples")
    }
}

/// A chart of histograms. It is always empty.
#[derive(Debug, Clone, Default)]
pub struct AsciiChart;

impl AsciiChart {
    /// Creates an empty chart.
    #[must_use]
    pub const fn new() -> Self {
        Self
    }

    /// Returns the chart unchanged.
    #[must_use]
    pub fn add<T>(self, _: &str, _: Histogram<T>) -> Self {
        self
    }
}
