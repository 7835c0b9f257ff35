//! The protobuf codec of all methods. tonic's default allocates two buffers of 8 KiB for each call, and
//! the allocator zeroes them afterward. These start small and grow as needed.

use std::any::Any;
use std::marker::PhantomData;

use tonic::Status;
use tonic::codec::{BufferSettings, Codec, DecodeBuf, Decoder, EncodeBuf, Encoder};

const INITIAL_BUFFER_BYTES: usize = 1_000;
/// The size up to which the messages of a stream are combined into one frame.
const FRAME_BYTES: usize = 32 << 10;

/// The request or the response of a method. Unlike those of `prost::Message`, these functions are
/// not generic, so they are compiled once instead of in every crate that calls the method.
pub trait WireMessage: Any + Send + Sync {
    /// Encodes the message.
    fn write(&self, buffer: &mut EncodeBuf<'_>);

    /// Decodes a message.
    ///
    /// # Errors
    /// Fails if the buffer does not hold a message of this type.
    fn read(buffer: &mut DecodeBuf<'_>) -> Result<Self, prost::DecodeError>
    where
        Self: Sized;
}

/// Implements [`WireMessage`] for prost messages.
#[macro_export]
macro_rules! wire_messages {
    ($($message:ty),* $(,)?) => {$(
        impl $crate::codec::WireMessage for $message {
            #[inline(never)]
            fn write(&self, buffer: &mut ::tonic::codec::EncodeBuf<'_>) {
                ::prost::Message::encode_raw(self, buffer);
            }

            #[inline(never)]
            fn read(buffer: &mut ::tonic::codec::DecodeBuf<'_>) -> Result<Self, ::prost::DecodeError> {
                ::prost::Message::decode(buffer)
            }
        }
    )*};
}

wire_messages!(());
include!(concat!(env!("OUT_DIR"), "/messages.rs"));

pub(crate) fn buffer_settings() -> BufferSettings {
    BufferSettings::new(INITIAL_BUFFER_BYTES, FRAME_BYTES)
}

/// Converts a decoding error to the status that gRPC specifies for it.
pub(crate) fn malformed(error: &prost::DecodeError) -> Status {
    Status::internal(error.to_string())
}

/// A codec that encodes `T` and decodes `U`.
pub struct SmallBufferCodec<T, U>(PhantomData<(T, U)>);

impl<T, U> Default for SmallBufferCodec<T, U> {
    fn default() -> Self {
        Self(PhantomData)
    }
}

impl<T: WireMessage, U: WireMessage> Codec for SmallBufferCodec<T, U> {
    type Encode = T;
    type Decode = U;
    type Encoder = MessageCodec<T>;
    type Decoder = MessageCodec<U>;

    fn encoder(&mut self) -> Self::Encoder {
        MessageCodec(PhantomData)
    }

    fn decoder(&mut self) -> Self::Decoder {
        MessageCodec(PhantomData)
    }
}

/// Encodes and decodes `T`.
pub struct MessageCodec<T>(PhantomData<T>);

impl<T: WireMessage> Encoder for MessageCodec<T> {
    type Item = T;
    type Error = Status;

    fn encode(&mut self, message: T, buffer: &mut EncodeBuf<'_>) -> Result<(), Status> {
        message.write(buffer);
        Ok(())
    }

    fn buffer_settings(&self) -> BufferSettings {
        buffer_settings()
    }
}

impl<T: WireMessage> Decoder for MessageCodec<T> {
    type Item = T;
    type Error = Status;

    fn decode(&mut self, buffer: &mut DecodeBuf<'_>) -> Result<Option<T>, Status> {
        T::read(buffer).map(Some).map_err(|error| malformed(&error))
    }

    fn buffer_settings(&self) -> BufferSettings {
        buffer_settings()
    }
}
