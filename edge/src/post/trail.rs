//! Fields by which the tracker tells the way of a reader.
//!
//! A field of another form comes from a sender that has its own use for the name.

use super::{PostedEvent, posted};
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use tidemark_model::data::events::sender_clock::SenderClock;

/// The tracker has room for fewer.
const MAX_STEPS: usize = 128;

/// Pages before the events of a post.
#[derive(Debug, Deserialize, PartialEq, Serialize)]
pub(crate) struct PostedTrail<'a> {
    /// Text from an earlier reply; empty if the device has had none.
    pub(crate) known: String,
    /// Views since then, which count by their own posts.
    pub(crate) steps: Vec<PostedEvent<'a>>,
}

#[derive(Deserialize)]
pub(super) struct JsonTrail<'a> {
    #[serde(default)]
    known: String,
    #[serde(borrow)]
    steps: Vec<&'a RawValue>,
}

/// See [`tidemark_model::data::web::visits::Session`].
#[derive(Clone, Debug, Deserialize, PartialEq, Serialize)]
pub(crate) struct PostedSession {
    pub(crate) id: String,
    pub(crate) ms: i64,
    #[serde(default)]
    pub(crate) gap: bool,
    /// Value that the tracker itself has given to the dimension `loyalty`.
    pub(crate) loyalty: Option<String>,
}

/// Page on which a reader arrived before agreeing to be counted.
#[derive(Clone, Debug, Deserialize, PartialEq, Serialize)]
pub(crate) struct Landing {
    pub(crate) url: String,
    pub(crate) referrer: String,
}

pub(super) fn object<'a, T: Deserialize<'a>>(json: Option<&'a RawValue>) -> Option<T> {
    serde_json::from_str(json.map(RawValue::get).filter(|json| json.starts_with('{'))?).ok()
}

pub(super) fn parse(json: Option<JsonTrail<'_>>, clock: SenderClock) -> Option<PostedTrail<'static>> {
    let trail = json.filter(|trail| trail.steps.len() <= MAX_STEPS)?;
    let steps = trail.steps.iter().filter_map(|step| posted(step.get(), clock).ok()).collect();
    Some(PostedTrail { known: trail.known, steps })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::post::from_body;

    #[test]
    fn both_readers_ignore_a_trail_with_too_many_steps_and_keep_the_events() {
        for unknown in ["", r#""later":1,"#] {
            for (steps, expected) in [(MAX_STEPS, Some(MAX_STEPS)), (MAX_STEPS + 1, None)] {
                let steps = vec![r#"{"url":"/a"}"#; steps].join(",");
                let body =
                    format!(r#"{{{unknown}"site":"a","events":[{{}}],"trail":{{"steps":[{steps}]}}}}"#);
                let post = from_body(body.as_bytes()).unwrap();
                assert_eq!((post.trail.map(|trail| trail.steps.len()), post.events.len()), (expected, 1));
            }
        }
    }
}
