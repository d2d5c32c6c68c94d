//! Runs the program as real processes.

use super::outdated::changed_source;
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::{Output, Stdio};
use std::sync::OnceLock;
use std::time::Duration;
use tokio::io::{AsyncBufReadExt as _, BufReader};
use tokio::net::TcpSocket;
use tokio::process::{Child, Command};

/// Returns the path of the program: `TIDEMARK_PROGRAM`, or the one that cargo has built in a folder next to the tests.
///
/// # Panics
/// If cargo's program is missing, or older than its sources.
pub fn program() -> PathBuf {
    static BUILT: OnceLock<PathBuf> = OnceLock::new();
    match std::env::var_os("TIDEMARK_PROGRAM") {
        Some(path) => path.into(),
        None => BUILT.get_or_init(built_program).clone(),
    }
}

/// Returns the folder in which cargo puts the programs of this build, such as `target/debug`.
///
/// # Panics
/// If cargo has not built the running program.
pub fn profile_folder() -> PathBuf {
    // Tests and benchmarks are in `build/PACKAGE/HASH/out`.
    std::env::current_exe().unwrap().ancestors().nth(5).unwrap().to_owned()
}

fn built_program() -> PathBuf {
    const REMEDY: &str =
        "use `cargo test --workspace NAME`, `cargo build --release` before a benchmark, or TIDEMARK_PROGRAM";
    let path = profile_folder().join("tidemark");
    assert!(path.exists(), "{} is not built: {REMEDY}", path.display());
    // Tests that run without cargo may be as old as the program.
    if std::env::var_os("CARGO").is_some()
        && let Some(source) = changed_source(&Path::new(env!("CARGO_MANIFEST_DIR")).join(".."), &path)
    {
        panic!("{} is older than {}: {REMEDY}", path.display(), source.display());
    }
    path
}

/// Returns a port that the system does not assign to others while this test process runs. Members must know their addresses before they
/// start, and need the same address after a restart.
///
/// The port is reserved by a bound socket that never listens. A program that listens with `SO_REUSEADDR`, as Tidemark does, can still use
/// it by number. UDP ports are not reserved; conflicts are unlikely, because few programs ask for arbitrary UDP ports.
pub fn free_port() -> u16 {
    loop {
        let socket = TcpSocket::new_v4().unwrap();
        socket.set_reuseaddr(true).unwrap();
        socket.bind(([127, 0, 0, 1], 0).into()).unwrap();
        let address = socket.local_addr().unwrap();
        if std::net::UdpSocket::bind(address).is_ok() {
            // Never closed, so the port stays reserved until the process ends.
            std::mem::forget(socket);
            return address.port();
        }
    }
}

/// Starts programs that need each other's addresses. `arguments` builds their command lines from `addresses` reserved addresses.
pub async fn start_all<F>(addresses: usize, ready: &[&str], arguments: F) -> (Vec<String>, Vec<Process>)
where
    F: Fn(&[String]) -> Vec<Vec<String>>,
{
    'attempt: for _ in 0..10 {
        let addresses: Vec<String> = (0..addresses).map(|_| format!("127.0.0.1:{}", free_port())).collect();
        let mut processes = Vec::new();
        for (arguments, ready) in arguments(&addresses).iter().zip(ready) {
            let arguments: Vec<&str> = arguments.iter().map(String::as_str).collect();
            match Process::start(&arguments, ready).await {
                Ok(process) => processes.push(process),
                Err(seen) if seen.contains("another program has it") => continue 'attempt,
                Err(seen) => panic!("{arguments:?} did not say {ready:?}:\n{seen}"),
            }
        }
        return (addresses, processes);
    }
    panic!("other programs take every port");
}

/// Running process of the program. It is killed when dropped.
#[derive(Debug)]
pub struct Process {
    child: Child,
    /// Log until the process was ready.
    logged: String,
}

impl Process {
    /// Starts the program, and waits until a log line contains `ready`.
    ///
    /// # Errors
    /// The log, if there was no such line.
    pub async fn start(arguments: &[&str], ready: &str) -> Result<Self, String> {
        Self::start_under(&[], arguments, ready).await
    }

    /// Starts the program through another command that replaces itself with the program, for example `ip netns exec NAME`.
    ///
    /// # Errors
    /// As [`start`](Self::start).
    pub async fn start_under(by_way_of: &[String], arguments: &[&str], ready: &str) -> Result<Self, String> {
        let program = program();
        let mut command = match by_way_of {
            [] => Command::new(program),
            [first, rest @ ..] => {
                let mut command = Command::new(first);
                command.args(rest).arg(program);
                command
            }
        };
        let mut child = command
            .args(arguments)
            .stdout(Stdio::null())
            .stderr(Stdio::piped())
            .kill_on_drop(true)
            .spawn()
            .unwrap();
        let mut lines = BufReader::new(child.stderr.take().unwrap()).lines();
        let mut logged = String::new();
        let wait = async {
            while let Some(line) = lines.next_line().await.unwrap() {
                logged.push_str(&line);
                logged.push('\n');
                if line.contains(ready) {
                    return true;
                }
            }
            false
        };
        if tokio::time::timeout(crate::WAIT_TIMEOUT, wait).await != Ok(true) {
            return Err(logged);
        }
        // Reads the log continuously, because a full pipe would block the process.
        let mut kept = kept_log(child.id());
        tokio::spawn(async move {
            while let Ok(Some(line)) = lines.next_line().await {
                if let Some(kept) = &mut kept {
                    let _ = writeln!(kept, "{line}");
                }
            }
        });
        Ok(Self { child, logged })
    }

    /// Returns the address in the log line that contains `what`.
    pub fn address(&self, what: &str) -> String {
        let line = self.logged.lines().find(|line| line.contains(what));
        let address = line.and_then(|line| line.split("address=").nth(1)?.split_whitespace().next());
        address.unwrap_or_else(|| panic!("no address of {what:?} in\n{}", self.logged)).to_owned()
    }

    /// Returns the process id.
    pub fn id(&self) -> u32 {
        self.child.id().expect("it runs")
    }

    /// Kills the process.
    pub async fn kill(mut self) {
        self.child.kill().await.unwrap();
    }

    /// Sends a signal, for example `STOP`.
    pub async fn signal(&self, name: &str) {
        let signal = format!("-{name}");
        let id = self.id().to_string();
        assert!(Command::new("kill").args([signal, id]).status().await.unwrap().success());
    }

    /// Sends SIGTERM, and returns the exit code.
    pub async fn terminate(self) -> Option<i32> {
        self.signal("TERM").await;
        self.ended(Duration::from_secs(20)).await
    }

    /// Waits until the process exits, and returns its exit code.
    pub async fn ended(mut self, within: Duration) -> Option<i32> {
        let status = tokio::time::timeout(within, self.child.wait()).await;
        status.expect("the process ends when asked to").unwrap().code()
    }
}

/// Opens a file for the remaining log of a process, in the folder `TIDEMARK_TEST_LOGS`. Useful to debug a failed test.
fn kept_log(id: Option<u32>) -> Option<std::fs::File> {
    let folder = PathBuf::from(std::env::var_os("TIDEMARK_TEST_LOGS")?);
    std::fs::create_dir_all(&folder).unwrap();
    Some(std::fs::File::create(folder.join(format!("{}.log", id?))).unwrap())
}

/// Runs a command of the program, and waits for its end.
pub async fn run(arguments: &[&str]) -> Output {
    let state = std::env::temp_dir().join("tidemark-tests-state");
    let mut command = Command::new(program());
    command.args(arguments).env("TIDEMARK_STATE", state).stdin(Stdio::null()).output().await.unwrap()
}

/// Log line of a node that is ready.
pub const READY_NODE: &str = "the node serves";
/// Log line of a coordinator that is ready.
pub const READY_COORDINATOR: &str = "coordinator is listening";

#[cfg(test)]
mod tests {
    use super::*;
    use std::net::TcpListener;

    fn bind(reuse: bool, port: u16) -> std::io::Result<()> {
        let socket = TcpSocket::new_v4().unwrap();
        socket.set_reuseaddr(reuse).unwrap();
        socket.bind(([127, 0, 0, 1], port).into())
    }

    #[test]
    fn a_reserved_port_can_be_used_by_number_repeatedly() {
        let port = free_port();
        assert_eq!(bind(false, port).unwrap_err().kind(), std::io::ErrorKind::AddrInUse);
        for _ in 0..2 {
            let program = TcpListener::bind(("127.0.0.1", port)).unwrap();
            std::net::TcpStream::connect(("127.0.0.1", port)).unwrap();
            drop(program);
            assert_eq!(bind(false, port).unwrap_err().kind(), std::io::ErrorKind::AddrInUse);
        }
    }
}
