//! Passes each token to a visitor, if it has a type that the visitor can expect.

use serde::Deserializer;
use serde::de::Visitor;

use crate::Error;
use crate::access::{Entries, Variant};
use crate::input::{Input, Token};

/// Implements methods that differ only in their names by calling `$target`.
macro_rules! forward {
    ($target:ident: $($method:ident($($argument:ty),*))*) => {$(
        fn $method<V: Visitor<'de>>(self, $(_: $argument,)* visitor: V) -> Result<V::Value, Error> {
            self.$target(visitor)
        }
    )*};
}

impl<'de> Input<'de> {
    fn array<V: Visitor<'de>>(&mut self, length: u32, visitor: V) -> Result<V::Value, Error> {
        let mut entries = Entries::new(self, length)?;
        let value = visitor.visit_seq(&mut entries)?;
        entries.finish().map(|()| value)
    }

    fn map<V: Visitor<'de>>(&mut self, length: u32, visitor: V) -> Result<V::Value, Error> {
        let mut entries = Entries::new(self, length)?;
        let value = visitor.visit_map(&mut entries)?;
        entries.finish().map(|()| value)
    }

    /// Decodes the fields of a struct, which are stored either by name or by position.
    pub(crate) fn fields<V: Visitor<'de>>(&mut self, visitor: V) -> Result<V::Value, Error> {
        match self.token()? {
            Token::Map(length) => self.map(length, visitor),
            Token::Array(length) => self.array(length, visitor),
            other => Err(other.mismatch(&visitor)),
        }
    }
}

impl<'de> Deserializer<'de> for &mut Input<'de> {
    type Error = Error;

    // These visitors belong to few types, so code for every token costs little.
    forward!(deserialize_any: deserialize_bool() deserialize_char() deserialize_f32() deserialize_f64() deserialize_unit());
    forward!(deserialize_any: deserialize_i8() deserialize_i16() deserialize_i32() deserialize_i64() deserialize_ignored_any());
    forward!(deserialize_any: deserialize_u8() deserialize_u16() deserialize_u32() deserialize_u64());
    forward!(deserialize_any: deserialize_bytes() deserialize_byte_buf());
    forward!(deserialize_str: deserialize_string());
    forward!(deserialize_seq: deserialize_tuple(usize) deserialize_tuple_struct(&'static str, usize));
    forward!(fields: deserialize_struct(&'static str, &'static [&'static str]));

    fn is_human_readable(&self) -> bool {
        false
    }

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        match self.token()? {
            Token::Nil => visitor.visit_unit(),
            Token::Bool(value) => visitor.visit_bool(value),
            Token::Unsigned(value) => visitor.visit_u64(value),
            Token::Signed(value) => visitor.visit_i64(value),
            Token::Float(value) => visitor.visit_f64(value),
            Token::Text(text) => visitor.visit_borrowed_str(text),
            Token::Bytes(bytes) => visitor.visit_borrowed_bytes(bytes),
            Token::Array(length) => self.array(length, visitor),
            Token::Map(length) => self.map(length, visitor),
        }
    }

    fn deserialize_i128<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_i128(self.wide_integer()?)
    }

    fn deserialize_u128<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_u128(self.wide_integer()?.cast_unsigned())
    }

    fn deserialize_str<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        match self.token()? {
            Token::Text(text) => visitor.visit_borrowed_str(text),
            other => Err(other.mismatch(&visitor)),
        }
    }

    fn deserialize_identifier<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        match self.token()? {
            Token::Text(name) => visitor.visit_borrowed_str(name),
            other => Err(other.mismatch(&"the name of a field or a variant")),
        }
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        if self.skip_nil() { visitor.visit_none() } else { visitor.visit_some(self) }
    }

    fn deserialize_unit_struct<V: Visitor<'de>>(self, _: &'static str, visitor: V) -> Result<V::Value, Error> {
        match self.token()? {
            Token::Nil | Token::Array(0) => visitor.visit_unit(),
            other => Err(other.mismatch(&visitor)),
        }
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(self, _: &'static str, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_newtype_struct(self)
    }

    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        match self.token()? {
            Token::Array(length) => self.array(length, visitor),
            other => Err(other.mismatch(&visitor)),
        }
    }

    fn deserialize_map<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        match self.token()? {
            Token::Map(length) => self.map(length, visitor),
            other => Err(other.mismatch(&visitor)),
        }
    }

    fn deserialize_enum<V: Visitor<'de>>(self, _: &'static str, _: &'static [&'static str], visitor: V) -> Result<V::Value, Error> {
        let has_content = self.enter_variant()?;
        let value = visitor.visit_enum(Variant { input: self, has_content })?;
        self.leave(0).map(|()| value)
    }
}
