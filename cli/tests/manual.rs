//! Tests of the commands that packages rely on: the manual, completions, man pages and secrets.
#![allow(clippy::unwrap_used, reason = "a missing value is a failed test")]

use super::support::{run, stderr, stdout};
use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::process::Command;

/// Returns the commands that the program's help lists.
fn commands() -> Vec<String> {
    let help = stdout(&run(&["--help"]));
    let (list, _) = help.split_once("\nOptions:\n").unwrap();
    list.lines().filter_map(|line| line.strip_prefix("  ")?.split(' ').next()).map(str::to_owned).collect()
}

#[test]
fn an_installed_program_prints_the_manual_beside_it() {
    // A hard link needs the same file system.
    let prefix = tempfile::tempdir_in(Path::new(env!("CARGO_BIN_EXE_tidemark")).parent().unwrap()).unwrap();
    let docs = prefix.path().join("share/tidemark/manual/docs");
    let program = prefix.path().join("bin/tidemark");
    fs::create_dir_all(&docs).unwrap();
    fs::create_dir_all(program.parent().unwrap()).unwrap();
    fs::hard_link(env!("CARGO_BIN_EXE_tidemark"), &program).unwrap();
    let section = "## Mail, `smtp`\n\n```sh\n# a comment\n```\n\n### Ports\n\n";
    let page = format!("# Boards\n\n{section}## Walls\n");
    fs::write(docs.join("boards.md"), &page).unwrap();
    fs::write(prefix.path().join("outside.md"), "# Outside\n").unwrap();
    let print = |page: &[&str]| Command::new(&program).arg("docs").args(page).output().unwrap();

    let list = stdout(&print(&[]));
    assert!(list.contains("Boards"), "{list}");
    for name in ["boards", "boards.md", "docs/boards.md", "../docs/boards.md"] {
        assert_eq!(stdout(&print(&[name])), page, "{name}");
    }
    assert_eq!(stdout(&print(&["boards#mail-smtp"])), section);
    let without_heading = print(&["boards#a-comment"]);
    assert_eq!(stdout(&without_heading), page);
    assert!(stderr(&without_heading).contains("no heading"));
    for name in ["edge", "docs/../../../../outside.md", prefix.path().join("outside.md").to_str().unwrap()] {
        let refusal = print(&[name]);
        assert_eq!(refusal.status.code(), Some(2), "{name}");
        assert!(stderr(&refusal).contains("lists the pages"), "{name}");
    }
}

#[test]
fn the_readme_is_that_of_the_project() {
    assert!(stdout(&run(&["docs", "README"])).starts_with("# Tidemark\n"));
}

#[test]
fn help_leads_to_each_page_that_it_names() {
    let help = stdout(&run(&["node", "--help"]));
    let help = help.split_whitespace().collect::<Vec<_>>().join(" ");
    let hints = help.split("`tidemark docs ").skip(1);
    let pages: Vec<&str> = hints.filter_map(|rest| rest.split('`').next()).collect();
    assert!(!pages.is_empty(), "{help}");
    for page in pages {
        assert!(stdout(&run(&["docs", page])).starts_with('#'), "{page}");
    }
}

#[test]
fn every_command_has_a_man_page_and_completions() {
    let folder = tempfile::tempdir().unwrap();
    stdout(&run(&["man", "--out", folder.path().to_str().unwrap()]));
    let script = stdout(&run(&["completions", "fish"]));
    let commands = commands();
    assert!(commands.len() > 20, "{commands:?}");
    for command in commands {
        assert!(folder.path().join(format!("tidemark-{command}.1")).exists(), "{command}");
        assert!(script.contains(&format!("-a \"{command}\"")), "{command}");
    }
    assert!(folder.path().join("tidemark-token-make.1").exists());
    let node = fs::read_to_string(folder.path().join("tidemark-node.1")).unwrap();
    assert!(node.contains("TIDEMARK_ACCEPT_LATE"));
}

#[test]
fn secrets_are_private_and_a_second_run_makes_only_the_missing_ones() {
    let temporary = tempfile::tempdir().unwrap();
    let folder = temporary.path().join("secrets");
    let make = || stdout(&run(&["make-secrets", folder.to_str().unwrap(), "node1", "127.0.0.1"]));
    let content = |name: &str| fs::read_to_string(folder.join(name)).unwrap();
    let mode = |name: &str| fs::metadata(folder.join(name)).unwrap().permissions().mode() & 0o777;
    let secrets =
        ["ca/ca.key", "tls/tls.key", "clients/admin", "clients/query", "cluster/key", "cluster/key.toml"];
    make();
    assert_eq!(mode(""), 0o700);
    assert_eq!(secrets.map(mode), [0o600; 6]);
    assert_eq!(content("cluster/key").len(), 64);
    assert_eq!(content("cluster/key.toml"), format!("cluster_key = \"{}\"\n", content("cluster/key")));
    assert_eq!(content("clients/ca.crt"), content("ca/ca.crt"));

    let before = secrets.map(content);
    let ingest = content("clients/ingest");
    fs::remove_file(folder.join("clients/ingest")).unwrap();
    fs::remove_file(folder.join("cluster/key.toml")).unwrap();
    make();
    assert_eq!(secrets.map(content), before);
    assert_ne!(content("clients/ingest"), ingest);
    let tokens = stdout(&run(&["token", "list", "--tokens", folder.join("tokens/tokens").to_str().unwrap()]));
    assert_eq!(tokens.matches("made at setup").count(), 4, "{tokens}");
}
