//! Resource limits for images. They are generous for real images but stop decompression bombs.

/// The maximum size of a manifest or index. Registries have the same 4 MiB limit.
pub(crate) const MAX_MANIFEST_BYTES: u64 = 4 << 20;
/// The maximum size of an image configuration.
pub(crate) const MAX_CONFIG_BYTES: u64 = 8 << 20;
/// The maximum number of layers in an image. overlayfs supports more, but Docker stops at 127.
pub(crate) const MAX_LAYERS: usize = 127;
/// The maximum number of entries in a manifest list or index.
pub(crate) const MAX_INDEX_ENTRIES: usize = 512;
/// The maximum number of indexes, including nested ones, that are read to find one image.
pub(crate) const MAX_INDEXES: usize = 8;
/// The maximum number of platforms that are recorded for scheduling an image.
pub(crate) const MAX_PLATFORMS: usize = 32;
/// The maximum number of files and links in an image archive.
pub(crate) const MAX_ARCHIVE_ENTRIES: u64 = 8192;
/// The maximum uncompressed size of an image archive.
pub(crate) const MAX_ARCHIVE_BYTES: u64 = 64 << 30;
/// The maximum number of files, directories and links in a layer.
pub(crate) const MAX_LAYER_ENTRIES: u64 = 2_000_000;
/// The maximum uncompressed size of a layer.
pub(crate) const MAX_LAYER_BYTES: u64 = 32 << 30;
/// The compression ratio up to which a layer is always accepted. A layer with a higher ratio may
/// use at most half of the free disk space.
pub(crate) const MAX_COMPRESSION_RATIO: u64 = 300;
/// The uncompressed size below which any compression ratio is accepted.
pub(crate) const RATIO_EXEMPT_BYTES: u64 = 128 << 20;
/// The maximum length of a path in a layer. The kernel allows 4096 bytes including the terminating
/// NUL.
pub(crate) const MAX_PATH_BYTES: usize = 4000;
/// The maximum number of links that are followed between members of an image archive.
pub(crate) const MAX_ARCHIVE_LINKS: usize = 8;
