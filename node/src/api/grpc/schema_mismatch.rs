//! Queries that do not fit this node's schema, while dimensions and measures are added member by member.
//!
//! The node refuses such a query, because an answer would contain zeros that look like real numbers.

use tidemark_model::cluster::member::NodeId;
use tidemark_model::data::schema::Schema;
use tidemark_model::query::{QueryError, UnknownName};
use tidemark_proto::SCHEMA_METADATA;
use tonic::metadata::MetadataValue;
use tonic::{Code, Status};

pub(super) fn parse_error(error: &QueryError, id: &NodeId) -> Status {
    match &error.unknown {
        Some(unknown) => unknown_name(unknown, id),
        None => Status::invalid_argument(format!("{error} (on node {id})")),
    }
}

/// Checks that this node defines these measures as the caller does. The caller sends them in the syntax of a schema.
pub(super) fn check_measures(measures: &[String], schema: &Schema, id: &NodeId) -> Result<(), Status> {
    for theirs in measures {
        let name = theirs.split('=').next().unwrap_or_default();
        let Some(ours) = schema.measure(name).map(ToString::to_string) else {
            return Err(unknown_name(&UnknownName::Measure(name.to_owned()), id));
        };
        if ours != *theirs {
            let message = format!("the schema of node {id} has {ours}, and the query expects {theirs}");
            return Err(status(message, name));
        }
    }
    Ok(())
}

fn unknown_name(unknown: &UnknownName, id: &NodeId) -> Status {
    status(format!("the schema of node {id} has no {unknown} yet"), unknown.name())
}

fn status(message: String, name: &str) -> Status {
    let mut status = Status::new(Code::FailedPrecondition, message);
    // Names in a schema are plain letters. For other names the message alone must do.
    if let Ok(name) = MetadataValue::try_from(name) {
        status.metadata_mut().insert(SCHEMA_METADATA, name);
    }
    status
}

#[cfg(test)]
mod tests {
    use super::*;
    use tidemark_model::data::time::EventTime;
    use tidemark_model::query::Query;
    use tidemark_proto::v1;

    fn id() -> NodeId {
        NodeId::new("n2").unwrap()
    }

    fn asked(change: impl FnOnce(&mut v1::Query)) -> Status {
        let mut wire = v1::Query { site: "a.example".to_owned(), ..v1::Query::default() };
        change(&mut wire);
        let now = EventTime::from_unix_ms(1_790_000_000_000);
        parse_error(&Query::parse(&wire, &Schema::default(), now).unwrap_err(), &id())
    }

    fn named(status: &Status) -> &str {
        assert_eq!(status.code(), Code::FailedPrecondition, "{status}");
        status.metadata().get(SCHEMA_METADATA).unwrap().to_str().unwrap()
    }

    #[test]
    fn an_unknown_name_has_another_status_than_a_malformed_query() {
        let likes = asked(|query| query.measures = vec!["likes".to_owned()]);
        assert_eq!(
            (likes.message(), named(&likes)),
            ("the schema of node n2 has no measure likes yet", "likes")
        );
        let colour = asked(|query| query.group_by = vec!["colour".to_owned()]);
        assert_eq!(colour.message(), "the schema of node n2 has no dimension colour yet");
        assert_eq!(named(&colour), "colour");
        let malformed = asked(|query| query.granularity = "2m".to_owned());
        assert_eq!(malformed.code(), Code::InvalidArgument);
        assert!(malformed.metadata().get(SCHEMA_METADATA).is_none());
    }

    #[test]
    fn a_measure_that_means_something_else_here_is_not_answered() {
        let check = |measure: &str| check_measures(&[measure.to_owned()], &Schema::default(), &id());
        assert!(check("views=count(view)").is_ok());
        let other = check("views=count(visit)").unwrap_err();
        assert_eq!(named(&other), "views");
        assert!(other.message().ends_with("has views=count(view), and the query expects views=count(visit)"));
        assert_eq!(named(&check("likes=count(like)").unwrap_err()), "likes");
    }
}
