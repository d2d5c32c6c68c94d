//! Claims of a person.
//!
//! Owns: finding the name and the groups in them.
//! Does not own: their verification (`provider`).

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
    pub(super) fn of_id_token(token: &str) -> Self {
        let payload = token.split('.').nth(1).and_then(|payload| URL_SAFE_NO_PAD.decode(payload).ok());
        payload.and_then(|json| serde_json::from_slice(&json).ok()).unwrap_or_default()
    }

    pub(super) fn name(&self) -> Option<String> {
        let mut names = ["name", "email", "preferred_username"]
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
            Value::Array(groups) => {
                Some(groups.iter().filter_map(Value::as_str).map(str::to_owned).collect())
            }
            _ => None,
        }
    }
}

pub(super) fn short_name(name: &str) -> String {
    one_line(name, "").chars().take(MAX_NAME_CHARS).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn groups(claims: &Value, claim: &str) -> Option<Vec<String>> {
        Claims::of_id_token(&format!("head.{}.signature", URL_SAFE_NO_PAD.encode(claims.to_string())))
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
        for claim in ["roles", "realm_access", "hd.x", "", "."] {
            assert_eq!(groups(&claims, claim), None, "{claim}");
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
