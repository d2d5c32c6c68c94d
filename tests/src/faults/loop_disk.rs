//! Separate disk for a process: a file system in a file, which a test can make full, frozen or dead.
//!
//! It needs root, loop devices, and the tools of util-linux and e2fsprogs.

use std::fs;
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

/// Shuts an ext4 file system down (`EXT4_IOC_SHUTDOWN`). All later operations fail, as after the loss of the device.
const SHUT_DOWN: &str = "import fcntl, os, struct, sys
fcntl.ioctl(os.open(sys.argv[1], os.O_RDONLY), 0x8004587D, struct.pack('I', 2))";

/// Mounted file system. It is unmounted when dropped.
#[derive(Debug)]
pub struct LoopDisk {
    image: PathBuf,
    mount: PathBuf,
}

fn run(program: &str, arguments: &[&str]) -> Result<(), String> {
    let output = Command::new(program).args(arguments).stdin(Stdio::null()).output();
    let output = output.map_err(|error| format!("{program} cannot be run: {error}"))?;
    if output.status.success() {
        Ok(())
    } else {
        Err(format!("{program} {arguments:?}: {}", String::from_utf8_lossy(&output.stderr).trim()))
    }
}

fn text(path: &Path) -> &str {
    path.to_str().unwrap()
}

impl LoopDisk {
    /// Creates an empty file system of `mib` MiB in `folder`.
    ///
    /// # Errors
    /// If this machine lacks a requirement.
    pub fn new(folder: &Path, mib: u64) -> Result<Self, String> {
        let disk = Self { image: folder.join("disk.img"), mount: folder.join("disk") };
        fs::File::create(&disk.image).and_then(|file| file.set_len(mib << 20)).unwrap();
        fs::create_dir_all(&disk.mount).unwrap();
        run("mkfs.ext4", &["-q", "-F", "-m", "0", text(&disk.image)])?;
        disk.mount()?;
        Ok(disk)
    }

    fn mount(&self) -> Result<(), String> {
        run("mount", &["-o", "loop", text(&self.image), text(&self.mount)])
    }

    /// Returns the mount point.
    pub fn path(&self) -> &Path {
        &self.mount
    }

    /// Fills the disk to the last byte.
    pub fn fill(&self) {
        let mut file = fs::File::create(self.mount.join("filling")).unwrap();
        let piece = vec![1; 1 << 20];
        for bytes in [piece.len(), 4096, 1] {
            while file.write_all(&piece[..bytes]).is_ok() {}
        }
    }

    /// Frees the space again.
    pub fn empty(&self) {
        fs::remove_file(self.mount.join("filling")).unwrap();
    }

    /// Blocks all writes.
    pub fn freeze(&self) {
        run("fsfreeze", &["-f", text(&self.mount)]).unwrap();
    }

    /// Resumes blocked writes.
    pub fn thaw(&self) {
        run("fsfreeze", &["-u", text(&self.mount)]).unwrap();
    }

    /// Makes all reads and writes fail.
    pub fn shut_down(&self) {
        run("python3", &["-c", SHUT_DOWN, text(&self.mount)]).unwrap();
    }

    /// Unmounts the disk while it is in use. The mount point remains as an empty folder.
    pub fn unmount(&self) {
        run("umount", &["-l", text(&self.mount)]).unwrap();
    }

    /// Mounts the disk again, with all its data.
    pub fn mount_again(&self) {
        self.mount().unwrap();
    }
}

impl Drop for LoopDisk {
    fn drop(&mut self) {
        let _ = run("fsfreeze", &["-u", text(&self.mount)]);
        let _ = run("umount", &["-l", text(&self.mount)]);
    }
}
