//! `tidemark completions` and `tidemark man`: help for the shell, from the definition of the command line.

use crate::{command_line, output};
use anyhow::Context as _;
use clap::Args;
use clap_complete::Shell;
use std::path::PathBuf;

/// Options of `tidemark completions`.
#[derive(Clone, Debug, Args)]
#[command(after_help = "\
Examples:
  source <(tidemark completions bash)
  tidemark completions fish > ~/.config/fish/completions/tidemark.fish")]
pub(crate) struct CompletionsOptions {
    /// Name of the shell: bash, zsh, fish, elvish or powershell
    #[arg(value_name = "SHELL", hide_possible_values = true)]
    shell: Shell,
}

/// Options of `tidemark man`.
#[derive(Clone, Debug, Args)]
#[command(after_help = "\
Example:
  tidemark man --out ~/.local/share/man/man1")]
pub(crate) struct ManOptions {
    /// Output folder
    #[arg(long, value_name = "DIR")]
    out: PathBuf,
}

/// Prints the completion script of a shell.
pub(crate) fn completions(options: &CompletionsOptions) -> anyhow::Result<()> {
    // The generator panics if it cannot write, as to a closed pipe.
    let mut script = Vec::new();
    clap_complete::generate(options.shell, &mut command_line::command(), "tidemark", &mut script);
    Ok(output::print(&String::from_utf8_lossy(&script))?)
}

/// Writes a man page for the program, and one for each command.
pub(crate) fn man_pages(options: &ManOptions) -> anyhow::Result<()> {
    let mut command = command_line::command().disable_help_subcommand(true);
    command.build();
    let written = std::fs::create_dir_all(&options.out).and_then(|()| write_pages(&command, options));
    written.with_context(|| format!("cannot write to {}", options.out.display()))
}

fn write_pages(command: &clap::Command, options: &ManOptions) -> std::io::Result<()> {
    let source = concat!("tidemark ", env!("CARGO_PKG_VERSION"));
    // An empty date would move the source to its place in the title line.
    let page = clap_mangen::Man::new(command.clone()).date(" ").source(source).manual("Tidemark manual");
    let mut roff = Vec::new();
    page.render(&mut roff)?;
    std::fs::write(options.out.join(page.get_filename()), unhyphenated(&String::from_utf8_lossy(&roff)))?;
    for subcommand in command.get_subcommands().filter(|subcommand| !subcommand.is_hide_set()) {
        write_pages(subcommand, options)?;
    }
    Ok(())
}

/// Keeps flags and names in one piece, so that readers can search and copy them. Long lists of defaults break after commas instead.
fn unhyphenated(roff: &str) -> String {
    let lines = roff.split_inclusive('\n').map(|line| {
        if line.starts_with(".TH ") {
            // Versions of groff differ in which of these requests last.
            format!(".nr HY 0\n.ds AD l\n{line}.nh\n.ad l\n")
        } else if line.contains("[default: ") {
            line.replace(',', ",\\:")
        } else {
            line.to_owned()
        }
    });
    lines.collect()
}
