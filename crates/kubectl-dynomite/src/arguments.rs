//! The command line. The comments on its types are the help texts.

use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, Parser, Subcommand};
use jiff::SignedDuration;

use crate::output::Format;

/// Show and steer Dynomite rings
#[derive(Parser)]
#[command(version, bin_name = "kubectl dynomite")]
pub(crate) struct Arguments {
    #[command(flatten)]
    pub connection: Connection,
    #[command(subcommand)]
    pub command: Command,
}

#[derive(Args, Clone)]
#[command(next_help_heading = "Connection")]
pub(crate) struct Connection {
    /// The ring's namespace [default: that of the context]
    #[arg(short, long, global = true, value_parser = name)]
    pub namespace: Option<String>,
    /// The context of the kubeconfig
    #[arg(long, global = true)]
    pub context: Option<String>,
    /// The kubeconfig file
    #[arg(long, global = true, value_name = "FILE")]
    pub kubeconfig: Option<PathBuf>,
    /// The user to impersonate
    #[arg(long = "as", global = true)]
    pub user: Option<String>,
    /// How long the API server or a store may take to answer
    #[arg(long, global = true, default_value = "30s", value_parser = duration, value_name = "TIME")]
    pub request_timeout: Duration,
    /// How long a node's metrics may take before they are shown as a gap
    #[arg(long, global = true, default_value = "2s", value_parser = duration, value_name = "TIME")]
    pub node_timeout: Duration,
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
    /// Stop waiting after this time, such as 10m; the operator goes on
    #[arg(long, value_parser = duration, value_name = "TIME")]
    pub timeout: Option<Duration>,
}

#[derive(Args, Clone, Copy)]
pub(crate) struct Consent {
    /// Do not ask for confirmation
    #[arg(short, long)]
    pub yes: bool,
}

#[derive(Args)]
pub(crate) struct OtherRing {
    /// The ring whose data this ring is to have
    #[arg(long = "to", id = "to", value_parser = name, value_name = "RING")]
    pub name: String,
    /// Its namespace [default: that of this ring]
    #[arg(long = "to-namespace", id = "to-namespace", value_parser = name, value_name = "NAMESPACE")]
    pub namespace: Option<String>,
    /// Its context of the kubeconfig [default: that of this ring]
    #[arg(long = "to-context", id = "to-context", value_name = "CONTEXT")]
    pub context: Option<String>,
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
        /// Keep the view live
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
        /// The name is written in hexadecimal, for keys that are not text
        #[arg(long)]
        hex: bool,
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
        /// Let this ring answer plain writes itself, also while the home is unreachable
        #[arg(long)]
        local_writes: bool,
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
        /// A name in spec.backup.stores [default: the first store]
        #[arg(long)]
        store: Option<String>,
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
    /// Replace the ring's data with a backup
    Restore {
        /// A name that `backups` lists
        #[arg(value_parser = name)]
        backup: String,
        #[command(flatten)]
        target: Target,
        #[command(flatten)]
        consent: Consent,
        #[command(flatten)]
        waiting: Waiting,
    },
    /// Change the number of nodes in each rack, while the ring serves
    Scale {
        /// The new spec.nodesPerRack
        #[arg(value_parser = clap::value_parser!(u32).range(1..=128))]
        nodes: u32,
        #[command(flatten)]
        target: Target,
        /// Grow from one node, although transactions and scripts then need hash tags
        #[arg(long)]
        allow_separate_keys: bool,
        #[command(flatten)]
        waiting: Waiting,
    },
    /// Name the keys that hold up a change of size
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
        /// The racks that are to have no leader, separated by commas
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
        /// Do not wait for the present home, and give up the writes that have not arrived
        #[arg(long)]
        force: bool,
        #[command(flatten)]
        consent: Consent,
        #[command(flatten)]
        waiting: Waiting,
    },
    /// Let pods roll now, outside the maintenance windows
    Maintenance {
        #[command(flatten)]
        target: Target,
        /// For how long; 0s ends the exception
        #[arg(long = "for", default_value = "1h", value_parser = duration, value_name = "TIME")]
        length: Duration,
    },
    /// Keep the operator from changing or healing the ring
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
    /// End a pause or a hibernation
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
        /// How many lines of each container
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
        /// Where the operator runs
        #[arg(long, default_value = "dynomite-system", value_parser = name)]
        operator_namespace: String,
    },
}

impl Command {
    pub(crate) fn target(&self) -> &Target {
        match self {
            Self::Status { target, .. }
            | Self::Top { target, .. }
            | Self::Key { target, .. }
            | Self::Cli { target, .. }
            | Self::Ui { target, .. }
            | Self::Join { target, .. }
            | Self::Backup { target, .. }
            | Self::Backups { target, .. }
            | Self::Restore { target, .. }
            | Self::Restart { target, .. }
            | Self::Replace { target, .. }
            | Self::Switchover { target, .. }
            | Self::Promote { target, .. }
            | Self::Maintenance { target, .. }
            | Self::Scale { target, .. }
            | Self::Obstacles { target }
            | Self::Pause { target }
            | Self::Hibernate { target, .. }
            | Self::Resume { target, .. }
            | Self::Logs { target, .. }
            | Self::Report { target, .. } => target,
        }
    }
}

/// Names become parts of URLs and arguments of kubectl.
fn name(text: &str) -> Result<String, &'static str> {
    let is_letter = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit();
    let is_name =
        text.starts_with(is_letter) && text.chars().all(|c| is_letter(c) || "-.".contains(c));
    is_name
        .then(|| text.to_owned())
        .ok_or("a name has only lower-case letters, digits, '-' and '.'")
}

fn duration(text: &str) -> Result<Duration, &'static str> {
    let signed = text.parse::<SignedDuration>().ok();
    signed
        .and_then(|it| it.try_into().ok())
        .ok_or("write a time with its unit, such as 30s, 10m or 2h")
}
