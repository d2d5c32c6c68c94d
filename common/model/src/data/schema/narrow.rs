//! Schemas of stored files that have room for only 32 dimensions, until their days are widened.
//!
//! A narrow schema loses no values: blocks have all names of their events, and tables keep those without a column in `more`.

use super::{DEFAULT_DIMENSIONS, Schema};

/// Largest number of dimensions of a narrow file.
pub const NARROW_DIMENSIONS: usize = 32;

impl Schema {
    /// Returns the schema of narrow files. They lack the last defaults, and then the last of the other dimensions.
    #[must_use]
    pub fn narrow(&self) -> Self {
        let mut dimensions = self.dimensions.clone();
        while dimensions.len() > NARROW_DIMENSIONS {
            let last_default = dimensions
                .iter()
                .rposition(|name| DEFAULT_DIMENSIONS.contains(&name.as_str()) && !self.is_own_default(name));
            dimensions.remove(last_default.unwrap_or(dimensions.len() - 1));
        }
        Self::unchecked(dimensions, self.measures.clone())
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
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::data::schema::LATEST_DIMENSIONS;

    fn with_own(count: usize) -> Schema {
        let Schema { mut dimensions, measures, .. } = Schema::default();
        dimensions.extend((0..count).map(|at| format!("d{at}")));
        Schema::new(dimensions, measures).unwrap()
    }

    #[test]
    fn a_narrow_schema_lacks_the_last_defaults_and_then_the_last_names_of_the_user() {
        let full = with_own(2);
        assert!(!full.needs_widening());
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
}
