//! Runs the commands of a document one after the other, as a reader would.
//!
//! `session.sh` has the environment of the commands.
//!
//! Blocks are changed before they run:
//! * Ports are replaced by free ones.
//! * A command that a reader leaves running is started in the background. The next commands wait until it serves. It ends when a later
//!   block starts another one, unless the document lets them run on.
//! * `watch` gets Ctrl-C after it has printed something.
//! * Loads are smaller ([`SMALLER`]).
//! * `cargo` is a script that provides the built program, and fails for all other calls.

use super::markdown::{Block, Directive};
use std::fs;
use std::os::unix::fs::{PermissionsExt as _, symlink};
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;
use tempfile::TempDir;
use tidemark_tests::clusters::processes::{free_port, program};
use tokio::process::Command;
use tokio::time::Instant;

const PRELUDE: &str = include_str!("session.sh");
const CARGO: &str = "#!/bin/sh
case $* in
  'build --features dev') ;;
  'run --features dev -- '*) shift 4; exec target/debug/tidemark \"$@\" ;;
  *) echo \"this test does not support cargo $*\" >&2; exit 1 ;;
esac
";
/// Ports in documents.
const PORTS: [u16; 7] = [7100, 7101, 7102, 7103, 8100, 8101, 8200];
/// Replacements that reduce the load of a test.
const SMALLER: [(&str, &str); 2] = [
    ("--rate 1000 --for 10s", "--rate 500 --for 3s"),
    ("--features dev -- demo", "--features dev -- demo --days 2 --rate 0.1"),
];
/// Commands that a reader leaves running, and their output when they serve.
const SERVERS: [(&str, &str); 5] = [
    (" demo", "--at http"),
    (" node --single", "coordinator is listening"),
    (" node", "the node serves"),
    (" coordinator", "coordinator is listening"),
    (" edge", "the edge is listening"),
];
const PROGRAM: &str = "target/debug/tidemark";
const RUN: &str = "cargo run --features dev --";

/// Returns the sample log with the dates of yesterday and the day before.
fn log_of_yesterday(repository: &Path) -> String {
    let day = |ago: &str| {
        let output = std::process::Command::new("date")
            .args(["-u", "-d", ago, "+%d/%b/%Y"])
            .env("LC_ALL", "C")
            .output();
        String::from_utf8(output.unwrap().stdout).unwrap().trim().to_owned()
    };
    let log = fs::read_to_string(repository.join("tests/data/sample-combined.log")).unwrap();
    log.replace("12/Mar/2024", &day("2 days ago")).replace("13/Mar/2024", &day("yesterday"))
}

/// Folder in which the blocks of one document run.
#[derive(Debug)]
pub(crate) struct Session {
    folder: TempDir,
    logs: PathBuf,
    ports: Vec<(u16, u16)>,
    /// Servers of earlier blocks keep running when a block starts another one.
    keeps_servers: bool,
}

impl Session {
    pub(crate) fn begin(repository: &Path) -> Self {
        let folder = tempfile::tempdir().unwrap();
        let at = |path: &str| folder.path().join(path);
        for path in ["target/debug", "bin", "logs"] {
            fs::create_dir_all(at(path)).unwrap();
        }
        symlink(program(), at(PROGRAM)).unwrap();
        symlink(program(), at("bin/tidemark")).unwrap();
        fs::write(at("bin/cargo"), CARGO).unwrap();
        fs::set_permissions(at("bin/cargo"), fs::Permissions::from_mode(0o755)).unwrap();
        fs::write(at("access.log"), log_of_yesterday(repository)).unwrap();
        let logs = at("logs");
        let ports = PORTS.map(|port| (port, free_port())).to_vec();
        Self { folder, logs, ports, keeps_servers: false }
    }

    /// Keeps all servers running, for a document that does not ask the reader to stop them.
    pub(crate) fn keep_servers(mut self) -> Self {
        self.keeps_servers = true;
        self
    }

    /// Runs a block to its end, except for commands that keep running.
    ///
    /// # Errors
    /// The failed command, with its output.
    pub(crate) async fn run(&mut self, block: &Block) -> Result<(), String> {
        let before = match &block.directive {
            Some(Directive::Before(commands)) => commands.as_str(),
            Some(Directive::NotRun(_)) | None => "",
        };
        let commands = format!("{before}\n{}", block.commands());
        let lines: Vec<String> = commands.lines().map(|line| self.line(line)).collect();
        let serves = lines.iter().any(|line| line.starts_with("serve "));
        if serves && !self.keeps_servers {
            self.stop().await?;
        }
        let script = format!("{PRELUDE}\n{}\n", lines.join("\n"));
        let child = self.bash(&script).spawn().unwrap();
        let ended = tokio::time::timeout(2 * tidemark_tests::WAIT_TIMEOUT, child.wait_with_output()).await;
        let output = ended.map_err(|_| format!("it does not end:\n{commands}"))?.unwrap();
        if output.status.success() {
            Ok(())
        } else {
            let said = [&output.stdout[..], &output.stderr].map(String::from_utf8_lossy).join("");
            Err(format!("this failed:\n{}\nIt said:\n{said}", lines.join("\n").trim()))
        }
    }

    /// Ends all processes that are still running.
    ///
    /// # Errors
    /// If a process does not end in time, or with an error.
    pub(crate) async fn end(mut self) -> Result<(), String> {
        self.stop().await
    }

    fn bash(&self, script: &str) -> Command {
        let mut command = Command::from(super::bash());
        let path = std::env::var("PATH").unwrap_or_default();
        let at = |documented: u16| format!("127.0.0.1:{}", self.port(documented));
        command
            .args(["-c", script])
            .current_dir(self.folder.path())
            .env("PATH", format!("{}:{path}", self.folder.path().join("bin").display()))
            .env("LOGS", &self.logs)
            .env("PATIENCE", tidemark_tests::WAIT_TIMEOUT.as_secs().to_string())
            // Default addresses, at other ports.
            .env("TIDEMARK_LISTEN", at(7100))
            .env("TIDEMARK_HTTP", at(8100))
            .env("TIDEMARK_TO", format!("http://{}", at(7100)))
            .env("TIDEMARK_AT", format!("http://{}", at(8100)))
            // The test does not need to wait for late events.
            .env("TIDEMARK_SETTLE", "0s")
            .env("TIDEMARK_STATE", self.folder.path().join("state"))
            .env("TIDEMARK_DRAIN_TIMEOUT", "2s")
            .env("TIDEMARK_QUERY_TIMEOUT", super::QUERY_TIMEOUT)
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            // The process group has the id of the shell.
            .process_group(0)
            .kill_on_drop(true);
        for proxy in ["http_proxy", "https_proxy", "HTTP_PROXY", "HTTPS_PROXY", "ALL_PROXY", "TIDEMARK_TOKEN"]
        {
            command.env_remove(proxy);
        }
        command
    }

    fn port(&self, documented: u16) -> u16 {
        let found = self.ports.iter().find(|(port, _)| *port == documented);
        found.expect("it is one of the documents' ports").1
    }

    /// Returns a line of a block in the form in which it runs.
    fn line(&self, line: &str) -> String {
        let (line, _) = line.split_once("  #").unwrap_or((line, ""));
        let mut line = line.trim().to_owned();
        for (documented, ours) in &self.ports {
            line = line.replace(&format!(":{documented}"), &format!(":{ours}"));
        }
        for (large, small) in SMALLER {
            line = line.replace(large, small);
        }
        let calls = [PROGRAM, RUN, "tidemark"];
        let arguments = calls.into_iter().find_map(|call| line.strip_prefix(call)).unwrap_or_default();
        let server = SERVERS.iter().find(|(name, _)| arguments.starts_with(name));
        match server {
            Some((_, words)) => {
                let default_port = self.port(if arguments.starts_with(" edge ") { 8200 } else { 7100 });
                let command = line.trim_end_matches('&').trim_end();
                format!("serve '{words}' env TIDEMARK_LISTEN=127.0.0.1:{default_port} {command}")
            }
            None if arguments.starts_with(" watch ") => format!("look {line}"),
            None => line,
        }
    }

    /// Sends SIGTERM to all background processes, and waits until they have ended.
    async fn stop(&mut self) -> Result<(), String> {
        for group in self.running() {
            signal("TERM", &group);
        }
        let deadline = Instant::now() + tidemark_tests::WAIT_TIMEOUT;
        for log in self.files("log") {
            let code = log.with_extension("log.code");
            while !fs::read_to_string(&code).is_ok_and(|code| code.ends_with('\n')) {
                if Instant::now() > deadline {
                    return Err(format!("it does not end when asked to:\n{}", read(&log)));
                }
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
            let ended = read(&code);
            if ended.trim() != "0" {
                return Err(format!("it ended with code {}:\n{}", ended.trim(), read(&log)));
            }
            fs::remove_file(log).unwrap();
        }
        Ok(())
    }

    /// Returns the process groups that are still running. The name of a command's log begins with the id of its group, and a file with its
    /// exit code appears when it ends. Ids that the system may have reused are therefore not included.
    fn running(&self) -> Vec<String> {
        let running = self.files("log").into_iter().filter(|log| !log.with_extension("log.code").exists());
        running.filter_map(|log| Some(log.file_name()?.to_str()?.split_once('.')?.0.to_owned())).collect()
    }

    fn files(&self, extension: &str) -> Vec<PathBuf> {
        let found = fs::read_dir(&self.logs).unwrap().map(|entry| entry.unwrap().path());
        found.filter(|path| path.extension().is_some_and(|of| of == extension)).collect()
    }
}

impl Drop for Session {
    fn drop(&mut self) {
        for group in self.running() {
            signal("KILL", &group);
        }
    }
}

fn signal(name: &str, group: &str) {
    let arguments = [format!("-{name}"), "--".to_owned(), format!("-{group}")];
    _ = std::process::Command::new("kill").args(arguments).stderr(Stdio::null()).status();
}

fn read(path: &Path) -> String {
    fs::read_to_string(path).unwrap_or_default()
}
