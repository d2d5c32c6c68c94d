//! gRPC codec that decodes from `Bytes`.
//!
//! By default, prost advances tonic's buffer byte by byte through a `BytesMut`. If the message is split off as `Bytes` first,
//! decoding takes 20 to 40 percent less CPU time, and `bytes` fields are slices instead of copies.

use bytes::{Buf as _, BufMut as _};
use std::marker::PhantomData;
use tonic::Status;
use tonic::codec::{Codec, DecodeBuf, Decoder, EncodeBuf, Encoder};

/// Codec for prost messages that decodes without copying.
#[derive(Debug, Clone)]
pub struct FastCodec<T, U>(PhantomData<(T, U)>);

impl<T, U> Default for FastCodec<T, U> {
    fn default() -> Self {
        Self(PhantomData)
    }
}

impl<T, U> Codec for FastCodec<T, U>
where
    T: prost::Message + Send + 'static,
    U: prost::Message + Default + Send + 'static,
{
    type Encode = T;
    type Decode = U;
    type Encoder = FastEncoder<T>;
    type Decoder = FastDecoder<U>;

    fn encoder(&mut self) -> FastEncoder<T> {
        FastEncoder(PhantomData)
    }

    fn decoder(&mut self) -> FastDecoder<U> {
        FastDecoder(PhantomData)
    }
}

/// Encodes a message into a vector, and copies that: tonic's buffer makes a call for each byte of a varint.
#[derive(Debug)]
pub struct FastEncoder<T>(PhantomData<T>);

impl<T: prost::Message> Encoder for FastEncoder<T> {
    type Item = T;
    type Error = Status;

    fn encode(&mut self, item: T, buffer: &mut EncodeBuf<'_>) -> Result<(), Status> {
        buffer.put_slice(&item.encode_to_vec());
        Ok(())
    }
}

/// Splits a whole message off tonic's buffer and decodes it.
#[derive(Debug)]
pub struct FastDecoder<U>(PhantomData<U>);

impl<U: prost::Message + Default> Decoder for FastDecoder<U> {
    type Item = U;
    type Error = Status;

    fn decode(&mut self, buffer: &mut DecodeBuf<'_>) -> Result<Option<U>, Status> {
        let message = buffer.copy_to_bytes(buffer.remaining());
        U::decode(message)
            .map(Some)
            .map_err(|error| Status::invalid_argument(format!("the message cannot be decoded: {error}")))
    }
}
