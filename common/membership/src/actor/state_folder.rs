//! Files in which a member persists its state.
//!
//! `incarnation` has the latest incarnation of this member. `members` has the nodes that the member knew and that did not leave, one `name gossip-address` per
//! line.
//!
//! A file is written beside the old one and then replaces it. An unreadable file counts as absent, with a warning in the log: the
//! time of day and the other members make up for it.

use std::fs::{self, File};
use std::io::{self, Read as _, Write as _};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use tidemark_model::cluster::member::{Incarnation, NodeId};

pub(crate) const MAX_NODES: usize = 10_000;
const MAX_FILE_BYTES: u64 = 2 << 20;

/// Node that the member has seen, with its gossip address.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct KnownNode {
    pub(crate) id: NodeId,
    pub(crate) gossip: SocketAddr,
}

#[derive(Clone, Debug)]
pub(crate) struct StateFolder(PathBuf);

impl StateFolder {
    /// Opens the folder, or creates it.
    pub(crate) fn open(path: &Path) -> io::Result<Self> {
        fs::create_dir_all(path)?;
        Ok(Self(path.to_owned()))
    }

    pub(crate) fn read_incarnation(&self) -> io::Result<Option<Incarnation>> {
        let Some(text) = self.read("incarnation")? else { return Ok(None) };
        let number = text.trim().parse().ok().filter(|number| *number < u64::MAX / 2);
        if number.is_none() {
            let folder = self.0.display();
            tracing::warn!(%folder, "no number in file `incarnation`; using the clock");
        }
        Ok(number.map(Incarnation))
    }

    pub(crate) fn write_incarnation(&self, incarnation: Incarnation) -> io::Result<()> {
        self.write("incarnation", &format!("{}\n", incarnation.0))
    }

    pub(crate) fn read_nodes(&self) -> io::Result<Vec<KnownNode>> {
        let text = self.read("members")?.unwrap_or_default();
        let nodes: Vec<KnownNode> = text.lines().filter_map(parse_node).take(MAX_NODES).collect();
        if nodes.len() < text.lines().count() {
            let folder = self.0.display();
            tracing::warn!(%folder, "ignored invalid lines in file `members`");
        }
        Ok(nodes)
    }

    pub(crate) fn write_nodes(&self, nodes: &[KnownNode]) -> io::Result<()> {
        let lines: String = nodes.iter().map(|node| format!("{} {}\n", node.id, node.gossip)).collect();
        self.write("members", &lines)
    }

    fn read(&self, name: &str) -> io::Result<Option<String>> {
        let file = match File::open(self.0.join(name)) {
            Ok(file) => file,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            Err(error) => return Err(error),
        };
        let mut bytes = Vec::new();
        file.take(MAX_FILE_BYTES).read_to_end(&mut bytes)?;
        Ok(Some(String::from_utf8_lossy(&bytes).into_owned()))
    }

    fn write(&self, name: &str, text: &str) -> io::Result<()> {
        let new = self.0.join(format!("{name}.new"));
        let mut file = File::create(&new)?;
        file.write_all(text.as_bytes())?;
        file.sync_all()?;
        fs::rename(new, self.0.join(name))
    }
}

fn parse_node(line: &str) -> Option<KnownNode> {
    let (id, gossip) = line.split_once(' ')?;
    Some(KnownNode { id: NodeId::new(id).ok()?, gossip: gossip.parse().ok()? })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn state_that_was_written_is_read_again() {
        let folder = tempfile::tempdir().unwrap();
        let folder = StateFolder::open(&folder.path().join("membership")).unwrap();
        assert_eq!((folder.read_incarnation().unwrap(), folder.read_nodes().unwrap()), (None, vec![]));
        let node = KnownNode { id: NodeId::new("n2").unwrap(), gossip: "[::1]:7000".parse().unwrap() };
        folder.write_incarnation(Incarnation(41)).unwrap();
        folder.write_incarnation(Incarnation(42)).unwrap();
        folder.write_nodes(std::slice::from_ref(&node)).unwrap();
        assert_eq!(
            (folder.read_incarnation().unwrap(), folder.read_nodes().unwrap()),
            (Some(Incarnation(42)), vec![node])
        );
    }

    #[test]
    fn files_with_other_contents_count_as_absent() {
        let path = tempfile::tempdir().unwrap();
        let folder = StateFolder::open(path.path()).unwrap();
        fs::write(path.path().join("incarnation"), b"\xff\x00").unwrap();
        fs::write(path.path().join("members"), "n1 1.2.3.4:5\nn 2\n\nn3 host:1\n").unwrap();
        assert_eq!(folder.read_incarnation().unwrap(), None);
        assert_eq!(folder.read_nodes().unwrap().len(), 1);
    }
}
