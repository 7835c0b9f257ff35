//! Types for reporting disk usage on a host.

/// The disk usage of one kind of object, such as images.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct DiskUsage {
    /// The total size in bytes. Shared data is counted once.
    pub size: u64,
    /// The number of bytes that are not in use.
    pub unused: u64,
    /// The individual objects.
    pub things: Vec<DiskUsageItem>,
}

/// The disk usage of one object.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct DiskUsageItem {
    /// The object's ID.
    pub id: String,
    /// The object's name, or empty if it has none.
    pub name: String,
    /// The size in bytes, including data shared with other objects.
    pub size: u64,
    /// Whether the object is in use.
    pub is_used: bool,
}

impl DiskUsage {
    /// Sums up objects that share no data.
    #[must_use]
    pub fn from_items(things: Vec<DiskUsageItem>) -> Self {
        let size = things.iter().map(|thing| thing.size).sum();
        let unused = things.iter().filter(|thing| !thing.is_used).map(|thing| thing.size).sum();
        Self { size, unused, things }
    }
}
