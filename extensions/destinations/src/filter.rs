//! Filters: the events that a destination gets.

use crate::event::{ArchivedEvent, Field};
use tidemark_model::data::schema::Schema;
use tidemark_model::data::web::canonical::KeepParams;
use tidemark_model::query::condition::parse_filter;
use tidemark_model::query::similar::similar;
use tidemark_model::query::{self, Predicate, SiteSelection, StoredUrls};

/// Conditions, all of which must hold.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct EventFilter(Vec<(Field, Predicate)>);

impl EventFilter {
    /// Parses conditions like `kind=signup` and `country!=de,at`.
    ///
    /// # Errors
    /// Describes the first invalid condition.
    pub(crate) fn parse(conditions: &[String], schema: &Schema) -> Result<Self, String> {
        let parse = |text: &String| {
            let filter = parse_filter(text).map_err(|error| error.to_string())?;
            let field = match filter.dimension.as_str() {
                "site" => Field::Site,
                "url" => Field::Url,
                "kind" => Field::Kind,
                name if schema.dimension_index(name).is_some() => Field::Dimension(name.to_owned()),
                name => {
                    let dimensions = schema.dimensions().iter().map(String::as_str);
                    return Err(unknown(name, ["site", "url", "kind"].into_iter().chain(dimensions)));
                }
            };
            let mut predicate = Predicate::parse(&filter)?;
            let queried = match &field {
                Field::Site => Some(query::Field::Site),
                Field::Url => Some(query::Field::Url),
                Field::Dimension(name) => Some(query::Field::Dimension(name.clone())),
                _ => None,
            };
            if let Some(queried) = queried {
                predicate = predicate.for_field(&queried);
                // Each event is tested alone, so a URL keeps its parameters.
                predicate.match_urls(
                    &queried,
                    &SiteSelection::All,
                    &KeepParams::all(),
                    &StoredUrls::default(),
                );
            }
            Ok((field, predicate))
        };
        conditions.iter().map(parse).collect::<Result<_, _>>().map(Self)
    }

    /// Returns whether the event goes to the destination. A dimension that is not set is an empty text, as in queries.
    pub(crate) fn passes(&self, event: &ArchivedEvent) -> bool {
        let site = event.text(&Field::Site).unwrap_or_default();
        self.0
            .iter()
            .all(|(field, predicate)| predicate.passes_on(&site, &event.text(field).unwrap_or_default()))
    }
}

/// Describes an unknown name, with the valid ones.
pub(crate) fn unknown<'a>(name: &str, valid: impl Iterator<Item = &'a str> + Clone) -> String {
    match similar(name, valid.clone()).as_slice() {
        [] => format!("{name:?} is unknown: give one of {}", valid.collect::<Vec<_>>().join(", ")),
        similar => format!("{name:?} is unknown: did you mean {}?", similar.join(" or ")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::segment_events::tests::event;

    fn filter(conditions: &[&str]) -> Result<EventFilter, String> {
        let conditions: Vec<String> = conditions.iter().map(|&text| text.to_owned()).collect();
        EventFilter::parse(&conditions, &Schema::default())
    }

    #[test]
    fn all_conditions_must_hold() {
        let event = event(
            "/news/1",
            "signup",
            &[("device", "mobile"), ("campaign", "spring_sale"), ("currency", "eur")],
        );
        for (conditions, passes) in [
            (&[][..], true),
            (&["kind=signup,view"], true),
            (&["kind=view"], false),
            (&["site=www.example.com"], true),
            (&["kind=signup", "url^=/news/"], true),
            (&["kind=signup", "url^=/sport/"], false),
            (&["device!=mobile"], false),
            (&["campaign^=Spring", "campaign*=Sale", "campaign$=SALE", "currency=EUR"], true),
            (&["campaign!^=Spring"], false),
            (&["country="], true),
        ] {
            assert_eq!(filter(conditions).unwrap().passes(&event), passes, "{conditions:?}");
        }
    }

    #[test]
    fn urls_match_as_in_queries() {
        let event = event("/caf%C3%A9/1", "view", &[("previous_url", "/a%20b")]);
        let address = format!("url=https://www.{}/café/1", event.text(&Field::Site).unwrap());
        for condition in ["url^=/café/", "previous_url=/a b", "url!=https://other.example/café/1", &address]
        {
            assert!(filter(&[condition]).unwrap().passes(&event), "{condition}");
        }
    }

    #[test]
    fn an_unknown_field_is_an_error_with_the_valid_ones() {
        assert!(filter(&["devise=mobile"]).unwrap_err().contains("did you mean device"));
        assert!(filter(&["zzz=1"]).unwrap_err().contains("site, url, kind, "));
        assert!(filter(&["mobile"]).unwrap_err().contains("dimension=value"));
    }
}
