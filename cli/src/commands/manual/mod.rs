//! `tidemark docs`: prints pages of the manual.
//!
//! The manual is a folder with the layout of the repository. It is not embedded, so that editing a page compiles nothing.

mod page;
pub(crate) mod shell;

use crate::failure::UsageError;
use crate::output;
use anyhow::Context as _;
use clap::Args;
use std::fmt::Write as _;
use std::path::{Component, Path, PathBuf};
use std::{env, fs};

/// Folder of the manual: beside the program, or beside the program's folder `bin`.
const INSTALLED: &str = "share/tidemark/manual";

/// Sources of a program that is not packaged. Packaged ones contain no path, so that they are reproducible.
const SOURCES: Option<&str> = match option_env!("TIDEMARK_PACKAGED") {
    Some(_) => None,
    None => Some(env!("CARGO_MANIFEST_DIR")),
};

/// Options of `tidemark docs`.
#[derive(Clone, Debug, Args)]
#[command(after_help = "\
Examples:
  tidemark docs
  tidemark docs quick-start | less
  tidemark docs docs/edge.md#guarantees")]
pub(crate) struct DocsOptions {
    /// Name or path of a page, with #HEADING for one section [default: list the pages]
    #[arg(value_name = "PAGE")]
    page: Option<String>,
}

/// Prints a page, or the list of pages.
pub(crate) fn run(options: &DocsOptions) -> anyhow::Result<()> {
    let manual = Manual::of_this_program()?;
    let text = match &options.page {
        Some(name) => manual.text(name)?,
        None => manual.contents()?,
    };
    Ok(output::print(&text)?)
}

/// Returns the command that prints the first page that a message names; `None` if it names no page.
pub(crate) fn hint(message: &str) -> Option<String> {
    let is_in_path = |letter: char| letter.is_ascii_alphanumeric() || "/.#_-".contains(letter);
    let mut words = message.split(|letter| !is_in_path(letter)).map(|word| word.trim_end_matches('.'));
    let is_page = |word: &&str| {
        let (path, _) = split_anchor(word);
        (path.starts_with("docs/") || path.starts_with("deploy/")) && path.ends_with(".md")
    };
    let page = words.find(is_page)?;
    Some(format!("`tidemark docs {page}` prints that page of the manual."))
}

/// Adds the hint to each long help of a command's options that names a page.
pub(crate) fn with_hints(command: clap::Command) -> clap::Command {
    command.mut_args(|arg| {
        let help = arg.get_long_help().map(ToString::to_string).unwrap_or_default();
        match hint(&help) {
            Some(hint) => arg.long_help(format!("{help}\n\n{hint}")),
            None => arg,
        }
    })
}

fn split_anchor(name: &str) -> (&str, Option<&str>) {
    name.split_once('#').map_or((name, None), |(path, anchor)| (path, Some(anchor)))
}

/// Returns the name of a page without the parts that paths and links add: `edge` for `../docs/edge.md`.
fn short_name(path: &str) -> &str {
    let name = path.trim_start_matches("../").trim_end_matches('/');
    let name = name.strip_suffix(".md").unwrap_or(name);
    let name = name.strip_suffix("/README").unwrap_or(name);
    name.strip_prefix("docs/").unwrap_or(name)
}

struct Manual {
    folder: PathBuf,
}

impl Manual {
    fn of_this_program() -> anyhow::Result<Self> {
        // Without /proc the program has only the name by which it was called.
        let called = || PathBuf::from(env::args_os().next().unwrap_or_default());
        let program = env::current_exe().unwrap_or_else(|_| called());
        let installed = program.ancestors().skip(1).take(2).map(|folder| folder.join(INSTALLED));
        let mut folders = installed.chain(SOURCES.map(PathBuf::from));
        let folder = folders.find(|folder| folder.join("docs").is_dir()).with_context(|| {
            format!(
                "the manual is not installed: copy the package's folder share beside {}",
                program.display()
            )
        })?;
        Ok(Self { folder })
    }

    /// Returns a page or section.
    fn text(&self, name: &str) -> anyhow::Result<String> {
        let (path, anchor) = split_anchor(name);
        let file = self
            .find(short_name(path))
            .ok_or_else(|| UsageError::new("the manual has no such page: `tidemark docs` lists the pages"))?;
        Ok(section_or_all(&read(&file)?, anchor))
    }

    /// Returns the file of a page, by its short name.
    fn find(&self, name: &str) -> Option<PathBuf> {
        if !Path::new(name).components().all(|part| matches!(part, Component::Normal(_))) {
            return None;
        }
        // `README` is that of the project, and `edge` is the page, not the crate.
        let files = [format!("{name}.md"), format!("docs/{name}.md"), format!("{name}/README.md")];
        let mut files = files.iter().filter(|file| !file.starts_with('/')).map(|file| self.folder.join(file));
        files.find(|file| file.is_file())
    }

    fn contents(&self) -> anyhow::Result<String> {
        let docs = self.folder.join("docs");
        let entries = fs::read_dir(&docs).with_context(|| format!("cannot read {}", docs.display()))?;
        let mut names: Vec<String> = entries
            .flatten()
            .filter_map(|entry| Some(entry.path().file_stem()?.to_str()?.to_owned()))
            .filter(|name| name != "README")
            .collect();
        names.sort();
        names
            .extend(["docs", "deploy", "tests", "README", "ARCHITECTURE", "CONTRIBUTING"].map(str::to_owned));
        let mut contents = "`tidemark docs PAGE` prints one of these pages:\n\n".to_owned();
        for name in names {
            let Some(file) = self.find(&name) else { continue };
            if let Some(title) = page::title(&read(&file)?) {
                _ = writeln!(contents, "  {name:<16}  {title}");
            }
        }
        let start = self.folder.join("index.html");
        if start.is_file() {
            _ = writeln!(contents, "\nFor a browser, with pictures: {}", start.display());
        } else {
            _ = writeln!(contents, "\nThe files are in {}", docs.display());
        }
        Ok(contents)
    }
}

fn section_or_all(text: &str, anchor: Option<&str>) -> String {
    let Some(anchor) = anchor else { return text.to_owned() };
    let section = page::section(text, anchor);
    if section.is_none() {
        output::note(&format!("the page has no heading {anchor:?}: this is all of it"));
    }
    section.unwrap_or(text).to_owned()
}

fn read(file: &Path) -> anyhow::Result<String> {
    fs::read_to_string(file).with_context(|| format!("cannot read {}", file.display()))
}
