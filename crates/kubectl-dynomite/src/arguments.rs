//! Defines the plugin's command line. Clap prints the doc comments of these types as the `--help`
//! text.

use std::path::PathBuf;
use std::time::Duration;

use clap::error::{ContextKind, ContextValue, ErrorKind};
use clap::{Args, CommandFactory as _, Parser, Subcommand};
use dynomite_api::contract::WriteSearch;
use dynomite_protocol::database::Database;
use jiff::SignedDuration;

use crate::connection::Connection;
use crate::output::Format;

pub(crate) const CLI_HINT: &str =
    "put -- before a Redis command, as in `kubectl dynomite cli -- GET greeting`";

/// Inspect and manage Dynomite rings
#[derive(Parser)]
#[command(version, bin_name = "kubectl dynomite", args_override_self = true)]
pub(crate) struct Arguments {
    #[command(flatten)]
    pub connection: Connection,
    #[command(subcommand)]
    pub command: Command,
}

impl Arguments {
    /// Parses the command line, and exits if it is invalid.
    pub(crate) fn read() -> Self {
        Self::try_parse()
            .and_then(Self::with_ring_of_restore)
            .unwrap_or_else(|mut error| {
                let lenient = Self::command().ignore_errors(true).try_get_matches();
                let is_cli = lenient.is_ok_and(|it| it.subcommand_name() == Some("cli"));
                if is_cli && std::env::args_os().all(|word| word != "--") {
                    let tips = ContextValue::StyledStrs(vec![CLI_HINT.into()]);
                    error.insert(ContextKind::Suggested, tips);
                }
                error.exit()
            })
    }

    /// Corrects the parsed arguments of `restore --time`. That form takes no backup, so its first
    /// positional argument is the ring.
    fn with_ring_of_restore(mut self) -> Result<Self, clap::Error> {
        if let Command::Restore(asked) = &mut self.command
            && asked.time.is_some()
        {
            if asked.target.ring.is_some() {
                return Err(clap::Error::raw(
                    ErrorKind::ArgumentConflict,
                    "give a backup or --time, not both\n",
                ));
            }
            asked.target.ring = asked.backup.take();
        }
        Ok(self)
    }
}

#[derive(Args)]
pub(crate) struct Target {
    /// The ring's name [default: the only ring of the namespace]
    #[arg(value_parser = name)]
    pub ring: Option<String>,
}

#[derive(Args, Clone, Copy)]
pub(crate) struct Waiting {
    /// Return as soon as the request is made
    #[arg(long)]
    pub no_wait: bool,
    /// Stop waiting after this time, such as 10m; the operator still carries out the request
    #[arg(long, value_parser = duration, value_name = "TIME")]
    pub timeout: Option<Duration>,
}

#[derive(Args, Clone, Copy)]
pub(crate) struct Consent {
    /// Do not ask for confirmation
    #[arg(short, long)]
    pub yes: bool,
}

#[derive(Args, Clone)]
pub(crate) struct OtherRing {
    /// The ring to link to, whose data this ring gets
    #[arg(long = "to", id = "to", value_parser = name, value_name = "RING")]
    pub name: String,
    /// The other ring's namespace [default: this ring's namespace]
    #[arg(long = "to-namespace", id = "to-namespace", value_parser = name, value_name = "NAMESPACE")]
    pub namespace: Option<String>,
    /// The other ring's kubeconfig context [default: this ring's context]
    #[arg(long = "to-context", id = "to-context", value_name = "CONTEXT")]
    pub context: Option<String>,
}

#[derive(Args)]
pub(crate) struct HomeRing {
    /// The ring of the home datacenter
    #[arg(long = "from", id = "from", value_parser = name, value_name = "RING")]
    pub name: String,
    /// The home ring's namespace [default: this ring's namespace]
    #[arg(long = "from-namespace", id = "from-namespace", value_parser = name, value_name = "NAMESPACE")]
    pub namespace: Option<String>,
    /// The home ring's kubeconfig context [default: this ring's context]
    #[arg(long = "from-context", id = "from-context", value_name = "CONTEXT")]
    pub context: Option<String>,
}

#[derive(Args)]
pub(crate) struct WritesArguments {
    /// A key pattern as for KEYS, such as 'user:*'
    pub pattern: String,
    #[command(flatten)]
    pub target: Target,
    /// The start of the search: a duration before now, or a time such as 2026-11-20T17:00:00Z
    #[arg(long, default_value = "1h", value_name = "TIME")]
    pub since: String,
    /// The end of the search [default: now]
    #[arg(long, value_name = "TIME")]
    pub until: Option<String>,
    /// Only these commands, separated by commas; flushes are always listed
    #[arg(long, value_delimiter = ',', value_name = "NAMES")]
    pub command: Vec<String>,
    /// Only this database [default: all]
    #[arg(long, value_parser = database, value_name = "NUMBER")]
    pub database: Option<Database>,
    /// How many writes to list, oldest first
    #[arg(long, default_value_t = 100, value_parser = clap::value_parser!(u16).range(1..=i64::from(WriteSearch::LIMIT_MAX)))]
    pub limit: u16,
    /// The node that reads the archive [default: a ready node]
    #[arg(long, value_parser = name)]
    pub node: Option<String>,
    #[command(flatten)]
    pub format: Format,
}

#[derive(Args)]
#[expect(clippy::struct_excessive_bools, reason = "they are flags")]
pub(crate) struct RestoreArguments {
    /// The name of a backup that `backups` lists; leave it out with --time
    #[arg(value_parser = name, required_unless_present = "time")]
    pub backup: Option<String>,
    #[command(flatten)]
    pub target: Target,
    /// Restore the data of this point in time: 2026-11-20T17:03:12.345Z, "10 minutes ago" or latest
    #[arg(long)]
    pub time: Option<String>,
    /// With --time: let the operator search the bucket for a time that `backups` does not list
    #[arg(long, requires = "time")]
    pub unlisted: bool,
    /// Restore only the missing keys that match this pattern, such as 'user:*'; the ring keeps
    /// serving
    #[arg(long, value_name = "PATTERN")]
    pub keys: Option<String>,
    /// With --keys: only this database [default: all]
    #[arg(long, requires = "keys", value_parser = database, value_name = "NUMBER")]
    pub database: Option<Database>,
    /// With --keys: also overwrite the keys that exist
    #[arg(long, requires = "keys")]
    pub replace: bool,
    /// With --keys: only the keys that were written between --time and this time
    #[arg(long, requires_all = ["keys", "time"], value_name = "TIME")]
    pub damaged_until: Option<String>,
    /// Undo the writes between --time and --damaged-until: also overwrite and remove keys, but skip
    /// each key that has had another write
    #[arg(long, requires = "damaged_until")]
    pub undo: bool,
    /// With --undo: undo only the writes with this command; can be repeated
    #[arg(long, requires = "undo")]
    pub command: Vec<String>,
    /// With --keys: only show the values, and change nothing
    #[arg(long, requires = "keys", conflicts_with_all = ["replace", "damaged_until"])]
    pub show: bool,
    /// With --keys: the node that does the work [default: a ready node]
    #[arg(long, requires = "keys", value_parser = name)]
    pub node: Option<String>,
    #[command(flatten)]
    pub consent: Consent,
    #[command(flatten)]
    pub waiting: Waiting,
}

#[derive(Subcommand)]
pub(crate) enum Command {
    /// Show the ring's health on one screen
    #[command(
        after_help = "Exit codes: 0 healthy or hibernated, 3 needs attention, 4 requests fail or the operator needs you."
    )]
    Status {
        #[command(flatten)]
        target: Target,
        #[command(flatten)]
        format: Format,
        /// Keep refreshing the view
        #[arg(short, long)]
        watch: bool,
    },
    /// Show traffic and latency, slow commands, and the largest and hottest keys
    Top {
        #[command(flatten)]
        target: Target,
        #[command(flatten)]
        format: Format,
        /// About how many keys of each token to examine
        #[arg(long, default_value_t = 50_000)]
        keys: u64,
    },
    /// Show a key's token and nodes, and whether its replicas agree
    Key {
        /// The key
        #[arg(value_parser = clap::builder::NonEmptyStringValueParser::new())]
        name: String,
        /// Read the key as hexadecimal, for keys that are not text
        #[arg(long)]
        hex: bool,
        /// The database, from 0 to 15
        #[arg(long, default_value = "0", value_parser = database, value_name = "NUMBER")]
        database: Database,
        #[command(flatten)]
        target: Target,
        #[command(flatten)]
        format: Format,
    },
    /// Open a Redis prompt, or run the command after --
    #[command(after_help = "Example: kubectl dynomite cli -- GET greeting")]
    Cli {
        #[command(flatten)]
        target: Target,
        /// The node to connect to [default: a ready node]
        #[arg(long, value_parser = name)]
        node: Option<String>,
        /// The database, from 0 to 15
        #[arg(long, default_value = "0", value_parser = database, value_name = "NUMBER")]
        database: Database,
        /// A command, such as GET greeting
        #[arg(last = true)]
        command: Vec<String>,
    },
    /// Serve the status as a live, read-only page on this machine
    Ui {
        #[command(flatten)]
        target: Target,
        /// The port on 127.0.0.1; 0 chooses a free port
        #[arg(long, default_value_t = 0)]
        port: u16,
    },
    /// Link the ring to the ring of another datacenter, or renew their link
    #[command(
        after_help = "Example: kubectl dynomite join far --context west --to near --to-context east"
    )]
    Join {
        #[command(flatten)]
        target: Target,
        #[command(flatten)]
        other: OtherRing,
        /// Let this ring answer plain writes locally, even while the home is unreachable
        #[arg(long)]
        local_writes: bool,
        #[command(flatten)]
        consent: Consent,
        #[command(flatten)]
        waiting: Waiting,
    },
    /// Unlink a follower ring from its home, so that the home can be scaled out
    #[command(
        after_help = "Example: kubectl dynomite detach far --context west --from near --from-context east"
    )]
    Detach {
        #[command(flatten)]
        target: Target,
        #[command(flatten)]
        home: HomeRing,
        #[command(flatten)]
        consent: Consent,
        #[command(flatten)]
        waiting: Waiting,
    },
    /// Take a backup
    Backup {
        #[command(flatten)]
        target: Target,
        /// The backup's name [default: the ring's name and the time]
        #[arg(long, value_parser = name)]
        name: Option<String>,
        /// The backup store, by its name in spec.backup.stores [default: the first store]
        #[arg(long)]
        store: Option<String>,
        /// Build the backup from the archive, with the data of this point in time or `latest`; the
        /// ring's data is not touched
        #[arg(long)]
        time: Option<String>,
        #[command(flatten)]
        waiting: Waiting,
    },
    /// List the ring's backups
    Backups {
        #[command(flatten)]
        target: Target,
        #[command(flatten)]
        format: Format,
    },
    /// List the archived writes to some keys, to find a mistake and its time
    #[command(after_help = "Example: kubectl dynomite writes 'user:*' --command DEL --since 30m")]
    Writes(WritesArguments),
    /// Replace the ring's data with that of a backup or a point in time, or restore only some keys
    #[command(
        after_help = "Example: kubectl dynomite restore --time '10 minutes ago' --keys 'user:*'"
    )]
    Restore(RestoreArguments),
    /// Change the number of nodes in each rack, while the ring serves
    Scale {
        /// The new spec.nodesPerRack
        #[arg(value_parser = clap::value_parser!(u32).range(1..=128))]
        nodes: u32,
        #[command(flatten)]
        target: Target,
        /// Allow scaling out from one node per rack, although transactions and scripts then need
        /// hash tags
        #[arg(long)]
        allow_separate_keys: bool,
        /// A ring that follows this home and is scaled with it; repeat the flag for each such ring
        #[arg(long, value_parser = address, value_name = "[NAMESPACE/]RING[@CONTEXT]", conflicts_with = "no_wait")]
        with: Vec<OtherRing>,
        #[command(flatten)]
        consent: Consent,
        #[command(flatten)]
        waiting: Waiting,
    },
    /// List the keys that block a rescale
    Obstacles {
        #[command(flatten)]
        target: Target,
    },
    /// Restart all nodes, one at a time
    Restart {
        #[command(flatten)]
        target: Target,
        #[command(flatten)]
        waiting: Waiting,
    },
    /// Give one node a new pod and an empty volume
    Replace {
        /// The name of the node's pod
        #[arg(value_parser = name)]
        node: String,
        #[command(flatten)]
        target: Target,
        /// Replace the node even if no replica is known to have its data
        #[arg(long)]
        force: bool,
        #[command(flatten)]
        consent: Consent,
        #[command(flatten)]
        waiting: Waiting,
    },
    /// Move the leaders out of racks, or let them return
    Switchover {
        #[command(flatten)]
        target: Target,
        /// The racks to move the leaders out of, separated by commas
        #[arg(
            long,
            value_delimiter = ',',
            required_unless_present = "clear",
            value_name = "RACKS"
        )]
        from: Vec<String>,
        /// Allow leaders in all racks again
        #[arg(long, conflicts_with = "from")]
        clear: bool,
        #[command(flatten)]
        waiting: Waiting,
    },
    /// Make this ring's datacenter the home of all linked datacenters
    Promote {
        #[command(flatten)]
        target: Target,
        /// Do not wait for the current home; its writes that have not arrived here are lost
        #[arg(long)]
        force: bool,
        #[command(flatten)]
        consent: Consent,
        #[command(flatten)]
        waiting: Waiting,
    },
    /// Allow rolling updates now, outside the maintenance windows
    Maintenance {
        #[command(flatten)]
        target: Target,
        /// How long to allow them; 0s returns to the maintenance windows
        #[arg(long = "for", default_value = "1h", value_parser = duration, value_name = "TIME")]
        length: Duration,
    },
    /// Stop the operator from changing or repairing the ring
    Pause {
        #[command(flatten)]
        target: Target,
    },
    /// Stop all pods and keep their volumes
    Hibernate {
        #[command(flatten)]
        target: Target,
        #[command(flatten)]
        consent: Consent,
        #[command(flatten)]
        waiting: Waiting,
    },
    /// Resume a paused or hibernated ring
    Resume {
        #[command(flatten)]
        target: Target,
        #[command(flatten)]
        waiting: Waiting,
    },
    /// Print the logs of all containers, merged by time
    Logs {
        #[command(flatten)]
        target: Target,
        /// Only this node
        #[arg(long, value_parser = name)]
        node: Option<String>,
        /// How many recent lines of each container to print
        #[arg(long, default_value_t = 100)]
        tail: u32,
        /// Keep printing new lines
        #[arg(short, long)]
        follow: bool,
    },
    /// Write an archive for a bug report, without secrets, keys or values
    Report {
        #[command(flatten)]
        target: Target,
        /// The archive to create [default: RING-report-TIME.tar.gz]
        #[arg(long)]
        file: Option<PathBuf>,
        /// The namespace in which the operator runs
        #[arg(long, default_value = "dynomite-system", value_parser = name)]
        operator_namespace: String,
    },
    /// Show the versions of the plugin, the operator and the nodes, and any pending upgrade
    Version {
        #[command(flatten)]
        target: Target,
        /// Print the patch that must precede going back to release 0.6
        #[arg(long)]
        downgrade: bool,
    },
}

impl Command {
    /// The node that the command refers to. It also identifies the ring, if no ring is given.
    pub(crate) fn node(&self) -> Option<&str> {
        match self {
            Self::Replace { node, .. } => Some(node),
            Self::Cli { node, .. }
            | Self::Logs { node, .. }
            | Self::Writes(WritesArguments { node, .. })
            | Self::Restore(RestoreArguments { node, .. }) => node.as_deref(),
            _ => None,
        }
    }

    pub(crate) fn target(&self) -> &Target {
        match self {
            Self::Status { target, .. }
            | Self::Top { target, .. }
            | Self::Key { target, .. }
            | Self::Cli { target, .. }
            | Self::Ui { target, .. }
            | Self::Join { target, .. }
            | Self::Detach { target, .. }
            | Self::Backup { target, .. }
            | Self::Backups { target, .. }
            | Self::Writes(WritesArguments { target, .. })
            | Self::Restore(RestoreArguments { target, .. })
            | Self::Restart { target, .. }
            | Self::Replace { target, .. }
            | Self::Switchover { target, .. }
            | Self::Promote { target, .. }
            | Self::Maintenance { target, .. }
            | Self::Scale { target, .. }
            | Self::Obstacles { target }
            | Self::Version { target, .. }
            | Self::Pause { target }
            | Self::Hibernate { target, .. }
            | Self::Resume { target, .. }
            | Self::Logs { target, .. }
            | Self::Report { target, .. } => target,
        }
    }
}

/// Validates a Kubernetes name, because the plugin puts names into URLs and into arguments of
/// kubectl.
pub(crate) fn name(text: &str) -> Result<String, &'static str> {
    let is_letter = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit();
    let is_name =
        text.starts_with(is_letter) && text.chars().all(|c| is_letter(c) || "-.".contains(c));
    is_name
        .then(|| text.to_owned())
        .ok_or("a name has only lower-case letters, digits, '-' and '.'")
}

fn address(text: &str) -> Result<OtherRing, &'static str> {
    let (ring, context) = text
        .split_once('@')
        .map_or((text, None), |(ring, it)| (ring, Some(it)));
    let (namespace, ring) = ring
        .split_once('/')
        .map_or((None, ring), |(it, ring)| (Some(it), ring));
    Ok(OtherRing {
        name: name(ring)?,
        namespace: namespace.map(name).transpose()?,
        context: context.map(str::to_owned),
    })
}

fn database(text: &str) -> Result<Database, &'static str> {
    let number = text.parse::<u8>().ok();
    number
        .and_then(Database::new)
        .ok_or("write a number from 0 to 15")
}

pub(crate) fn duration(text: &str) -> Result<Duration, &'static str> {
    let signed = text.parse::<SignedDuration>().ok();
    signed
        .and_then(|it| it.try_into().ok())
        .ok_or("write a time with its unit, such as 30s, 10m or 2h")
}
