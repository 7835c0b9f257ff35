//! Resolves untrusted paths in untrusted file trees, such as archives, layers and volumes.
//!
//! Every path is resolved relative to an open directory, the *root*, and cannot leave it even while
//! a container changes the tree. To change an entry, open its parent directory here, and pass that
//! descriptor and the entry's name to a system call that does not follow a symlink.

mod directory;
mod name;
mod resolve;

pub use directory::{DirectoryCache, create_file, descriptor_path, lstat, names, open_directory, open_parent};
pub use name::{InvalidPath, MAX_NAME_BYTES, is_plain, normalize};
pub use resolve::{Policy, find, open, resolve_in_root};

#[cfg(test)]
mod tests;
