//! Number of the protocol in the calls between regions, which share no gossip.
//!
//! A node names it with its placement, and with each pull. So both the region that calls and the one that answers refuse another protocol.

use tidemark_model::cluster::protocol::ProtocolNumber;
use tonic::metadata::MetadataMap;

const PROTOCOL_METADATA: &str = "tidemark-protocol";

/// Adds the protocol of this program to a request or a reply.
pub fn add_protocol(metadata: &mut MetadataMap) {
    metadata.insert(PROTOCOL_METADATA, ProtocolNumber::OWN.0.into());
}

/// Checks the protocol of a request or a reply of the region `name`.
///
/// # Errors
/// If it is not that of this program. The text has the remedy.
pub fn check_protocol(metadata: &MetadataMap, name: &str) -> Result<(), String> {
    let number = metadata.get(PROTOCOL_METADATA).and_then(|number| number.to_str().ok()?.parse().ok());
    match number.map_or(ProtocolNumber::NONE, ProtocolNumber) {
        ProtocolNumber::OWN => Ok(()),
        theirs => Err(format!(
            "region {name} speaks {theirs} instead of {}: in the region with the older program, stop all nodes and coordinators, and then \
             start them with the new one. The exchange continues afterwards",
            ProtocolNumber::OWN
        )),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_own_protocol_passes() {
        let mut metadata = MetadataMap::new();
        let error = check_protocol(&metadata, "eu").unwrap_err();
        assert!(error.starts_with("region eu speaks a protocol without a number"), "{error}");
        metadata.insert(PROTOCOL_METADATA, 99_u32.into());
        let error = check_protocol(&metadata, "eu").unwrap_err();
        assert!(
            error.contains("protocol 99") && error.contains("stop all nodes and coordinators"),
            "{error}"
        );
        add_protocol(&mut metadata);
        assert_eq!(check_protocol(&metadata, "eu"), Ok(()));
    }
}
