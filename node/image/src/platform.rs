//! Matches image platforms against this host: Linux, on the CPU architecture that this binary was
//! compiled for.

use crate::error::ImageError;

/// Returns the OCI name of this host's CPU architecture.
pub(crate) fn architecture() -> &'static str {
    match std::env::consts::ARCH {
        "x86_64" => "amd64",
        "aarch64" => "arm64",
        "x86" => "386",
        "powerpc64" => "ppc64le",
        other => other,
    }
}

/// Returns whether an image for this OS and architecture runs on this host. An empty string matches
/// anything, because old images omit these fields.
pub(crate) fn matches_host(os: &str, arch: &str) -> bool {
    (os.is_empty() || os == "linux") && (arch.is_empty() || arch == architecture())
}

/// Returns the error for an image that only supports the platforms in `found`.
pub(crate) fn mismatch_error(found: impl Into<String>) -> ImageError {
    ImageError::Platform { found: found.into(), host: format!("linux/{}", architecture()) }
}
