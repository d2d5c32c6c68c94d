//! Requests to all gRPC calls, made from the descriptors of their messages.

use super::QUIET;
use bytes::{Buf as _, BufMut as _, Bytes};
use prost::{Message as _, encoding};
use prost_types::field_descriptor_proto::Type;
use prost_types::{DescriptorProto, FileDescriptorSet};
use std::collections::BTreeMap;
use std::sync::Arc;
use tidemark_client::{Credential, Dialer, open};
use tidemark_tests::WAIT_TIMEOUT;
use tokio::time::timeout;
use tonic::codec::{Codec, DecodeBuf, Decoder, EncodeBuf, Encoder};
use tonic::{Code, Request, Status};

pub(super) struct Call {
    pub(super) path: String,
    request_type: String,
    /// All messages, by their full names.
    messages: Arc<BTreeMap<String, DescriptorProto>>,
}

pub(super) fn calls() -> Vec<Call> {
    let files = FileDescriptorSet::decode(tidemark_proto::DESCRIPTORS).unwrap().file;
    let messages = files.iter().flat_map(|file| &file.message_type);
    let messages = Arc::new(
        messages.map(|message| (format!(".tidemark.v1.{}", message.name()), message.clone())).collect(),
    );
    let mut calls = Vec::new();
    for service in files.iter().flat_map(|file| &file.service) {
        calls.extend(service.method.iter().map(|method| Call {
            path: format!("/tidemark.v1.{}/{}", service.name(), method.name()),
            request_type: method.input_type().to_owned(),
            messages: Arc::clone(&messages),
        }));
    }
    calls
}

impl Call {
    /// Returns true if the request as a whole is about a site.
    pub(super) fn has_own_site(&self) -> bool {
        let mut fields = self.messages[&self.request_type].field.iter();
        fields.any(|field| matches!((field.r#type(), field.name()), (Type::String, "site" | "sites")))
    }

    /// Encodes a message that names the site wherever it can. Inner messages without a site are left out.
    fn encode(&self, message: &str, site: &str) -> Option<Vec<u8>> {
        let mut encoded = Vec::new();
        let mut has_site = false;
        for field in &self.messages.get(message)?.field {
            let with_site = match (field.r#type(), field.name()) {
                (Type::String, "site" | "sites") => Some(site.into()),
                (Type::Message, _) => self.encode(field.type_name(), site),
                _ => None,
            };
            has_site |= with_site.is_some();
            let value = match (field.r#type(), field.name()) {
                (Type::String, "url") => Some("/planted".into()),
                (Type::String, "group_by") => Some("url".into()),
                (Type::Bytes, "producer") => Some(format!("{site:16.16}").into()),
                _ => with_site,
            };
            if let Some(value) = value {
                encoding::bytes::encode(field.number() as u32, &value, &mut encoded);
            }
        }
        has_site.then_some(encoded)
    }

    /// Returns the status, and all replies as a text.
    pub(super) async fn send(&self, server: &str, site: &str, token: Option<&str>) -> (Code, String) {
        let dialer = Dialer { tls: None, credential: token.and_then(Credential::token) };
        let mut client = tonic::client::Grpc::new(open(&format!("http://{server}"), &dialer).await.unwrap());
        client.ready().await.unwrap();
        let request = Request::new(self.encode(&self.request_type, site).unwrap_or_default());
        let mut text = String::new();
        let reading = async {
            let mut replies =
                client.server_streaming(request, self.path.parse().unwrap(), RawCodec).await?.into_inner();
            let mut patience = WAIT_TIMEOUT;
            while let Some(reply) = timeout(patience, replies.message()).await.unwrap_or(Ok(None))? {
                text += &String::from_utf8_lossy(&reply);
                patience = QUIET;
            }
            Ok(())
        };
        let status: Status = reading.await.err().unwrap_or(Status::ok(""));
        (status.code(), text + status.message())
    }
}

/// Codec for messages that are encoded already.
struct RawCodec;

impl Codec for RawCodec {
    type Encode = Vec<u8>;
    type Decode = Bytes;
    type Encoder = Self;
    type Decoder = Self;

    fn encoder(&mut self) -> Self {
        Self
    }

    fn decoder(&mut self) -> Self {
        Self
    }
}

impl Encoder for RawCodec {
    type Item = Vec<u8>;
    type Error = Status;

    fn encode(&mut self, message: Vec<u8>, buffer: &mut EncodeBuf<'_>) -> Result<(), Status> {
        buffer.put_slice(&message);
        Ok(())
    }
}

impl Decoder for RawCodec {
    type Item = Bytes;
    type Error = Status;

    fn decode(&mut self, buffer: &mut DecodeBuf<'_>) -> Result<Option<Bytes>, Status> {
        Ok(Some(buffer.copy_to_bytes(buffer.remaining())))
    }
}
