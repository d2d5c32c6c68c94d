//! Schema in the placement, from which edges and clients learn it.

use super::Schema;
use tidemark_proto::v1;

impl Schema {
    /// Returns the placement with this schema.
    pub fn add_to_placement(&self, placement: v1::PlacementReply) -> v1::PlacementReply {
        v1::PlacementReply {
            dimensions: self.dimensions.clone(),
            measures: self.measures.iter().map(ToString::to_string).collect(),
            all_dimensions: self.dimensions.clone(),
            own_defaults: self.own_defaults.clone(),
            latest_defaults: self.latest_defaults(),
            ..placement
        }
    }

    /// Reads the schema of a placement; `None` if it has none, or one that this program cannot read.
    pub fn from_placement(placement: &v1::PlacementReply) -> Option<Self> {
        let measures =
            placement.measures.iter().map(|measure| measure.parse().ok()).collect::<Option<_>>()?;
        let schema = Self::new(placement.all_dimensions.clone(), measures).ok()?;
        Some(
            schema
                .with_own_defaults(&placement.own_defaults)
                .with_latest_defaults(&placement.latest_defaults),
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_placement_has_the_schema_and_the_names_of_the_user() {
        let schema = Schema::default().with_own_defaults(&["tag".to_owned(), "visit_term".to_owned()]);
        let received =
            Schema::from_placement(&schema.add_to_placement(v1::PlacementReply::default())).unwrap();
        assert_eq!(received, schema);
        assert_eq!(received.own_defaults(), ["tag", "visit_term"]);
    }
}
