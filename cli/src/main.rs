//! Entry point. The rest is a library, which Cargo can start to compile before its dependencies are finished.

fn main() -> std::process::ExitCode {
    tidemark::run()
}
