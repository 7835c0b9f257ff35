//! The limits on the size, nesting and expansion of a project. They are far above the needs of real
//! projects, and they bound the memory and time that loading takes.

use std::iter::Sum;
use std::ops::Add;

/// The maximum size of a Compose, environment or label file.
pub const MAX_FILE_BYTES: usize = 8 << 20;
/// The maximum number of Compose files in a project. A file counts each time that it is used.
pub(crate) const MAX_FILES: usize = 1_000;
/// The maximum total size of a project's files. An environment file counts each time that it is used.
pub(crate) const MAX_READ_BYTES: usize = 128 << 20;

/// The maximum size of one Compose file after its aliases are expanded.
pub(crate) const MAX_FILE_SIZE: Size = Size { values: 100_000, bytes: 16 << 20 };
/// The maximum size of a project after `extends`, `include`, short syntax and environment files are
/// expanded.
pub(crate) const MAX_PROJECT_SIZE: Size = Size { values: 500_000, bytes: 32 << 20 };
/// The maximum total size of the values that replace variables. Variables can refer to other
/// variables, so growth can be exponential.
pub(crate) const MAX_INTERPOLATED_BYTES: usize = 32 << 20;

/// The maximum nesting depth of maps and lists.
pub(crate) const MAX_DEPTH: usize = 100;
/// The maximum length of a chain of `extends`.
pub(crate) const MAX_EXTENDS_DEPTH: usize = 100;
/// The maximum nesting depth of `include`.
pub(crate) const MAX_INCLUDE_DEPTH: usize = 50;
/// The maximum nesting depth of a variable's default values.
pub(crate) const MAX_DEFAULT_DEPTH: usize = 50;

/// The maximum length of a name that is copied many times: the project's, or one in `extra_hosts`.
pub(crate) const MAX_NAME_BYTES: usize = 1_024;
/// The maximum number of addresses in one entry of `extra_hosts`.
pub(crate) const MAX_HOST_ADDRESSES: usize = 1_000;

/// The maximum number of different local paths that a project mounts.
pub(crate) const MAX_LOCAL_PATHS: usize = 1_000;

/// The maximum number of errors, and of warnings, that are reported.
pub(crate) const MAX_DIAGNOSTICS: usize = 200;
/// The maximum number of characters in a message or a hint.
pub(crate) const MAX_MESSAGE_CHARS: usize = 600;
/// The maximum number of characters that a diagnostic quotes from a line.
pub(crate) const MAX_QUOTED_CHARS: usize = 160;

/// An amount of data.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Size {
    /// The number of scalars, lists and maps.
    pub(crate) values: usize,
    /// The length of their text.
    pub(crate) bytes: usize,
}

impl Size {
    /// Returns the size of one value with `bytes` of text.
    pub(crate) fn value(bytes: usize) -> Self {
        Self { values: 1, bytes }
    }

    /// Returns the size of text that adds no value.
    pub(crate) fn text(bytes: usize) -> Self {
        Self { values: 0, bytes }
    }

    /// Returns the size of this data under a key. The key counts once for each value, because the
    /// source map stores the full path of every value.
    pub(crate) fn under(self, key: &str) -> Self {
        self + Self::text(key.len().saturating_mul(self.values))
    }

    /// Describes the part of `limit` that this size exceeds, if any.
    pub(crate) fn excess(self, limit: Self) -> Option<String> {
        if self.values > limit.values {
            return Some(format!("{} YAML values", limit.values));
        }
        (self.bytes > limit.bytes).then(|| format!("{} MiB of text", limit.bytes >> 20))
    }
}

impl Add for Size {
    type Output = Self;

    fn add(self, other: Self) -> Self {
        Self { values: self.values.saturating_add(other.values), bytes: self.bytes.saturating_add(other.bytes) }
    }
}

impl Sum for Size {
    fn sum<I: Iterator<Item = Self>>(sizes: I) -> Self {
        sizes.fold(Self::default(), Self::add)
    }
}
