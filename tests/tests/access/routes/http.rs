//! Requests to the routes of an OpenAPI description, made from its examples.

use super::{QUIET, request};
use reqwest::{Method, RequestBuilder, Url};
use serde_json::{Value, json};
use std::fmt;
use tidemark_tests::WAIT_TIMEOUT;
use tokio::time::timeout;

/// Site in all examples.
const EXAMPLE_SITE: &str = "example.com";

pub(super) struct Operation {
    server: String,
    method: Method,
    path: String,
    declaration: Value,
    query: String,
    body: String,
}

pub(super) async fn operations(server: &str) -> Vec<Operation> {
    let description: Value =
        request(server, Method::GET, "/openapi.json", None).send().await.unwrap().json().await.unwrap();
    let mut operations = Vec::new();
    for (path, methods) in description["paths"].as_object().unwrap() {
        for (method, declaration) in methods.as_object().unwrap() {
            let mut url = Url::parse(&format!("http://{server}")).unwrap();
            for parameter in declaration["parameters"].as_array().unwrap() {
                let value = example(&description, &parameter["schema"], parameter["required"] == true);
                if let Some(value) = value.filter(|_| parameter["in"] == "query") {
                    let text = value.get(0).unwrap_or(&value).as_str().unwrap();
                    url.query_pairs_mut().append_pair(parameter["name"].as_str().unwrap(), text);
                }
            }
            let body = declaration["requestBody"]["content"]["application/json"].get("schema");
            let body = body.and_then(|schema| example(&description, schema, true));
            operations.push(Operation {
                server: server.to_owned(),
                method: method.to_uppercase().parse().unwrap(),
                path: path.clone(),
                declaration: declaration.clone(),
                query: url.query().unwrap_or_default().to_owned(),
                body: body.map(|body| body.to_string()).unwrap_or_default(),
            });
        }
    }
    operations
}

/// Returns the example of a schema, or makes one up if a value is required.
fn example(description: &Value, schema: &Value, is_required: bool) -> Option<Value> {
    if !is_required || schema["examples"].is_array() {
        return schema["examples"].get(0).cloned();
    }
    let referred = schema["$ref"].as_str().and_then(|place| description.pointer(&place[1..]));
    if let Some(other) = referred.or(schema["anyOf"].get(0)) {
        return example(description, other, true);
    }
    if let Some(element) = schema.get("items") {
        return Some(json!([example(description, element, true)]));
    }
    let Some(fields) = schema["properties"].as_object() else {
        return Some(schema["enum"].get(0).cloned().unwrap_or(json!("1")));
    };
    let required = schema["required"].as_array().unwrap();
    let values = fields.iter().filter_map(|(name, field)| {
        Some((name, example(description, field, required.contains(&json!(name)))?))
    });
    Some(values.collect())
}

impl Operation {
    /// Returns the same request below a path.
    pub(super) fn below(self, prefix: &str) -> Self {
        Self { server: format!("{}{prefix}", self.server), ..self }
    }

    pub(super) fn is_open(&self) -> bool {
        self.declaration["security"] == json!([])
    }

    pub(super) fn has_site(&self) -> bool {
        self.query.contains(EXAMPLE_SITE) || self.body.contains(EXAMPLE_SITE)
    }

    pub(super) fn request(&self, site: &str, token: Option<&str>) -> RequestBuilder {
        let path = format!("{}?{}", self.path, self.query.replace(EXAMPLE_SITE, site));
        request(&self.server, self.method.clone(), &path, token).body(self.body.replace(EXAMPLE_SITE, site))
    }

    /// Returns the status, and the headers with the body as a text.
    pub(super) async fn send(&self, site: &str, token: Option<&str>) -> (u16, String) {
        let mut reply = self.request(site, token).send().await.unwrap();
        let mut text = format!("{:?}", reply.headers());
        let mut patience = WAIT_TIMEOUT;
        while let Ok(Ok(Some(chunk))) = timeout(patience, reply.chunk()).await {
            text += &String::from_utf8_lossy(&chunk);
            patience = QUIET;
        }
        (reply.status().as_u16(), text)
    }

    fn text(&self, field: &str) -> &str {
        self.declaration[field].as_str().unwrap_or_default()
    }
}

impl fmt::Display for Operation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.method, self.path)
    }
}

/// Returns the rows for the manual. Neighbours with the same purpose and permission share a row.
pub(super) fn table_rows(operations: &[Operation]) -> String {
    let listed: Vec<&Operation> =
        operations.iter().filter(|operation| operation.method != Method::OPTIONS).collect();
    let mut rows = String::new();
    for row in
        listed.chunk_by(|a, b| ["summary", "x-permission"].iter().all(|field| a.text(field) == b.text(field)))
    {
        let mut methods: Vec<&str> = row.iter().map(|operation| operation.method.as_str()).collect();
        methods.sort_unstable();
        methods.dedup();
        let mut paths: Vec<&str> = row.iter().map(|operation| operation.path.as_str()).collect();
        paths.dedup();
        let [summary, place, permission] =
            ["summary", "x-manual", "x-permission"].map(|field| row[0].text(field));
        let purpose = if place.is_empty() { summary.to_owned() } else { format!("[{summary}]({place})") };
        rows +=
            &format!("| {} | `{}` | {purpose} | {permission} |\n", methods.join(", "), paths.join("`, `"));
    }
    rows
}
