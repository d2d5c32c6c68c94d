//! Checks the documentation: links, commands, flags, language, and the blocks of commands in the README and two first pages, which are run.
//!
//! The report lists each skipped block with its reason.
//!
//! A block of commands (`sh` or `console`) is run unchanged, unless a comment before it gives a reason not to: `<!-- not run: a reason
//! -->`. The commands of `<!-- before: commands -->` are run before the block, if it depends on something that the text does not contain.
#![allow(clippy::unwrap_used, clippy::expect_used, reason = "what cannot be here is a failed test")]

mod flags;
mod grow;
mod links;
mod markdown;
mod procedure;
mod regions;
mod session;
mod words;

use markdown::{Directive, Page};
use session::Session;
use std::fs;
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

/// Attempts of a session. A new one is needed if another program has taken one of its ports.
const ATTEMPTS: usize = 5;
/// Time limit of queries in the commands of a page. The default suits a release build that has the machine for itself.
const QUERY_TIMEOUT: &str = "15s";

/// Returns the command for a shell that may get another `PATH`. For a program without a path, Rust would then fork the tests' process, and the
/// slow copy would keep the ports and locks of all running tests open.
fn bash() -> std::process::Command {
    let mut command = std::process::Command::new("/usr/bin/env");
    command.arg("bash");
    command
}
/// Folders with generated files, and with Markdown of other projects.
const NOT_OURS: [&str; 5] = ["target", "node_modules", "venv", "generated", "dist"];

fn repository() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap().to_owned()
}

/// Collects all files with this extension.
fn collect(folder: &Path, extension: &str, found: &mut Vec<PathBuf>) {
    for entry in fs::read_dir(folder).unwrap() {
        let path = entry.unwrap().path();
        let name = path.file_name().unwrap().to_string_lossy().into_owned();
        if path.is_dir() && !name.starts_with('.') && !NOT_OURS.contains(&&*name) {
            collect(&path, extension, found);
        } else if path.extension().is_some_and(|of| of == extension) {
            found.push(path);
        }
    }
}

fn documents() -> Vec<PathBuf> {
    let mut found = Vec::new();
    collect(&repository(), "md", &mut found);
    found
}

/// Returns a path relative to the repository, as findings show it.
fn shown(file: &Path) -> String {
    file.strip_prefix(repository()).unwrap_or(file).display().to_string()
}

/// Returns a finding with its position.
fn at(file: &Path, (line, what): &(usize, String)) -> String {
    format!("{}:{line}: {what}", shown(file))
}

#[test]
fn every_link_has_an_existing_target() {
    let files = documents();
    assert!(files.len() > 30, "{} documents", files.len());
    let broken: Vec<String> = files.iter().flat_map(|file| links::broken(&repository(), file)).collect();
    assert!(broken.is_empty(), "broken links:\n{}", broken.join("\n"));
}

#[test]
fn a_broken_link_is_found() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("page.md");
    fs::write(
        folder.path().join("other.md"),
        "# One: *two*, `three`\n\n## One: two, three\n\n<a id=\"four\"></a>\n",
    )
    .unwrap();
    let text = "[a](other.md) [b](other.md#one-two-three) [c](other.md#one-two-three-1) [d](other.md#four) [e](#here)\n\n\
                # Here\n\n`[no](link.md)` <https://example.com/> [mail](mailto:a@example.com)\n\n\
                [f](other.md#five) [g](gone.md) <img src=\"gone.png\"> [h][h] [i](../../outside.md) [j](#there)\n\n[h]: gone-too.md\n";
    fs::write(&file, text).unwrap();
    let broken = links::broken(folder.path(), &file);
    let found: Vec<&str> = broken.iter().map(|line| line.split(": ").nth(1).unwrap()).collect();
    assert_eq!(found, ["other.md#five", "gone.md", "gone.png", "gone-too.md", "../../outside.md", "#there"]);
    assert!(broken[0].starts_with("page.md:7"), "{}", broken[0]);
}

#[test]
fn messages_comments_and_rules_name_only_existing_pages() {
    let mut files = Vec::new();
    for extension in ["rs", "proto", "toml", "yml", "yaml", "json", "py", "js", "mjs", "ts", "tsx"] {
        collect(&repository(), extension, &mut files);
    }
    // These tests make up pages.
    files.retain(|file| !file.ends_with(file!()) && !file.ends_with("cli/tests/manual.rs"));
    let mut missing = Vec::new();
    for file in files {
        let pages = links::missing_pages(&repository(), &fs::read_to_string(&file).unwrap());
        missing.extend(pages.iter().map(|page| format!("{}: {page}", shown(&file))));
    }
    assert!(missing.is_empty(), "pages that do not exist:\n{}", missing.join("\n"));
}

#[test]
fn a_missing_page_in_code_is_found() {
    let code = "See docs/edge.md. `docs/gone.md`, docs/edge.md#guarantees and (../docs/edge.md#gone)";
    assert_eq!(links::missing_pages(&repository(), code), ["docs/gone.md", "docs/edge.md#gone"]);
}

#[test]
fn documents_mention_only_existing_commands_and_flags() {
    let mut wrong = Vec::new();
    for file in documents() {
        let page = Page::of(&fs::read_to_string(&file).unwrap());
        wrong.extend(flags::PROGRAM.wrong(&page).iter().map(|finding| at(&file, finding)));
    }
    assert!(wrong.is_empty(), "unknown commands or flags:\n{}", wrong.join("\n"));
}

#[test]
fn an_unknown_command_or_flag_is_found() {
    let text = "`tidemark query --since 1h` `--replication` `tidemark quarry` `--replicas 2`\n\n\
                ```sh\ntarget/debug/tidemark verify --from -2d \\\n    --untill now  # --yes\n```\n";
    let wrong = flags::PROGRAM.wrong(&Page::of(text));
    let found: Vec<&str> = wrong.iter().map(|(_, what)| what.as_str()).collect();
    assert_eq!(
        found,
        ["tidemark verify has no --untill", "there is no command quarry", "no command has --replicas"]
    );
}

#[test]
fn every_alert_has_a_chapter_in_the_runbook() {
    let read = |path: &str| fs::read_to_string(repository().join(path)).unwrap();
    let alerts: serde_yaml_ng::Value = serde_yaml_ng::from_str(&read("deploy/grafana/alerts.yml")).unwrap();
    let groups = alerts["groups"].as_sequence().unwrap().iter();
    let rules = groups.flat_map(|group| group["rules"].as_sequence().unwrap());
    let names: Vec<&str> = rules.filter_map(|rule| rule["alert"].as_str()).collect();
    assert!(names.len() > 5, "{names:?}");
    let chapters = Page::of(&read("docs/runbook.md")).anchors;
    let without: Vec<&str> =
        names.into_iter().filter(|name| !chapters.contains(&name.to_lowercase())).collect();
    assert!(without.is_empty(), "alerts without a chapter in docs/runbook.md: {}", without.join(", "));
}

#[test]
fn packages_and_images_have_the_version_of_the_program() {
    let names = ["tidemark-", "tidemark_", "tidemark:", "tidemark-secrets:", "newTag: "];
    let files = [
        "README.md",
        "deploy/README.md",
        "deploy/Dockerfile",
        "deploy/compose/compose.yaml",
        "deploy/kubernetes/base/kustomization.yaml",
    ];
    for file in files {
        let text = fs::read_to_string(repository().join(file)).unwrap();
        let after_names = names.iter().flat_map(|name| text.split(name).skip(1));
        let after_names = after_names.filter(|rest| rest.starts_with(|first: char| first.is_ascii_digit()));
        let is_other = |of: char| !of.is_ascii_digit() && of != '.';
        let versions: Vec<&str> = after_names.map(|rest| rest.split(is_other).next().unwrap()).collect();
        assert!(!versions.is_empty(), "{file} names no version");
        assert!(versions.iter().all(|&version| version == env!("CARGO_PKG_VERSION")), "{file}: {versions:?}");
    }
}

#[test]
fn comments_open_with_their_subject() {
    let mut files = Vec::new();
    let mut comments = 0;
    let mut wrong = Vec::new();
    collect(&repository(), "rs", &mut files);
    for file in files {
        let (count, found) = words::question_openings(&fs::read_to_string(&file).unwrap());
        comments += count;
        wrong.extend(found.iter().map(|finding| at(&file, finding)));
    }
    assert!(comments > 5_000, "{comments} comments");
    assert!(wrong.is_empty(), "comments that open with a question word:\n{}", wrong.join("\n"));
}

#[test]
fn a_comment_that_opens_with_a_question_word_is_found() {
    let code = "//! How it works.\n//! What else.\n\n/// Whoever calls.\nfn a() {}\n    /// Whether it is.\n    // Why not.\n";
    let (comments, found) = words::question_openings(code);
    assert_eq!(
        (comments, found),
        (3, vec![(1, "How it works.".to_owned()), (6, "Whether it is.".to_owned())])
    );
}

#[test]
fn documents_describe_the_present() {
    let mut wrong = Vec::new();
    for file in documents() {
        let name = shown(&file);
        let is_page = ["README.md", "ARCHITECTURE.md", "CONTRIBUTING.md"].contains(&name.as_str());
        if is_page || name.starts_with("docs/") {
            let found = words::diary_entries(&fs::read_to_string(&file).unwrap());
            wrong.extend(found.iter().map(|finding| at(&file, finding)));
        }
    }
    assert!(wrong.is_empty(), "documents compare the present with the past:\n{}", wrong.join("\n"));
}

#[test]
fn only_the_changelog_names_old_releases() {
    const LAST_OLD_MINOR: u32 = 6;
    let mut pages = Vec::new();
    collect(&repository().join("docs"), "md", &mut pages);
    pages.retain(|page| {
        let text = fs::read_to_string(page).unwrap();
        !page.ends_with("changelog.md")
            && (1..=LAST_OLD_MINOR).any(|minor| text.contains(&format!(" 0.{minor}.0")))
    });
    assert!(pages.is_empty(), "move what concerns old releases to docs/changelog.md: {pages:?}");
}

#[test]
fn a_diary_entry_is_found() {
    let text = "It used to be slow. `used to be`\nMeasured on 2026-03-10, and at\nfirst, in May 2026.\n```\n2026-03-10\n```\n\
                A key that is used to begin 2 of 2026-1-1 may 20266.\n";
    let found = words::diary_entries(text);
    let found: Vec<(usize, &str)> = found.iter().map(|(line, what)| (*line, what.as_str())).collect();
    assert_eq!(found, [(1, "used to be"), (2, "at first,"), (2, "2026-03-10"), (3, "may 2026")]);
}

#[test]
fn every_page_is_linked_from_the_index() {
    let docs = repository().join("docs");
    let index = docs.join("README.md");
    let links = Page::of(&fs::read_to_string(&index).unwrap()).links;
    let mut pages = Vec::new();
    collect(&docs, "md", &mut pages);
    pages.retain(|page| *page != index && !links.iter().any(|link| docs.join(&link.to) == *page));
    assert!(pages.is_empty(), "pages without a link in docs/README.md: {pages:?}");
}

#[test]
fn paths_in_documents_exist() {
    let mut files = Vec::new();
    let mut missing = Vec::new();
    collect(&repository(), "rs", &mut files);
    let names: Vec<String> =
        files.iter().map(|file| file.file_name().unwrap().to_string_lossy().into_owned()).collect();
    for document in ["ARCHITECTURE.md", "CONTRIBUTING.md", "tests/README.md"] {
        let file = repository().join(document);
        let page = Page::of(&fs::read_to_string(&file).unwrap());
        let found = words::missing_paths(&repository(), &names, &page);
        missing.extend(found.iter().map(|finding| at(&file, finding)));
    }
    assert!(missing.is_empty(), "paths that do not exist:\n{}", missing.join("\n"));
}

#[test]
fn a_missing_path_is_found() {
    let text = "`docs/{live,gone}.md` `tests/tests/do*.rs` `tests/tests/zz*.rs` `gone/` `docs/` `lib.rs` `gone.rs` \
                `/v1/query` `a/b` `tests/gone` `node.id` `tidemark query`\n";
    let found = words::missing_paths(&repository(), &["lib.rs".to_owned()], &Page::of(text));
    let found: Vec<&str> = found.iter().map(|(_, path)| path.as_str()).collect();
    assert_eq!(found, ["docs/{live,gone}.md", "tests/tests/zz*.rs", "gone/", "gone.rs", "tests/gone"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_command_of_the_readme_runs() {
    run("README.md").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_command_of_the_quick_start_runs() {
    run("docs/quick-start.md").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_command_of_the_first_page_for_operators_runs() {
    run("docs/operator.md").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_command_that_fails_is_found() {
    if let Some(why) = missing_tools() {
        return print_notice(&format!("SKIPPED: commands that fail: {why}"));
    }
    let failing = [
        ("target/debug/tidemark query --nonsense", "--nonsense"),
        ("target/debug/tidemark node --single --shards 3", "ended by itself"),
        (
            "target/debug/tidemark node --single\ncurl -s 127.0.0.1:8100/v1/query -d '{\"site\":1}'",
            "invalid_argument",
        ),
        ("cargo run --features dev -- dema", "dema"),
        ("cargo install tidemark", "cargo install"),
    ];
    for (commands, said) in failing {
        let page = Page::of(&format!("```sh\n{commands}\n```\n"));
        let failure = Session::begin(&repository()).run(&page.blocks[0]).await.expect_err(commands);
        assert!(failure.contains(said), "{commands}: {failure}");
    }
}

/// Runs the blocks of a document in order, and prints those that it skips.
async fn run(document: &str) {
    if let Some(why) = missing_tools() {
        return print_notice(&format!("SKIPPED: the commands of {document}: {why}"));
    }
    let page = Page::of(&fs::read_to_string(repository().join(document)).unwrap());
    for attempt in 1..=ATTEMPTS {
        match in_order(document, &page).await {
            Ok(ran) => {
                assert!(ran > 2, "{document} has {ran} blocks that can be run");
                return;
            }
            Err(taken) if taken.contains("another program has it") && attempt < ATTEMPTS => {}
            Err(failure) => panic!("{failure}"),
        }
    }
}

async fn in_order(document: &str, page: &Page) -> Result<usize, String> {
    let session = Session::begin(&repository());
    // The README asks its reader to stop the demo. The other pages stop nothing.
    let mut session = if document == "README.md" { session } else { session.keep_servers() };
    let mut ran = 0;
    for block in page.blocks.iter().filter(|block| block.is_commands()) {
        match &block.directive {
            Some(Directive::NotRun(reason)) => {
                print_notice(&format!("NOT RUN: {document}:{}: {reason}", block.line));
            }
            Some(Directive::Before(_)) | None => {
                let ended = session.run(block).await;
                ended.map_err(|failure| format!("{document}:{}: {failure}", block.line))?;
                ran += 1;
            }
        }
    }
    session.end().await.map_err(|failure| format!("{document}: {failure}"))?;
    Ok(ran)
}

/// Returns the missing tools that the commands need.
fn missing_tools() -> Option<String> {
    let answers = |tool: &&str| {
        let mut command = Command::new(tool);
        command.arg("--version").stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
        command.status().is_ok_and(|status| status.success())
    };
    let missing: Vec<&str> = ["bash", "curl"].into_iter().filter(|tool| !answers(tool)).collect();
    (!missing.is_empty()).then(|| format!("there is no {}", missing.join(" and no ")))
}

/// Writes to the terminal directly, because the test runner hides the output of passing tests.
fn print_notice(line: &str) {
    let _ = writeln!(std::io::stderr().lock(), "{line}");
}
