//! Gives visitors access to the entries of a collection and to the content of an enum's variant.

use serde::de::{DeserializeSeed, EnumAccess, Error as _, MapAccess, SeqAccess, Unexpected, VariantAccess, Visitor};
use serde::{Deserialize as _, Deserializer as _};

use crate::Error;
use crate::input::Input;

/// The unread entries of an array or a map.
pub(crate) struct Entries<'a, 'de> {
    input: &'a mut Input<'de>,
    unread: u32,
}

impl<'a, 'de> Entries<'a, 'de> {
    pub(crate) fn new(input: &'a mut Input<'de>, length: u32) -> Result<Self, Error> {
        input.enter(length)?;
        Ok(Self { input, unread: length })
    }

    pub(crate) fn finish(self) -> Result<(), Error> {
        self.input.leave(self.unread)
    }
}

impl<'de> SeqAccess<'de> for Entries<'_, 'de> {
    type Error = Error;

    fn next_element_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<Option<S::Value>, Error> {
        let Some(unread) = self.unread.checked_sub(1) else { return Ok(None) };
        self.unread = unread;
        seed.deserialize(&mut *self.input).map(Some)
    }

    fn size_hint(&self) -> Option<usize> {
        Some(self.unread as usize)
    }
}

impl<'de> MapAccess<'de> for Entries<'_, 'de> {
    type Error = Error;

    fn next_key_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<Option<S::Value>, Error> {
        self.next_element_seed(seed)
    }

    fn next_value_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<S::Value, Error> {
        seed.deserialize(&mut *self.input)
    }

    fn size_hint(&self) -> Option<usize> {
        Some(self.unread as usize)
    }
}

/// A variant whose name is the next token.
pub(crate) struct Variant<'a, 'de> {
    pub(crate) input: &'a mut Input<'de>,
    pub(crate) has_content: bool,
}

impl<'a, 'de> Variant<'a, 'de> {
    fn content(self) -> Result<&'a mut Input<'de>, Error> {
        if self.has_content { Ok(self.input) } else { Err(Error::invalid_type(Unexpected::UnitVariant, &"a variant with content")) }
    }
}

impl<'de> EnumAccess<'de> for Variant<'_, 'de> {
    type Error = Error;
    type Variant = Self;

    fn variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<(S::Value, Self), Error> {
        Ok((seed.deserialize(&mut *self.input)?, self))
    }
}

impl<'de> VariantAccess<'de> for Variant<'_, 'de> {
    type Error = Error;

    fn unit_variant(self) -> Result<(), Error> {
        if self.has_content { <()>::deserialize(self.input) } else { Ok(()) }
    }

    fn newtype_variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<S::Value, Error> {
        seed.deserialize(self.content()?)
    }

    fn tuple_variant<V: Visitor<'de>>(self, _: usize, visitor: V) -> Result<V::Value, Error> {
        self.content()?.deserialize_seq(visitor)
    }

    fn struct_variant<V: Visitor<'de>>(self, _: &'static [&'static str], visitor: V) -> Result<V::Value, Error> {
        self.content()?.fields(visitor)
    }
}
