//! Splits the input into tokens. Nothing here is generic, so it is compiled once.

use rmp::{Marker, decode};
use serde::de::{Error as _, Expected, Unexpected};

use crate::Error;

const MAX_DEPTH: usize = 128;

/// A scalar value, or the header of a collection with its number of entries.
#[derive(Clone, Copy)]
pub(crate) enum Token<'de> {
    Nil,
    Bool(bool),
    Unsigned(u64),
    Signed(i64),
    Float(f64),
    Text(&'de str),
    Bytes(&'de [u8]),
    Array(u32),
    Map(u32),
}

impl Token<'_> {
    /// Returns a type error that names this token and the expected type.
    #[cold]
    pub(crate) fn mismatch(self, expected: &dyn Expected) -> Error {
        let found = match self {
            Self::Nil => Unexpected::Unit,
            Self::Bool(value) => Unexpected::Bool(value),
            Self::Unsigned(value) => Unexpected::Unsigned(value),
            Self::Signed(value) => Unexpected::Signed(value),
            Self::Float(value) => Unexpected::Float(value),
            // Stored strings can be secrets.
            Self::Text(_) => Unexpected::Other("string"),
            Self::Bytes(bytes) => Unexpected::Bytes(bytes),
            Self::Array(_) => Unexpected::Seq,
            Self::Map(_) => Unexpected::Map,
        };
        Error::invalid_type(found, expected)
    }
}

/// The data that has not been decoded yet.
pub(crate) struct Input<'de> {
    rest: &'de [u8],
    depth: usize,
}

impl<'de> Input<'de> {
    pub(crate) fn new(bytes: &'de [u8]) -> Self {
        Self { rest: bytes, depth: 0 }
    }

    fn peek(&self) -> Option<Marker> {
        self.rest.first().copied().map(Marker::from_u8)
    }

    pub(crate) fn token(&mut self) -> Result<Token<'de>, Error> {
        let marker = self.peek().ok_or_else(truncated)?;
        let rest = &mut self.rest;
        let token = match marker {
            Marker::Null => decode::read_nil(rest).ok().map(|()| Token::Nil),
            Marker::True | Marker::False => decode::read_bool(rest).ok().map(Token::Bool),
            Marker::FixPos(_) | Marker::U8 | Marker::U16 | Marker::U32 | Marker::U64 => decode::read_int(rest).ok().map(Token::Unsigned),
            Marker::FixNeg(_) | Marker::I8 | Marker::I16 | Marker::I32 | Marker::I64 => decode::read_int(rest).ok().map(Token::Signed),
            Marker::F32 => decode::read_f32(rest).ok().map(|value| Token::Float(value.into())),
            Marker::F64 => decode::read_f64(rest).ok().map(Token::Float),
            Marker::FixStr(_) | Marker::Str8 | Marker::Str16 | Marker::Str32 => {
                let bytes = decode::read_str_len(rest).ok().and_then(|length| rest.split_off(..length as usize));
                bytes.map(str::from_utf8).transpose().map_err(Error::custom)?.map(Token::Text)
            }
            Marker::Bin8 | Marker::Bin16 | Marker::Bin32 => {
                decode::read_bin_len(rest).ok().and_then(|length| rest.split_off(..length as usize)).map(Token::Bytes)
            }
            Marker::FixArray(_) | Marker::Array16 | Marker::Array32 => decode::read_array_len(rest).ok().map(Token::Array),
            Marker::FixMap(_) | Marker::Map16 | Marker::Map32 => decode::read_map_len(rest).ok().map(Token::Map),
            _ => return Err(Error::custom(format_args!("unsupported MessagePack type {marker:?}"))),
        };
        token.ok_or_else(truncated)
    }

    /// Consumes the next value if it is nil.
    pub(crate) fn skip_nil(&mut self) -> bool {
        self.peek() == Some(Marker::Null) && self.rest.split_off_first().is_some()
    }

    /// Consumes the header of an enum's variant, and returns whether the variant has content. Such a
    /// variant is a map with one entry, and any other is only a name.
    pub(crate) fn enter_variant(&mut self) -> Result<bool, Error> {
        let has_content = self.peek() == Some(Marker::FixMap(1)) && self.rest.split_off_first().is_some();
        self.enter(0).map(|()| has_content)
    }

    /// Reads a 128-bit integer, which is stored as 16 bytes.
    pub(crate) fn wide_integer(&mut self) -> Result<i128, Error> {
        match self.token()? {
            Token::Unsigned(value) => Ok(value.into()),
            Token::Signed(value) => Ok(value.into()),
            Token::Bytes(bytes) => bytes.try_into().map(i128::from_be_bytes).map_err(Error::custom),
            other => Err(other.mismatch(&"a 128-bit integer")),
        }
    }

    /// Starts a collection. Its length is checked here, because callers allocate memory by it.
    pub(crate) fn enter(&mut self, length: u32) -> Result<(), Error> {
        if length as usize > self.rest.len() {
            return Err(truncated());
        }
        self.depth += 1;
        if self.depth > MAX_DEPTH { Err(Error::custom("the data is nested too deeply")) } else { Ok(()) }
    }

    /// Ends a collection. Fails if the caller has not read all of its entries.
    pub(crate) fn leave(&mut self, unread: u32) -> Result<(), Error> {
        self.depth -= 1;
        if unread == 0 { Ok(()) } else { Err(Error::custom(format_args!("a collection has {unread} more entries than expected"))) }
    }
}

#[cold]
fn truncated() -> Error {
    Error::custom("the data is truncated")
}
