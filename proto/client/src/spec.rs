//! Docker's syntaxes for what a spec holds. Whether a value makes sense is the managers' to judge; here only what cannot be read is refused.

pub mod given;
pub mod publish;
pub mod value;
pub mod when;
pub mod words;
