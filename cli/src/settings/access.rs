//! Settings for encryption and tokens.
//!
//! A port beyond loopback needs both encryption and tokens.

use crate::failure::UsageError;
use std::net::SocketAddr;
use std::path::PathBuf;
use tidemark_server::settings::Flag;

tidemark_server::settings! {
    /// Encryption and tokens of a server.
    #[derive(Clone, Debug)]
    pub(crate) struct AccessSettings {
        /// Folder with ca.crt, tls.crt and tls.key: enables TLS on all ports
        ///
        /// Members authenticate each other with these certificates. Changed files are read again, for new connections. A member's
        /// certificate must be valid for the name tidemark-member, besides the names of its host. `tidemark certs` creates a set.
        pub(crate) tls: Option<PathBuf> => Flag::path("DIR").optional().example("/etc/tidemark/tls").under("Access"),

        /// File of tokens, managed by `tidemark token`: clients then need a token
        ///
        /// A changed file is read again. Without tokens, everyone who reaches the process may do everything. Browsers that send
        /// events to an edge never need one.
        pub(crate) tokens: Option<PathBuf> => Flag::path("FILE").optional().example("/etc/tidemark/tokens/tokens").under("Access"),
    }
}

impl AccessSettings {
    /// Checks that a process with these settings may listen on this address. `flag` is the setting that an error names.
    ///
    /// # Errors
    /// If the address is reachable over a network, and TLS or tokens are missing.
    pub(crate) fn check(&self, flag: &str, address: SocketAddr) -> Result<(), UsageError> {
        if address.ip().is_loopback() || (self.tls.is_some() && self.tokens.is_some()) {
            return Ok(());
        }
        let missing = match (&self.tls, &self.tokens) {
            (None, None) => "--tls DIR and --tokens FILE",
            (None, Some(_)) => "--tls DIR",
            (Some(_), _) => "--tokens FILE",
        };
        Err(UsageError::new(format!(
            "{flag} {address} is open to a network: give {missing} (create them with `tidemark certs` and `tidemark token make`), \
             or listen on 127.0.0.1"
        )))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ports_beyond_loopback_need_both_flags() {
        let here = "127.0.0.1:7100".parse().unwrap();
        let everywhere = "0.0.0.0:7100".parse().unwrap();
        let settings = |tls: bool, tokens: bool| AccessSettings {
            tls: tls.then(|| "certs".into()),
            tokens: tokens.then(|| "tokens.toml".into()),
        };
        for (tls, tokens, named) in [
            (false, false, "--tls DIR and --tokens FILE"),
            (false, true, "--tls DIR"),
            (true, false, "--tokens FILE"),
        ] {
            let refused = settings(tls, tokens).check("--listen", everywhere).unwrap_err().to_string();
            assert!(refused.contains(named) && refused.contains("--listen 0.0.0.0:7100"), "{refused}");
            assert!(settings(tls, tokens).check("--listen", here).is_ok());
        }
        assert!(settings(true, true).check("--listen", everywhere).is_ok());
        assert!(settings(false, false).check("--http", "[::1]:0".parse().unwrap()).is_ok());
    }
}
