//! The format of a segment file, which is a sequence of records in any order.
//!
//! A record consists of a CRC-32C of its remaining bytes, the length of its data (both 4 bytes), its
//! time and sequence number (8 bytes each), and a protobuf message that is compressed with zstd.
//! Numbers are little-endian. A segment ends at its first damaged record.

use std::fs::File;
use std::io::{self, BufReader, Read as _, Seek as _, SeekFrom};
use std::path::Path;

pub(crate) use cluster_api::pb::history_records::Record;
use prost::Message;
use zstd::zstd_safe::CParameter;

const HEADER_BYTES: usize = 24;
/// The limit for the compressed data of a record, which must fit in a message between managers.
const MAX_DATA_BYTES: usize = 2 << 20;
const MAX_MESSAGE_BYTES: u64 = 32 << 20;
const COMPRESSION_LEVEL: i32 = 1;
/// A negative level skips the Huffman table, which is slow to build and saves little in a small message.
const SMALL_MESSAGE_LEVEL: i32 = -1;
const SMALL_MESSAGE_BYTES: usize = 512;

/// The time and the sequence number, which identify a record.
pub(crate) type Key = (u64, u64);

pub(crate) fn key(record: &Record) -> Key {
    (record.at_ms, record.sequence)
}

pub(crate) fn stored_size(record: &Record) -> u64 {
    (HEADER_BYTES + record.data.len()) as u64
}

/// Creates records. Setting up the compressor takes longer than compressing a small record.
pub(crate) struct Packer(zstd::bulk::Compressor<'static>);

impl Packer {
    pub(crate) fn new() -> io::Result<Self> {
        zstd::bulk::Compressor::new(COMPRESSION_LEVEL).map(Self)
    }

    /// Creates a record that holds a message.
    pub(crate) fn pack(&mut self, (at_ms, sequence): Key, message: &impl Message) -> io::Result<Record> {
        let bytes = message.encode_to_vec();
        self.0.set_parameter(CParameter::CompressionLevel(if bytes.len() < SMALL_MESSAGE_BYTES {
            SMALL_MESSAGE_LEVEL
        } else {
            COMPRESSION_LEVEL
        }))?;
        Ok(Record { at_ms, sequence, data: self.0.compress(&bytes)? })
    }
}

/// Returns the message in a record.
pub(crate) fn unpack<M: Message + Default>(record: &Record) -> io::Result<M> {
    let mut bytes = Vec::new();
    zstd::Decoder::with_buffer(record.data.as_slice())?.take(MAX_MESSAGE_BYTES).read_to_end(&mut bytes)?;
    Ok(M::decode(bytes.as_slice())?)
}

pub(crate) fn encode(record: &Record) -> io::Result<Vec<u8>> {
    let length = u32::try_from(record.data.len()).ok().filter(|_| record.data.len() <= MAX_DATA_BYTES);
    let length = length.ok_or_else(|| io::Error::other("a record is larger than 2 MiB"))?;
    let body = [&length.to_le_bytes()[..], &record.at_ms.to_le_bytes(), &record.sequence.to_le_bytes(), &record.data].concat();
    Ok([&crc32c::crc32c(&body).to_le_bytes()[..], &body].concat())
}

/// Reads the records of a segment from an offset on. A file that does not exist has none.
pub(crate) fn read(path: &Path, offset: u64) -> io::Result<impl Iterator<Item = io::Result<Record>> + use<>> {
    let mut reader = match File::open(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => None,
        opened => Some(BufReader::new(opened?)),
    };
    reader.as_mut().map(|reader| reader.seek(SeekFrom::Start(offset))).transpose()?;
    Ok(std::iter::from_fn(move || match read_record(reader.as_mut()?) {
        Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => None,
        result => result.transpose(),
    }))
}

fn read_record(reader: &mut BufReader<File>) -> io::Result<Option<Record>> {
    let mut header = [0; HEADER_BYTES];
    reader.read_exact(&mut header)?;
    let number = |bytes: &[u8]| bytes.iter().rfold(0, |number, byte| number << 8 | u64::from(*byte));
    let Some(length) = usize::try_from(number(&header[4..8])).ok().filter(|length| *length <= MAX_DATA_BYTES) else { return Ok(None) };
    let mut data = vec![0; length];
    reader.read_exact(&mut data)?;
    let is_intact = u64::from(crc32c::crc32c_append(crc32c::crc32c(&header[4..]), &data)) == number(&header[..4]);
    Ok(is_intact.then(|| Record { at_ms: number(&header[8..16]), sequence: number(&header[16..]), data }))
}
