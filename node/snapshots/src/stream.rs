//! Reads and checks the commands of a btrfs send stream, in version 1 of that format.
//!
//! A valid stream creates one snapshot with the expected name, changes only paths inside it, and ends. A command has
//! at most 64 KiB. The stream has no other limit than the free space of the pool.

pub(crate) const HEADER: &[u8] = b"btrfs-stream\0\x01\0\0\0";
/// A command begins with the length of its attributes (4 bytes), its type (2) and a checksum (4).
pub(crate) const COMMAND_HEADER_BYTES: usize = 10;
const MAX_COMMAND_BYTES: usize = 64 << 10;

/// The types of commands. Those between `SNAPSHOT` and `END` change a file. Later ones belong to other versions of
/// the format, or describe data without containing it.
const SUBVOLUME: u16 = 1;
const SNAPSHOT: u16 = 2;
const LINK: u16 = 10;
const END: u16 = 21;
const UPDATE_EXTENT: u16 = 22;

/// The types of attributes.
const SIZE: u16 = 4;
const PATH: u16 = 15;
const PATH_TO: u16 = 16;
const PATH_LINK: u16 = 17;
const FILE_OFFSET: u16 = 18;
const CLONE_PATH: u16 = 22;
const LAST_ATTRIBUTE: u16 = 24;

/// What is wrong with a stream.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum StreamError {
    /// The header is wrong.
    #[error("it is not a btrfs stream of version 1")]
    Header,
    /// The last command is missing.
    #[error("it is incomplete")]
    Truncated,
    /// A command does not match its checksum.
    #[error("a checksum is wrong")]
    Checksum,
    /// A length or an attribute is impossible.
    #[error("a command is malformed")]
    Malformed,
    /// A command is unknown, or not allowed in its place.
    #[error("it has an unexpected command of type {0}")]
    Command(u16),
    /// The stream creates another snapshot than the announced one.
    #[error("it has the wrong name")]
    Name,
    /// A path is absolute or has `..`.
    #[error("a path leads out of it")]
    Path,
}

pub(crate) fn check_header(header: &[u8]) -> Result<(), StreamError> {
    if header == HEADER { Ok(()) } else { Err(StreamError::Header) }
}

/// Returns the length of a whole command, given its header.
pub(crate) fn command_length(header: &[u8]) -> Result<usize, StreamError> {
    let length = header.first_chunk().and_then(|length| usize::try_from(u32::from_le_bytes(*length)).ok());
    length.filter(|length| *length <= MAX_COMMAND_BYTES).map(|length| COMMAND_HEADER_BYTES + length).ok_or(StreamError::Malformed)
}

/// The position in one stream.
#[derive(Debug)]
pub(crate) struct Checker {
    /// The type and the path of the first command, until that has arrived.
    first: Option<(u16, String)>,
    has_ended: bool,
}

impl Checker {
    pub(crate) fn new(name: String, is_incremental: bool) -> Self {
        Self { first: Some((if is_incremental { SNAPSHOT } else { SUBVOLUME }, name)), has_ended: false }
    }

    pub(crate) fn has_ended(&self) -> bool {
        self.has_ended
    }

    /// Checks the next whole command.
    pub(crate) fn check(&mut self, command: &[u8]) -> Result<(), StreamError> {
        let (header, body) = command.split_first_chunk::<COMMAND_HEADER_BYTES>().ok_or(StreamError::Malformed)?;
        if header[6..] != checksum(&header[..6], body).to_le_bytes() {
            return Err(StreamError::Checksum);
        }
        let (kind, attributes) = (u16::from_le_bytes([header[4], header[5]]), attributes(body)?);
        let value = |attribute: u16| attributes[usize::from(attribute)];
        match self.first.take() {
            Some((expected, _)) if kind != expected => return Err(StreamError::Command(kind)),
            Some((_, name)) if value(PATH) != Some(name.as_bytes()) => return Err(StreamError::Name),
            None if kind <= SNAPSHOT || kind > END => return Err(StreamError::Command(kind)),
            Some(_) | None => self.has_ended = kind == END,
        }
        // The target of a symlink is the user's text.
        let paths = [value(PATH), value(PATH_TO), value(CLONE_PATH), value(PATH_LINK).filter(|_| kind == LINK)];
        if paths.into_iter().flatten().all(stays_inside) { Ok(()) } else { Err(StreamError::Path) }
    }
}

/// A changed part of a file.
pub(crate) struct Extent<'a> {
    pub(crate) path: &'a [u8],
    pub(crate) offset: u64,
    pub(crate) length: u64,
}

/// Returns the extents in the output of `btrfs send --no-data`, which may be cut off.
pub(crate) fn changed_extents(stream: &[u8]) -> impl Iterator<Item = Extent<'_>> {
    let mut rest = stream.strip_prefix(HEADER).unwrap_or_default();
    let commands = std::iter::from_fn(move || rest.split_off(..command_length(rest).ok()?));
    commands.filter(|command| command[4..6] == UPDATE_EXTENT.to_le_bytes()).filter_map(|command| {
        let values = attributes(&command[COMMAND_HEADER_BYTES..]).ok()?;
        let number = |attribute: u16| Some(u64::from_le_bytes(values[usize::from(attribute)]?.try_into().ok()?));
        Some(Extent { path: values[usize::from(PATH)]?, offset: number(FILE_OFFSET)?, length: number(SIZE)? })
    })
}

/// Returns the CRC-32C of a command whose checksum is zero. btrfs omits the usual inversions.
fn checksum(length_and_type: &[u8], body: &[u8]) -> u32 {
    ![length_and_type, &[0; 4], body].into_iter().fold(!0, crc32c::crc32c_append)
}

/// Returns the value of each type of attribute. No type may occur twice, because `btrfs` might use the other value.
fn attributes(mut body: &[u8]) -> Result<[Option<&[u8]>; LAST_ATTRIBUTE as usize + 1], StreamError> {
    let mut values = [None; LAST_ATTRIBUTE as usize + 1];
    while !body.is_empty() {
        let (&[kind_low, kind_high, low, high], rest) = body.split_first_chunk().ok_or(StreamError::Malformed)?;
        let (value, rest) = rest.split_at_checked(u16::from_le_bytes([low, high]).into()).ok_or(StreamError::Malformed)?;
        let slot = values.get_mut(usize::from(u16::from_le_bytes([kind_low, kind_high]))).filter(|slot| slot.is_none());
        (*slot.ok_or(StreamError::Malformed)?, body) = (Some(value), rest);
    }
    Ok(values)
}

fn stays_inside(path: &[u8]) -> bool {
    !path.starts_with(b"/") && !path.contains(&0) && path.split(|byte| *byte == b'/').all(|part| part != b"..")
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn with_header(kind: u16, body: &[u8]) -> Vec<u8> {
        let start = [&u32::try_from(body.len()).unwrap().to_le_bytes()[..], &kind.to_le_bytes()].concat();
        [&start[..], &checksum(&start, body).to_le_bytes(), body].concat()
    }

    fn command(kind: u16, attributes: &[(u16, &str)]) -> Vec<u8> {
        let encode = |(kind, value): &(u16, &str)| {
            [&kind.to_le_bytes(), &u16::try_from(value.len()).unwrap().to_le_bytes(), value.as_bytes()].concat()
        };
        with_header(kind, &Vec::from_iter(attributes.iter().flat_map(encode)))
    }

    fn started() -> Checker {
        let mut checker = Checker::new("new-1-1".to_owned(), false);
        checker.check(&command(SUBVOLUME, &[(PATH, "new-1-1")])).unwrap();
        checker
    }

    #[test]
    fn a_stream_creates_only_the_announced_snapshot() {
        let first = |kind, name| Checker::new("new-1-1".to_owned(), true).check(&command(kind, &[(PATH, name)]));
        assert_eq!(first(SNAPSHOT, "new-1-1"), Ok(()));
        assert_eq!(first(SNAPSHOT, "1-1"), Err(StreamError::Name));
        assert_eq!(first(SUBVOLUME, "new-1-1"), Err(StreamError::Command(SUBVOLUME)));
        for kind in [0, SUBVOLUME, SNAPSHOT, END + 1] {
            assert_eq!(started().check(&command(kind, &[(PATH, "other")])), Err(StreamError::Command(kind)));
        }
    }

    #[test]
    fn only_the_target_of_a_symlink_may_lead_outside() {
        for path in ["/etc", "..", "a/../../b", "..\0a"] {
            for attribute in [PATH, PATH_TO, PATH_LINK, CLONE_PATH] {
                assert_eq!(started().check(&command(LINK, &[(attribute, path)])), Err(StreamError::Path), "{path}");
            }
        }
        assert_eq!(started().check(&command(8, &[(PATH, "a..b/..c"), (PATH_LINK, "/etc")])), Ok(()));
        assert_eq!(started().check(&command(LINK, &[(PATH, "a"), (PATH, "../a")])), Err(StreamError::Malformed));
    }

    #[test]
    fn a_command_has_a_size_limit() {
        assert_eq!(command_length(&65_536_u32.to_le_bytes()), Ok(65_546));
        assert_eq!(command_length(&65_537_u32.to_le_bytes()), Err(StreamError::Malformed));
    }

    proptest! {
        #[test]
        fn only_the_last_command_ends_a_stream(kind in 0..30_u16, body in prop::collection::vec(0..26_u8, 0..12)) {
            let mut checker = started();
            prop_assert!(checker.check(&with_header(kind, &body)).is_err() || checker.has_ended() == (kind == END));
        }

        #[test]
        fn any_changed_bit_is_noticed(bit in 0..8 * 18_usize) {
            let mut damaged = command(LINK, &[(PATH, "file")]);
            damaged[bit / 8] ^= 1 << (bit % 8);
            prop_assert_eq!(started().check(&damaged), Err(StreamError::Checksum));
        }
    }
}
