//! Decodes what `rmp-serde` encodes, with the readers of the `rmp` crate.
//!
//! `rmp-serde`'s own decoder ignores which type of value the caller expects. For each of our 600
//! structs, enums and sets of field names, it therefore generates code for every type of
//! `MessagePack` value, which adds megabytes to the binary. This decoder generates code only for the
//! expected type. Its tests compare it with `rmp-serde`.
//!
//! Values may be nested 128 levels deep. Extension types are rejected.

mod access;
mod decoder;
mod input;
#[cfg(test)]
mod tests;

use std::fmt::Display;

/// Decodes the value at the start of `bytes`. Never panics on any input.
///
/// # Errors
/// Fails if the data is truncated or does not describe a `T`.
pub fn from_slice<'de, T: serde::Deserialize<'de>>(bytes: &'de [u8]) -> Result<T, Error> {
    T::deserialize(&mut input::Input::new(bytes))
}

/// The reason why data cannot be decoded.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct Error(Box<str>);

impl serde::de::Error for Error {
    #[cold]
    fn custom<T: Display>(message: T) -> Self {
        Self(message.to_string().into())
    }
}
