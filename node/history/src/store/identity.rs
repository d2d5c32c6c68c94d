//! Identity of a store. It distinguishes the store from an empty mount point, and from another store in its place.

use std::fmt;
use std::str::FromStr;

/// Random number that a store keeps from its first use on; 16 hexadecimal digits in text.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct StoreIdentity(u64);

impl StoreIdentity {
    /// Identity of a store that a node used before stores had identities; `unknown` in text.
    pub const UNKNOWN: Self = Self(0);

    /// Creates an identity from a random number.
    pub const fn new(random: u64) -> Self {
        Self(if random == 0 { 1 } else { random })
    }
}

impl fmt::Display for StoreIdentity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            Self::UNKNOWN => f.write_str("unknown"),
            Self(number) => write!(f, "{number:016x}"),
        }
    }
}

/// Text that is not an identity.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0:?} is not the identity of a store: give its 16 hexadecimal digits, or unknown")]
pub struct IdentityError(String);

impl FromStr for StoreIdentity {
    type Err = IdentityError;

    fn from_str(text: &str) -> Result<Self, IdentityError> {
        let is_number = text.len() == 16 && text.bytes().all(|byte| byte.is_ascii_hexdigit());
        let digits = is_number.then(|| u64::from_str_radix(text, 16).ok()).flatten();
        match (text, digits) {
            ("unknown", _) => Ok(Self::UNKNOWN),
            (_, Some(number)) if number > 0 => Ok(Self(number)),
            _ => Err(IdentityError(text.to_owned())),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn identities_are_read_back_as_they_were_written() {
        for identity in [StoreIdentity::new(0x4d2), StoreIdentity::new(u64::MAX), StoreIdentity::UNKNOWN] {
            assert_eq!(identity.to_string().parse(), Ok(identity));
        }
        assert_eq!(StoreIdentity::new(0x4d2).to_string(), "00000000000004d2");
        for text in ["", "4d2", "0000000000000000", "+00000000000004d", "00000000000004d2 "] {
            assert!(text.parse::<StoreIdentity>().is_err(), "{text:?}");
        }
    }
}
