//! Tables of settings: one row yields a field, its default, its flag and its help.

mod flag;
pub mod values;

#[doc(hidden)]
pub use clap;
pub use flag::Flag;

use clap::{Arg, ArgMatches, Command};

/// Declares a struct of settings, and implements [`Default`], [`Table`] and [`clap::Args`] for it.
///
/// A row is `name: Type = default => flag`. Its doc comment is the help: the first paragraph for `-h`, all of it for `--help`.
///
/// * Without `= default`, the field has the default of its type.
/// * The flag is a [`Flag`], or [`Flatten`] for a field that is a table itself. Without `=> flag`, only code sets the field.
///
/// ```
/// use std::time::Duration;
/// use tidemark_server::settings::Flag;
///
/// tidemark_server::settings! {
///     pub struct CacheConfig {
///         /// Time after which an entry is evicted
///         pub evict_after: Duration = Duration::from_secs(30) => Flag::duration().under("Storage"),
///     }
/// }
/// assert_eq!(CacheConfig::default().evict_after.as_secs(), 30);
/// ```
#[macro_export]
macro_rules! settings {
    (
        $(#[$attribute:meta])*
        $visibility:vis struct $name:ident {
            $($(#[doc = $help:literal])* $field_visibility:vis $field:ident: $type:ty $(= $default:expr)? $(=> $flag:expr)?,)*
        }
    ) => {
        $(#[$attribute])*
        $visibility struct $name {
            $($(#[doc = $help])* $field_visibility $field: $type,)*
        }

        impl Default for $name {
            fn default() -> Self {
                Self { $($field: $crate::settings!(@default $($default)?),)* }
            }
        }

        impl $crate::settings::Table for $name {
            fn settings(&mut self) -> Vec<$crate::settings::Setting<'_>> {
                let mut settings = Vec::new();
                $(
                    let _help = concat!($($help, "\n"),*);
                    $(settings.extend($flag.bind(stringify!($field), _help, &mut self.$field));)?
                )*
                settings
            }
        }

        const _: () = {
            use $crate::settings::Table;
            use $crate::settings::clap::{ArgMatches, Args, Command, Error, FromArgMatches};

            impl Args for $name {
                fn augment_args(command: Command) -> Command {
                    Self::default().add_to(command)
                }

                fn augment_args_for_update(command: Command) -> Command {
                    Self::augment_args(command)
                }
            }

            impl FromArgMatches for $name {
                fn from_arg_matches(matches: &ArgMatches) -> Result<Self, Error> {
                    let mut table = Self::default();
                    table.assign(matches);
                    Ok(table)
                }

                fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), Error> {
                    self.assign(matches);
                    Ok(())
                }
            }
        };
    };
    (@default) => { Default::default() };
    (@default $default:expr) => { $default };
}

/// Struct that [`settings!`](crate::settings!) has declared.
pub trait Table {
    /// Returns the settings in the order of their rows. The current values of the fields are their defaults.
    fn settings(&mut self) -> Vec<Setting<'_>>;

    /// Adds the flags to a command.
    fn add_to(&mut self, command: Command) -> Command {
        command.args(self.settings())
    }

    /// Sets the fields to the parsed values of their flags.
    fn assign(&mut self, matches: &ArgMatches) {
        for setting in self.settings() {
            (setting.assign)(matches);
        }
    }
}

/// Flag that is bound to its field.
pub struct Setting<'a> {
    /// Argument of clap. Its id is the key in configuration files.
    pub arg: Arg,
    /// Value for example files, if there is no default.
    pub example: Option<&'static str>,
    assign: Box<dyn FnOnce(&ArgMatches) + 'a>,
}

impl From<Setting<'_>> for Arg {
    fn from(setting: Setting<'_>) -> Self {
        setting.arg
    }
}

/// Marks a row whose field is a table: its settings become those of the outer table.
#[derive(Clone, Copy, Debug)]
pub struct Flatten;

impl Flatten {
    #[doc(hidden)]
    pub fn bind<'a>(self, _name: &str, _help: &str, table: &'a mut dyn Table) -> Vec<Setting<'a>> {
        table.settings()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::{Args as _, FromArgMatches as _};
    use std::time::Duration;

    crate::settings! {
        #[derive(Debug, PartialEq)]
        struct CacheConfig {
            /// Time until
            /// eviction
            ///
            /// A longer time
            /// takes more memory.
            evict_after: Duration = Duration::from_secs(30) => Flag::duration(),
            /// Size of the cache
            size_bytes: u64 = 1 << 20 => Flag::size().key("size"),
            owner: u32 = 7,
            peers: PeerConfig => Flatten,
        }
    }

    crate::settings! {
        #[derive(Debug, PartialEq)]
        struct PeerConfig {
            /// Ports of peers
            ports: Vec<u32> => Flag::count().list(),
            /// Time limit for a peer
            timeout: Option<Duration> => Flag::timeout().optional(),
        }
    }

    fn command() -> Command {
        CacheConfig::augment_args(Command::new("cache").no_binary_name(true))
    }

    fn parse(flags: &[&str]) -> CacheConfig {
        CacheConfig::from_arg_matches(&command().try_get_matches_from(flags).unwrap()).unwrap()
    }

    #[test]
    fn flags_replace_the_defaults_of_their_fields() {
        assert_eq!(parse(&[]), CacheConfig::default());
        let config = parse(&["--size=2KiB", "--ports=1,2", "--ports=3", "--timeout=1s"]);
        let peers = PeerConfig { ports: vec![1, 2, 3], timeout: Some(Duration::from_secs(1)) };
        assert_eq!(
            config,
            CacheConfig { evict_after: Duration::from_secs(30), size_bytes: 2048, owner: 7, peers }
        );
    }

    #[test]
    fn a_row_yields_the_flag_with_its_help_and_its_default() {
        let command = command();
        let flags: Vec<&str> = command.get_arguments().filter_map(Arg::get_long).collect();
        assert_eq!(flags, ["evict-after", "size", "ports", "timeout"]);
        let arg = command.get_arguments().next().unwrap();
        assert_eq!(arg.get_help().unwrap().to_string(), "Time until eviction");
        assert_eq!(
            arg.get_long_help().unwrap().to_string(),
            "Time until eviction\n\nA longer time takes more memory."
        );
        assert_eq!(arg.get_default_values()[0], "30s");
    }
}
