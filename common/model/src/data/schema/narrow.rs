//! Schemas for releases up to 0.4.0, which refuse more than 32 dimensions.
//!
//! Their edges and clients get such a schema in the placement. Stores can have files with one, until their days are widened.
//!
//! A narrow schema loses no values: blocks have all names of their events, and tables keep those without a column in `more`.

use super::own::{EARLY_DEFAULTS, knows_later_defaults};
use super::{DEFAULT_DIMENSIONS, GIVEN_DIMENSIONS, Schema};
use tidemark_proto::v1;

/// Largest number of dimensions that releases up to 0.4.0 read.
pub const NARROW_DIMENSIONS: usize = 32;

impl Schema {
    /// Returns true if releases up to 0.4.0 refuse this schema.
    pub fn is_wide(&self) -> bool {
        self.dimensions.len() > NARROW_DIMENSIONS
    }

    /// Returns the schema that 0.4.0 gave its files, and 0.5.0 while one could go back. The last defaults are left out first.
    #[must_use]
    pub fn narrow(&self) -> Self {
        Self::unchecked(self.dimensions_within(NARROW_DIMENSIONS, &[]), self.measures.clone())
    }

    /// Returns true if narrow files lack more than defaults that no edge of their time has filled.
    pub fn needs_widening(&self) -> bool {
        self.dimensions.iter().filter(|name| !self.is_latest_default(name)).count() > NARROW_DIMENSIONS
    }

    /// Returns the dimensions that another schema lacks.
    pub fn dimensions_beyond(&self, other: &Self) -> Vec<&str> {
        self.dimensions
            .iter()
            .map(String::as_str)
            .filter(|name| other.dimension_index(name).is_none())
            .collect()
    }

    /// Returns at most `limit` dimensions. Leaves out the last defaults that are not `preferred`, and then the last of the others.
    pub(crate) fn dimensions_within(&self, limit: usize, preferred: &[&str]) -> Vec<String> {
        let mut dimensions = self.dimensions.clone();
        while dimensions.len() > limit {
            let last_default = dimensions.iter().map(String::as_str).rposition(|name| {
                DEFAULT_DIMENSIONS.contains(&name) && !preferred.contains(&name) && !self.is_own_default(name)
            });
            dimensions.remove(last_default.unwrap_or(dimensions.len() - 1));
        }
        dimensions
    }

    /// Returns the placement with this schema.
    pub fn add_to_placement(&self, placement: v1::PlacementReply) -> v1::PlacementReply {
        v1::PlacementReply {
            // An edge of 0.4.0 would tell senders that these are ignored.
            dimensions: self.dimensions_within(NARROW_DIMENSIONS, &GIVEN_DIMENSIONS),
            measures: self.measures.iter().map(ToString::to_string).collect(),
            all_dimensions: self.dimensions.clone(),
            own_defaults: self.own_defaults.clone(),
            latest_defaults: self.latest_defaults(),
            ..placement
        }
    }

    /// Reads the schema of a placement; `None` if it has none, like that of 0.1.0, or one that only a later version knows.
    pub fn from_placement(placement: &v1::PlacementReply) -> Option<Self> {
        let measures =
            placement.measures.iter().map(|measure| measure.parse().ok()).collect::<Option<_>>()?;
        if !placement.all_dimensions.is_empty() {
            let schema = Self::new(placement.all_dimensions.clone(), measures).ok()?;
            return Some(
                schema
                    .with_own_defaults(&placement.own_defaults)
                    .with_latest_defaults(&placement.latest_defaults),
            );
        }
        let listed = &placement.dimensions;
        let schema = Self::new(listed.clone(), measures).ok()?;
        // In a full schema of 0.4.0, only the first of the later defaults may be left.
        let is_cut = listed.len() == NARROW_DIMENSIONS
            && listed[..=EARLY_DEFAULTS] == DEFAULT_DIMENSIONS[..=EARLY_DEFAULTS];
        let schema =
            if is_cut || knows_later_defaults(listed) { schema } else { schema.with_own_defaults(listed) };
        Some(schema.with_latest_defaults(&[]))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::data::schema::{LATEST_DIMENSIONS, MAX_DIMENSIONS};

    fn with_own(count: usize) -> Schema {
        let Schema { mut dimensions, measures, .. } = Schema::default();
        dimensions.extend((0..count).map(|at| format!("d{at}")));
        Schema::new(dimensions, measures).unwrap()
    }

    #[test]
    fn a_narrow_schema_lacks_the_last_defaults_and_then_the_last_names_of_the_user() {
        let full = with_own(2);
        assert!(full.is_wide() && !full.narrow().is_wide() && !full.needs_widening());
        assert_eq!(full.dimensions_beyond(&full.narrow()), LATEST_DIMENSIONS);
        let wide = with_own(3);
        assert!(wide.needs_widening());
        assert_eq!(wide.dimensions_beyond(&wide.narrow())[..2], ["recent_story", "visit_channel"]);
        let wide = wide.with_own_defaults(&["recent_story".to_owned()]);
        assert_eq!(wide.dimensions_beyond(&wide.narrow())[..2], ["link_url", "visit_channel"]);
        let own = Vec::from_iter((0..=NARROW_DIMENSIONS).map(|at| format!("d{at}")));
        let names = DEFAULT_DIMENSIONS[..30].iter().map(|&name| name.to_owned()).chain(own.clone()).collect();
        let wide = Schema::new(names, full.measures().to_vec()).unwrap();
        assert_eq!(wide.narrow().dimensions(), &own[..NARROW_DIMENSIONS]);
    }

    #[test]
    fn a_placement_has_a_schema_for_released_clients_beside_the_whole_one() {
        let schema =
            with_own(MAX_DIMENSIONS - DEFAULT_DIMENSIONS.len()).with_own_defaults(&["tag".to_owned()]);
        let placement = schema.add_to_placement(v1::PlacementReply::default());
        assert_eq!(placement.dimensions.len(), NARROW_DIMENSIONS);
        assert_eq!(placement.dimensions[..6], ["tag", "reader", "currency", "loyalty", "link_url", "d0"]);
        let received = Schema::from_placement(&placement).unwrap();
        assert_eq!(received, schema);
        assert_eq!(received.own_defaults(), ["tag"]);
        let of_0_5_0 = v1::PlacementReply { latest_defaults: Vec::new(), ..placement };
        assert!(Schema::from_placement(&of_0_5_0).unwrap().is_own_default("visit_channel"));
    }

    #[test]
    fn own_names_follow_from_the_list_of_a_released_node() {
        let own =
            Schema::new(vec!["device".to_owned(), "tag".to_owned()], Schema::default().measures).unwrap();
        for (schema, is_own) in [(own, true), (Schema::default(), false), (with_own(9).narrow(), false)] {
            let mut placement = schema.add_to_placement(v1::PlacementReply::default());
            placement.all_dimensions.clear();
            assert_eq!(Schema::from_placement(&placement).unwrap().is_own_default("tag"), is_own);
        }
    }
}
