//! Parsers for Docker's flag syntaxes. They check only syntax; the managers validate the values.

pub mod publish;
pub mod secret_flag;
pub mod shell_split;
pub mod timestamp;
pub mod value;
