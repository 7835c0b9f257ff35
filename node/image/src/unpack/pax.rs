//! Parses the extension headers of a tar entry.
//!
//! The tar crate splits PAX records at newlines, although each record states its length and a value
//! may contain any byte. It therefore misreads such values and all later records, so they are
//! parsed here instead.

use tar::{EntryType, Header};

use super::UnpackError;

const BLOCK: usize = 512;

/// A key and its value.
pub(super) type Record = (Vec<u8>, Vec<u8>);

/// The extension headers before one entry.
#[derive(Debug, Default)]
pub(super) struct Extensions {
    long_name: Option<Vec<u8>>,
    long_link: Option<Vec<u8>>,
    pub(super) records: Vec<Record>,
}

impl Extensions {
    /// Parses the bytes that the tar crate consumed to reach an entry: the previous entry's
    /// padding, the extension headers with their data, and the entry's own header. The crate has
    /// already validated the headers.
    pub(super) fn parse(consumed: &[u8]) -> Result<Self, UnpackError> {
        let mut found = Self::default();
        let mut rest = consumed.get(consumed.len() % BLOCK..).unwrap_or_default();
        while let Some((block, after)) = rest.split_at_checked(BLOCK).filter(|(_, after)| !after.is_empty()) {
            let header = Header::from_byte_slice(block);
            if !matches!(header.entry_type(), EntryType::GNULongName | EntryType::GNULongLink | EntryType::XHeader) {
                break;
            }
            let size = header.entry_size().ok().and_then(|size| usize::try_from(size).ok());
            let data = size.and_then(|size| after.get(..size)).ok_or_else(malformed)?;
            let name = || Some(data.strip_suffix(b"\0").unwrap_or(data).to_vec());
            match header.entry_type() {
                EntryType::GNULongName => found.long_name = name(),
                EntryType::GNULongLink => found.long_link = name(),
                _ => found.records = records(data)?,
            }
            rest = after.get(data.len().next_multiple_of(BLOCK)..).ok_or_else(malformed)?;
        }
        Ok(found)
    }

    /// Returns the entry's path.
    pub(super) fn path(&self, header: &Header) -> Vec<u8> {
        self.long_name.as_deref().or_else(|| self.get(b"path")).map_or_else(|| header.path_bytes().into_owned(), <[u8]>::to_vec)
    }

    /// Returns the target of a link, or an empty value if there is none.
    pub(super) fn link(&self, header: &Header) -> Vec<u8> {
        let long = self.long_link.as_deref().or_else(|| self.get(b"linkpath"));
        long.map_or_else(|| header.link_name_bytes().unwrap_or_default().into_owned(), <[u8]>::to_vec)
    }

    /// Returns the value of a numeric record.
    pub(super) fn number(&self, key: &[u8]) -> Option<u64> {
        std::str::from_utf8(self.get(key)?).ok()?.parse().ok()
    }

    fn get(&self, key: &[u8]) -> Option<&[u8]> {
        self.records.iter().find(|(known, _)| known == key).map(|(_, value)| value.as_slice())
    }
}

/// Splits PAX data into its records, each of the form `LENGTH KEY=VALUE\n`.
pub(super) fn records(mut data: &[u8]) -> Result<Vec<Record>, UnpackError> {
    let mut found = Vec::new();
    while !data.is_empty() {
        let (record, rest) = first_record(data).ok_or_else(malformed)?;
        found.push(record);
        data = rest;
    }
    Ok(found)
}

fn first_record(data: &[u8]) -> Option<(Record, &[u8])> {
    let space = data.iter().position(|byte| *byte == b' ')?;
    let (record, rest) = data.split_at_checked(std::str::from_utf8(data.get(..space)?).ok()?.parse().ok()?)?;
    let text = record.get(space + 1..)?.strip_suffix(b"\n")?;
    let (key, value) = text.split_at(text.iter().position(|byte| *byte == b'=')?);
    Some(((key.to_vec(), value.get(1..)?.to_vec()), rest))
}

fn malformed() -> UnpackError {
    UnpackError::Invalid("it has a malformed extension header".to_owned())
}
