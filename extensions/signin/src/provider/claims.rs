//! Claims of a person.

use crate::session::MAX_HINT_BYTES;
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};
use tidemark_model::data::text::one_line;

/// Characters of a name in the cookie.
const MAX_NAME_CHARS: usize = 80;

#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct Claims {
    #[serde(flatten)]
    values: Map<String, Value>,
}

impl openidconnect::AdditionalClaims for Claims {}

impl Claims {
    /// Returns all claims of an ID token that has been verified. The claim of the groups may be a standard one or any other.
    pub(super) fn from_id_token(token: &str) -> Self {
        let payload = token.split('.').nth(1).and_then(|payload| URL_SAFE_NO_PAD.decode(payload).ok());
        payload.and_then(|json| serde_json::from_slice(&json).ok()).unwrap_or_default()
    }

    pub(super) fn name(&self) -> Option<String> {
        let mut names = ["name", "email", "preferred_username", "upn", "unique_name"]
            .into_iter()
            .filter_map(|claim| self.values.get(claim)?.as_str());
        names.find(|name| !name.is_empty()).map(short_name)
    }

    /// Returns `None` if the claim is missing. A text is one group.
    pub(super) fn groups(&self, claim: &str) -> Option<Vec<String>> {
        // Some providers let people enter any address.
        let is_verified =
            self.values.get("email_verified").is_some_and(|value| *value == true || *value == "true");
        if claim == "email" && !is_verified {
            return None;
        }
        let nested = || {
            let (first, rest) = claim.split_once('.')?;
            rest.split('.').try_fold(self.values.get(first)?, |value, key| value.get(key))
        };
        // The name of a claim can be a URL, with dots.
        match self.values.get(claim).or_else(nested)? {
            Value::String(group) => Some(vec![group.clone()]),
            Value::Array(entries) => Some(entries.iter().flat_map(groups_in_entry).collect()),
            Value::Object(roles) => Some(granted_keys(roles)),
            _ => None,
        }
    }

    /// Returns true if the provider sent only a pointer to the claim, as Entra does beyond 200 groups.
    pub(super) fn has_pointer(&self, claim: &str) -> bool {
        self.values.get("_claim_names").is_some_and(|names| names.get(claim).is_some())
            || (claim == "groups" && self.values.contains_key("hasgroups"))
    }

    /// Returns the text by which the provider finds this account among those of a browser.
    pub(super) fn login_hint(&self) -> Option<String> {
        let mut hints = ["login_hint", "preferred_username", "upn", "email"]
            .into_iter()
            .filter_map(|claim| self.values.get(claim)?.as_str());
        hints.find(|hint| (1..=MAX_HINT_BYTES).contains(&hint.len())).map(str::to_owned)
    }
}

fn groups_in_entry(entry: &Value) -> Vec<String> {
    match entry {
        Value::String(group) => vec![group.clone()],
        Value::Object(roles) if roles.values().all(Value::is_object) => granted_keys(roles),
        _ => {
            // Only one field counts, so that a group cannot pass for another by taking its id as a name.
            let group = ["value", "id", "name"].into_iter().find_map(|field| entry.get(field)?.as_str());
            group.map(str::to_owned).into_iter().collect()
        }
    }
}

/// Returns the roles in an object like ZITADEL's, or like `{"editors": true, "support": false}`.
fn granted_keys(roles: &Map<String, Value>) -> Vec<String> {
    let mut granted = Vec::new();
    for (role, value) in roles {
        if *value == true || value.is_object() || value.as_array().is_some_and(|items| !items.is_empty()) {
            granted.push(role.clone());
        }
    }
    granted
}

pub(super) fn short_name(name: &str) -> String {
    one_line(name, "").chars().take(MAX_NAME_CHARS).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn groups(claims: &Value, claim: &str) -> Option<Vec<String>> {
        Claims::from_id_token(&format!("head.{}.signature", URL_SAFE_NO_PAD.encode(claims.to_string())))
            .groups(claim)
    }

    #[test]
    fn groups_are_a_list_or_a_text_at_any_depth() {
        let claims = json!({
            "groups": ["a", 1, "b"], "hd": "example.com", "realm_access": { "roles": ["c"] }, "https://example.com/roles": ["d"],
        });
        assert_eq!(groups(&claims, "groups").unwrap(), ["a", "b"]);
        assert_eq!(groups(&claims, "hd").unwrap(), ["example.com"]);
        assert_eq!(groups(&claims, "realm_access.roles").unwrap(), ["c"]);
        assert_eq!(groups(&claims, "https://example.com/roles").unwrap(), ["d"]);
        for claim in ["roles", "hd.x", "", "."] {
            assert_eq!(groups(&claims, claim), None, "{claim}");
        }
    }

    #[test]
    fn groups_are_keys_or_objects_in_a_list() {
        for roles in [
            json!({ "a": { "17": "news.example" }, "b": {} }),
            json!([{ "a": { "17": "news.example" } }, { "b": {} }]),
            json!({ "a": true, "b": ["17"], "c": false, "d": null, "e": "false", "f": 0, "g": [], "h": "" }),
            json!([{ "value": "a", "display": "c" }, { "name": "b" }, { "other": "c" }]),
            json!([{ "id": "a", "name": "c" }, "b"]),
        ] {
            let claim = "urn:zitadel:iam:org:project:roles";
            assert_eq!(groups(&json!({ claim: roles }), claim).unwrap(), ["a", "b"], "{roles}");
        }
    }

    #[test]
    fn an_address_is_a_group_only_if_it_is_verified() {
        let address = "ann@example.com";
        assert_eq!(groups(&json!({ "email": address, "email_verified": true }), "email").unwrap(), [address]);
        assert_eq!(groups(&json!({ "email": address, "email_verified": false }), "email"), None);
        assert_eq!(groups(&json!({ "email": address }), "email"), None);
    }
}
