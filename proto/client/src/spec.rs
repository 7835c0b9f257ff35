//! Parsers for Docker's flag syntaxes. They check only syntax; the managers validate the values.

pub mod given;
pub mod publish;
pub mod value;
pub mod when;
pub mod words;
