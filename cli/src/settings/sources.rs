//! Setting for further sources of visits, the same for all commands that recognise sources.

use crate::failure::UsageError;
use std::path::PathBuf;
use tidemark_model::data::web::enrich::Sources;
use tidemark_server::settings::Flag;

tidemark_server::settings! {
    /// Table that extends the built-in one.
    #[derive(Clone, Debug)]
    pub(crate) struct SourceSettings {
        /// File with further sources of visits [default: only the built-in ones]
        ///
        /// Each line has a category, a name and hosts, separated by tabs, and the hosts by spaces. A source replaces a built-in one for its
        /// hosts. Categories are ai, email, internal, link, search, shopping, social, spam and video. Read at the start.
        pub(crate) sources: Option<PathBuf> => Flag::path("FILE").optional().example("/etc/tidemark/sources.tsv").under("Events"),
    }
}

impl SourceSettings {
    /// Reads the file.
    ///
    /// # Errors
    /// If it cannot be read, or a line has another form.
    pub(crate) fn load(&self) -> Result<Sources, UsageError> {
        let Some(file) = &self.sources else { return Ok(Sources::default()) };
        let wrong = |problem: String| UsageError::new(format!("--sources {}: {problem}", file.display()));
        let table =
            std::fs::read_to_string(file).map_err(|error| wrong(format!("cannot be read: {error}")))?;
        Sources::parse(&table).map_err(|error| wrong(error.to_string()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_error_names_the_file_and_the_line() {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("sources.tsv");
        let load = || SourceSettings { sources: Some(file.clone()) }.load();
        assert!(load().unwrap_err().to_string().contains("sources.tsv: cannot be read"));
        std::fs::write(&file, "link\tHarbour Town\tharbour.example\nnews\tx\ty\n").unwrap();
        assert!(load().unwrap_err().to_string().contains("sources.tsv: line 2: \"news\" is not a category"));
        std::fs::write(&file, "link\tHarbour Town\tharbour.example\n").unwrap();
        assert_eq!(
            load().unwrap().of_host("harbour.example").map(|source| source.name),
            Some("Harbour Town")
        );
    }
}
