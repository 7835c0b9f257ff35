//! Validates the description that a node sends when it joins and whenever its agent connects. Its
//! size is limited, because all of it goes into the log.

use cluster_api::{FieldError, pb};
use cluster_types::NodeDescription;
use prost::Message as _;

/// The maximum length of a text field in bytes.
pub(crate) const TEXT_BYTES: usize = 255;
/// The maximum size of the whole description. Most of it is the names of generic resources.
const DESCRIPTION_BYTES: usize = 64 << 10;

/// Converts a description, and fails if any part of it is too long. The usage of standalone
/// containers is left out, because only a session may record it.
pub(crate) fn parse(description: pb::NodeDescription) -> Result<NodeDescription, FieldError> {
    let description = pb::NodeDescription { standalone: None, ..description };
    let size = description.encoded_len();
    let description = NodeDescription::try_from(description)?;
    let texts = [
        ("hostname", &description.hostname),
        ("os", &description.platform.os),
        ("arch", &description.platform.arch),
        ("version", &description.version),
    ];
    if let Some((field, text)) = texts.into_iter().find(|(_, text)| text.len() > TEXT_BYTES) {
        return Err(FieldError::new(field, format!("is {} bytes long, but the limit is {TEXT_BYTES}", text.len())));
    }
    if size > DESCRIPTION_BYTES {
        return Err(FieldError::new("generic", format!("makes the node description {size} bytes, but the limit is {DESCRIPTION_BYTES}")));
    }
    Ok(description)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn described(hostname: usize, kinds: usize) -> Result<NodeDescription, FieldError> {
        let pool = pb::GenericPool { pool: Some(pb::generic_pool::Pool::Count(1)) };
        parse(pb::NodeDescription {
            hostname: "h".repeat(hostname),
            capacity: Some(pb::Reservation::default()),
            generic: (0..kinds).map(|number| (format!("{number:0100}"), pool.clone())).collect(),
            ..pb::NodeDescription::default()
        })
    }

    #[test]
    fn a_long_description_is_refused() {
        assert!(described(TEXT_BYTES, 100).is_ok());
        assert!(described(TEXT_BYTES + 1, 0).is_err());
        assert!(described(1, 1_000).is_err());
    }
}
