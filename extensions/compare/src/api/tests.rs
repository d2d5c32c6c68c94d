//! Replies in the forms that each product documents.

use super::*;

fn reader(product: ApiProduct, from: &str, to: &str) -> ApiReader {
    ApiReader::new(product, "7", (from.parse().unwrap(), to.parse().unwrap())).unwrap()
}

fn rows(reader: ApiReader) -> Vec<String> {
    let export = reader.finish().unwrap();
    let row = |row: &crate::export::ExportRow| {
        format!("{} {} {} {}", row.day.unwrap(), row.page, row.views, row.visitors.unwrap_or_default())
    };
    export.rows.iter().map(row).collect()
}

fn json_body(request: &ApiRequest) -> &Value {
    match &request.body {
        ApiBody::Json(json) => json,
        ApiBody::Form(_) => panic!("{request:?} has a form"),
    }
}

#[test]
fn plausible_sends_pages_of_rows_until_one_is_short() {
    let mut reader = reader(ApiProduct::Plausible, "2026-12-01", "2026-12-02");
    let row = json!({ "dimensions": ["2026-12-01", "example.com", "/a"], "metrics": [15, 10] });
    let full = json!({ "results": vec![row; PAGE_ROWS], "meta": {}, "query": {} });
    let request = reader.next_request().unwrap();
    assert_eq!(request.path, "/api/v2/query");
    assert_eq!(json_body(&request)["date_range"], json!(["2026-12-01", "2026-12-02"]));
    reader.read_reply(200, full.to_string().as_bytes()).unwrap();
    assert_eq!(json_body(&reader.next_request().unwrap())["pagination"]["offset"], PAGE_ROWS);
    let last = br#"{"results":[{"dimensions":["2026-12-02","example.com","/b"],"metrics":[4,2]}]}"#;
    reader.read_reply(200, last).unwrap();
    assert_eq!(reader.next_request(), None);
    let rows = rows(reader);
    assert_eq!((rows.len(), rows[0].as_str()), (PAGE_ROWS + 1, "2026-12-01 https://example.com/a 15 10"));
    assert_eq!(rows[PAGE_ROWS], "2026-12-02 https://example.com/b 4 2");
}

#[test]
fn matomo_is_asked_for_each_day() {
    let mut reader = reader(ApiProduct::Matomo, "2026-12-01", "2026-12-03");
    let replies = [
        r#"[{"label":"\/a","nb_visits":9,"nb_uniq_visitors":8,"nb_hits":12,"url":"https:\/\/example.com\/a"},
            {"label":"Others","nb_visits":3,"nb_hits":4}]"#,
        "[]",
        r#"[{"label":"\/b","nb_visits":1,"nb_hits":"1","url":"https:\/\/example.com\/b?page=2"}]"#,
    ];
    for (day, reply) in (1..).zip(replies) {
        let ApiBody::Form(fields) = reader.next_request().unwrap().body else { panic!("Matomo reads forms") };
        assert!(fields.contains(&("date", format!("2026-12-0{day}"))), "{fields:?}");
        reader.read_reply(200, reply.as_bytes()).unwrap();
    }
    assert_eq!(reader.next_request(), None);
    let export = reader.finish().unwrap();
    assert_eq!((export.product, export.rows.len(), export.bad_lines), ("Matomo", 3, 0));
    assert_eq!((export.rows[1].page.as_str(), export.rows[1].views), ("", 4));
}

#[test]
fn google_analytics_sends_numbers_as_texts() {
    let mut reader = reader(ApiProduct::GoogleAnalytics, "2026-12-01", "2026-12-02");
    let request = reader.next_request().unwrap();
    assert_eq!(request.path, "/v1beta/properties/7:runReport");
    let reply = r#"{"dimensionHeaders":[{"name":"date"}],"rows":[{
        "dimensionValues":[{"value":"20261201"},{"value":"www.example.com"},{"value":"/a?page=2"}],
        "metricValues":[{"value":"1234"},{"value":"56"}]}],"rowCount":1,"kind":"analyticsData#runReport"}"#;
    reader.read_reply(200, reply.as_bytes()).unwrap();
    assert_eq!(reader.next_request(), None);
    assert_eq!(rows(reader), ["2026-12-01 https://www.example.com/a?page=2 1234 56"]);
}

#[test]
fn a_range_without_views_is_an_error_of_the_export() {
    for (product, reply) in [
        (ApiProduct::Plausible, r#"{"results":[]}"#),
        (ApiProduct::Matomo, "[]"),
        (ApiProduct::GoogleAnalytics, r#"{"dimensionHeaders":[],"kind":"analyticsData#runReport"}"#),
    ] {
        let mut reader = reader(product, "2026-12-01", "2026-12-01");
        reader.read_reply(200, reply.as_bytes()).unwrap();
        assert!(matches!(reader.finish(), Err(ApiError::Export(ExportError::NoRows(None)))), "{product:?}");
    }
}

#[test]
fn refusals_say_what_to_correct() {
    let error = |product, status, body: &str| {
        reader(product, "2026-12-01", "2026-12-01")
            .read_reply(status, body.as_bytes())
            .unwrap_err()
            .to_string()
    };
    let plausible = error(ApiProduct::Plausible, 401, r#"{"error":"Invalid API key or site ID."}"#);
    assert!(plausible.contains("refuses the key") && plausible.contains("Invalid API key"), "{plausible}");
    let body =
        r#"{"result":"error","message":"You can't access this resource as it requires 'view' access."}"#;
    assert!(error(ApiProduct::Matomo, 200, body).contains("refuses the key"));
    let body = r#"{"error":{"code":400,"message":"Field foo is not a valid dimension.","status":"INVALID_ARGUMENT"}}"#;
    assert!(error(ApiProduct::GoogleAnalytics, 400, body).contains("Field foo"));
    for product in [ApiProduct::Plausible, ApiProduct::Matomo, ApiProduct::GoogleAnalytics] {
        assert!(error(product, 200, "<html>Sign in").contains("check the address"), "{product:?}");
        assert!(error(product, 200, r#"{"a":1}"#).contains("check the address"), "{product:?}");
    }
}

#[test]
fn a_key_is_in_a_header_or_in_the_body() {
    let parts = |product| {
        let request = reader(product, "2026-12-01", "2026-12-01").next_request().unwrap();
        let (header, media_type, body) = request.with_key("a&b");
        (header, media_type, String::from_utf8(body).unwrap())
    };
    let (header, _, body) = parts(ApiProduct::Plausible);
    assert!(header.as_deref() == Some("Bearer a&b") && !body.contains("a&b"), "{body}");
    let (header, media_type, body) = parts(ApiProduct::Matomo);
    assert_eq!((header, media_type), (None, "application/x-www-form-urlencoded"));
    assert!(body.starts_with("module=API&") && body.ends_with("&token_auth=a%26b"), "{body}");
}

#[test]
fn only_plausible_names_sites_by_domain() {
    let day: Date = "2026-12-01".parse().unwrap();
    let reader = |product| ApiReader::new(product, "example.com", (day, day));
    assert!(reader(ApiProduct::Plausible).is_ok());
    for product in [ApiProduct::Matomo, ApiProduct::GoogleAnalytics] {
        assert!(reader(product).unwrap_err().to_string().contains("give its number"), "{product:?}");
    }
}

#[test]
fn a_range_has_between_one_day_and_ten_years() {
    let range = |from: &str, to: &str| {
        ApiReader::new(ApiProduct::Matomo, "7", (from.parse().unwrap(), to.parse().unwrap())).is_ok()
    };
    assert!(range("2026-12-01", "2026-12-01") && range("2024-01-01", "2026-12-01"));
    assert!(!range("2026-12-02", "2026-12-01") && !range("1990-01-01", "2026-12-01"));
}
