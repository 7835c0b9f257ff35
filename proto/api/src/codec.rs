//! The protobuf codec of all methods. tonic's default allocates two buffers of 8 KiB for each call, and
//! the allocator zeroes them afterward. These start small and grow as needed.

use std::marker::PhantomData;

use prost::Message;
use tonic::codec::{BufferSettings, Codec};
use tonic_prost::{ProstDecoder, ProstEncoder};

const INITIAL_BUFFER_BYTES: usize = 1_000;
/// The size up to which the messages of a stream are combined into one frame.
const FRAME_BYTES: usize = 32 << 10;

/// A codec that encodes `T` and decodes `U`.
#[derive(Default)]
pub struct SmallBufferCodec<T, U>(PhantomData<(T, U)>);

impl<T: Message + 'static, U: Message + Default + 'static> Codec for SmallBufferCodec<T, U> {
    type Encode = T;
    type Decode = U;
    type Encoder = ProstEncoder<T>;
    type Decoder = ProstDecoder<U>;

    fn encoder(&mut self) -> Self::Encoder {
        ProstEncoder::new(BufferSettings::new(INITIAL_BUFFER_BYTES, FRAME_BYTES))
    }

    fn decoder(&mut self) -> Self::Decoder {
        ProstDecoder::new(BufferSettings::new(INITIAL_BUFFER_BYTES, FRAME_BYTES))
    }
}
