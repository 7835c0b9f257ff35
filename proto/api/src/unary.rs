//! Sends and serves unary calls with boxed messages.
//!
//! tonic's request handling is generic over the message types, so the compiler would generate a copy
//! of it for each of about 100 methods. `build.rs` makes the generated stubs call these functions,
//! which share one copy.

use std::any::Any;

use futures::future::BoxFuture;
use http::uri::PathAndQuery;
use tonic::body::Body;
use tonic::client::GrpcService;
use tonic::codec::{BufferSettings, Codec, DecodeBuf, Decoder, EncodeBuf, Encoder};
use tonic::codegen::StdError;
use tonic::server::UnaryService;
use tonic::{Request, Response, Status};

use crate::codec::{SmallBufferCodec, WireMessage, buffer_settings, malformed};

/// Sends a request and waits for the response.
pub(crate) async fn call<T, Input: WireMessage, Output: WireMessage>(
    client: &mut tonic::client::Grpc<T>,
    mut request: Request<Input>,
    path: PathAndQuery,
    _: SmallBufferCodec<Input, Output>,
) -> Result<Response<Output>, Status>
where
    T: GrpcService<Body>,
    T::ResponseBody: Send + 'static,
    <T::ResponseBody as http_body::Body>::Error: Into<StdError>,
{
    request.metadata_mut().insert(crate::versions::FORMAT_HEADER, cluster_types::FormatVersion::CURRENT.0.into());
    let response = client.unary(request.map(BoxedMessage::new), path, BoxedCodec::decoding::<Output>()).await?;
    let (metadata, message, extensions) = response.into_parts();
    Ok(Response::from_parts(metadata, message.downcast()?, extensions))
}

/// Decodes a request, passes it to `method` and encodes the response. The limits are the largest
/// sizes of the request and of the response.
pub(crate) async fn serve<S, Input: WireMessage, B>(
    _: &mut tonic::server::Grpc<SmallBufferCodec<S::Response, Input>>,
    mut method: S,
    request: http::Request<B>,
    limits: (Option<usize>, Option<usize>),
) -> http::Response<Body>
where
    S: UnaryService<Input, Response: WireMessage, Future: Send + 'static> + Send + 'static,
    B: http_body::Body<Error: Into<StdError> + Send> + Send + 'static,
{
    let method = BoxedMethod(Box::new(move |request| {
        let (metadata, extensions, message) = request.into_parts();
        let response = message.downcast().map(|message| method.call(Request::from_parts(metadata, extensions, message)));
        Box::pin(async move { Ok(response?.await?.map(BoxedMessage::new)) })
    }));
    let mut server = tonic::server::Grpc::new(BoxedCodec::decoding::<Input>()).apply_max_message_size_config(limits.0, limits.1);
    server.unary(method, request).await
}

struct BoxedMessage(Box<dyn WireMessage>);

impl BoxedMessage {
    fn new<M: WireMessage>(message: M) -> Self {
        Self(Box::new(message))
    }

    fn downcast<M: WireMessage>(self) -> Result<M, Status> {
        let message: Box<dyn Any> = self.0;
        message.downcast().map(|message| *message).map_err(|_| Status::internal("a message was decoded as the wrong type"))
    }
}

type ResponseFuture = BoxFuture<'static, Result<Response<BoxedMessage>, Status>>;

struct BoxedMethod(Box<dyn FnMut(Request<BoxedMessage>) -> ResponseFuture + Send>);

impl UnaryService<BoxedMessage> for BoxedMethod {
    type Response = BoxedMessage;
    type Future = ResponseFuture;

    fn call(&mut self, request: Request<BoxedMessage>) -> ResponseFuture {
        (self.0)(request)
    }
}

/// A codec that encodes any message, and decodes one type of message.
#[derive(Clone, Copy)]
struct BoxedCodec(fn(&mut DecodeBuf<'_>) -> Result<BoxedMessage, prost::DecodeError>);

impl BoxedCodec {
    fn decoding<M: WireMessage>() -> Self {
        Self(|buffer| M::read(buffer).map(BoxedMessage::new))
    }
}

impl Codec for BoxedCodec {
    type Encode = BoxedMessage;
    type Decode = BoxedMessage;
    type Encoder = Self;
    type Decoder = Self;

    fn encoder(&mut self) -> Self {
        *self
    }

    fn decoder(&mut self) -> Self {
        *self
    }
}

impl Encoder for BoxedCodec {
    type Item = BoxedMessage;
    type Error = Status;

    fn encode(&mut self, message: BoxedMessage, buffer: &mut EncodeBuf<'_>) -> Result<(), Status> {
        message.0.write(buffer);
        Ok(())
    }

    fn buffer_settings(&self) -> BufferSettings {
        buffer_settings()
    }
}

impl Decoder for BoxedCodec {
    type Item = BoxedMessage;
    type Error = Status;

    fn decode(&mut self, buffer: &mut DecodeBuf<'_>) -> Result<Option<BoxedMessage>, Status> {
        (self.0)(buffer).map(Some).map_err(|error| malformed(&error))
    }

    fn buffer_settings(&self) -> BufferSettings {
        buffer_settings()
    }
}

#[cfg(test)]
mod tests {
    /// `build.rs` rewrites the generated text, which a new version of tonic may word differently.
    #[test]
    fn every_unary_stub_uses_the_shared_functions() {
        let stubs = include_str!(concat!(env!("OUT_DIR"), "/cluster.v1.rs"));
        let methods = stubs.matches("tonic::server::UnaryService<").count();
        assert!(methods > 100, "{methods}");
        assert_eq!(stubs.matches("crate::unary::call(").count(), methods);
        assert_eq!(stubs.matches("crate::unary::serve(").count(), methods);
    }
}
