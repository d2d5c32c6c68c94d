//! Rows from gRPC: an encoded `EventBatch` is split into blocks, which are counted.
#![no_main]

use bytes::Bytes;
use libfuzzer_sys::fuzz_target;
use prost::Message as _;
use tidemark_fuzz::counting;
use tidemark_proto::encoded::EncodedBatch;
use tidemark_proto::v1;

fuzz_target!(|bytes: &[u8]| {
    let bytes = Bytes::copy_from_slice(bytes);
    let Ok(encoded) = EncodedBatch::decode(bytes.clone()) else { return };
    counting::check_encoded_batch(&encoded);
    if let Ok(batch) = v1::EventBatch::decode(bytes) {
        counting::check_encodings_agree(&encoded, &batch);
        counting::check_batch(&batch);
    }
});
