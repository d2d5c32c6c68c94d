//! Builds the dashboard with npm, and generates compressed assets that `embed/lib.rs` includes.
//!
//! The build of the program always succeeds. Without npm, without network access for its packages, or with `TIDEMARK_DASHBOARD=off`, it has
//! no assets, and `/` explains how to include them.

use flate2::Compression;
use flate2::write::GzEncoder;
use std::error::Error;
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::{env, fs};

const SOURCES: [&str; 11] = [
    "package.json",
    "package-lock.json",
    "tsconfig.json",
    "vite.config.ts",
    "buf.gen.yaml",
    "index.html",
    "src",
    "../../proto/proto",
    "../../edge/tracker/overlay.js",
    "../../LICENSE",
    "../../NOTICE",
];
/// Folder of generated code, which is not an input.
const GENERATED: &str = "src/gen";

fn main() -> Result<(), Box<dyn Error>> {
    println!("cargo:rerun-if-env-changed=TIDEMARK_DASHBOARD");
    let out = PathBuf::from(env::var("OUT_DIR")?);
    let assets = out.join("assets");
    for source in SOURCES {
        watch(Path::new(source));
    }
    let is_off = env::var("TIDEMARK_DASHBOARD").is_ok_and(|value| value == "off");
    let absent = if is_off {
        Some("it was built with TIDEMARK_DASHBOARD=off".to_owned())
    } else {
        build(&assets).err()
    };
    if let Some(why) = &absent {
        println!("cargo:warning=building the program without its dashboard: {why}");
        // A missing input makes cargo repeat this script in each build, so that it succeeds once npm or the network is available.
        if !is_off {
            println!("cargo:rerun-if-changed={}", out.join("never-written").display());
        }
        let _ = fs::remove_dir_all(&assets);
    }
    let mut table = String::from("&[\n");
    for path in files(&assets)? {
        let name = path.strip_prefix(&assets)?.to_str().ok_or("a file name is not valid UTF-8")?.to_owned();
        let plain = fs::read(&path)?;
        let mut gzip = GzEncoder::new(Vec::new(), Compression::best());
        gzip.write_all(&plain)?;
        let compressed = out.join(format!("{}.gz", name.replace('/', "__")));
        fs::write(&compressed, gzip.finish()?)?;
        table.push_str(&format!(
            "    Asset {{ path: {name:?}, plain: include_bytes!({path:?}), gzip: include_bytes!({compressed:?}) }},\n"
        ));
    }
    table.push(']');
    fs::write(out.join("assets.rs"), table)?;
    fs::write(out.join("absent.rs"), format!("{:?}", absent.unwrap_or_default()))?;
    Ok(())
}

/// Registers every file as an input. For a folder, cargo would compare only its modification time, which tools change.
fn watch(path: &Path) {
    if path == Path::new(GENERATED) {
        return;
    }
    match fs::read_dir(path) {
        Ok(entries) => {
            for entry in entries.flatten() {
                watch(&entry.path());
            }
        }
        Err(_) => println!("cargo:rerun-if-changed={}", path.display()),
    }
}

/// Builds the assets.
///
/// # Errors
/// If npm fails. The error explains why the program has no assets.
fn build(assets: &Path) -> Result<(), String> {
    // Lock file of the last installation.
    let installed = Path::new("node_modules/installed-lock.json");
    let wanted = fs::read("package-lock.json").map_err(|error| error.to_string())?;
    if !fs::read(installed).is_ok_and(|what| what == wanted) {
        npm(&["ci", "--no-audit", "--no-fund"], assets)?;
        fs::write(installed, wanted).map_err(|error| error.to_string())?;
    }
    npm(&["run", "build", "--silent"], assets)
}

fn npm(arguments: &[&str], assets: &Path) -> Result<(), String> {
    let mut npm = Command::new(if cfg!(windows) { "npm.cmd" } else { "npm" });
    npm.args(arguments).env("TIDEMARK_DASHBOARD_OUT", assets).stdin(Stdio::null());
    let output = npm
        .output()
        .map_err(|error| format!("npm cannot be run ({error}): install Node.js with npm, and build again"))?;
    if output.status.success() {
        return Ok(());
    }
    let log = [output.stdout, output.stderr].concat();
    let log = String::from_utf8_lossy(&log);
    let last: Vec<&str> = log.lines().filter(|line| !line.trim().is_empty()).collect();
    let last = last[last.len().saturating_sub(8)..].join(" / ");
    Err(format!("`npm {}` failed: {last}", arguments.join(" ")))
}

fn files(folder: &Path) -> Result<Vec<PathBuf>, Box<dyn Error>> {
    let mut found = Vec::new();
    let Ok(entries) = fs::read_dir(folder) else { return Ok(found) };
    for entry in entries {
        let path = entry?.path();
        if path.is_dir() { found.extend(files(&path)?) } else { found.push(path) }
    }
    found.sort();
    Ok(found)
}
