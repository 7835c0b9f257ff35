//! The access levels of API clients.

/// A caller's access level.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Access {
    /// May list and inspect objects and follow events, but may not read container files, config
    /// data or keys.
    Read,
    /// May do everything, which is equivalent to root on every host.
    Full,
}
