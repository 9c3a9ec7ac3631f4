//! The command line, with the flags of Netflix's `dynomite`.

use std::path::PathBuf;

use clap::Parser;
use dynomite_protocol::store::StoreKind;

/// The Dynomite engine: a proxy that shards and replicates Redis, Valkey, Kvrocks or memcached
/// across racks and datacenters.
#[derive(Debug, Parser)]
#[command(name = "dynomite", version, disable_version_flag = true)]
pub(crate) struct Flags {
    /// Configuration file
    #[arg(short = 'c', long, default_value = "/usr/local/etc/dynomite.yml")]
    pub(crate) conf_file: PathBuf,
    /// File with users and TLS keys, read again when it changes [default: access.json beside the
    /// configuration file, if it exists]
    #[arg(long)]
    pub(crate) access_file: Option<PathBuf>,
    /// Check the configuration file and the access file, and exit
    #[arg(short = 't', long)]
    pub(crate) test_conf: bool,
    /// Check that this engine supports a kind of store, and exit
    #[arg(long, value_name = "KIND", value_parser = StoreKind::ALL.map(StoreKind::name))]
    pub(crate) test_store: Option<String>,
    /// Print the names of all statistics and what they count, and exit
    #[arg(short = 'D', long)]
    pub(crate) describe_stats: bool,
    /// Verbosity of the log, 0 (errors) to 11 (everything)
    #[arg(short = 'v', long, default_value_t = 5)]
    pub(crate) verbosity: u8,
    /// Log to this file instead of standard error
    #[arg(short = 'o', long)]
    pub(crate) output: Option<PathBuf>,
    /// Write the process id to this file
    #[arg(short = 'p', long)]
    pub(crate) pid_file: Option<PathBuf>,
    /// Not supported: the process always runs in the foreground
    #[arg(short = 'd', long)]
    pub(crate) daemonize: bool,
    /// Accepted for compatibility, without effect
    #[arg(short = 'm', long)]
    pub(crate) mbuf_size: Option<u64>,
    /// Accepted for compatibility, without effect
    #[arg(short = 'M', long)]
    pub(crate) max_msgs: Option<u64>,
    /// Print the version
    #[arg(short = 'V', long, action = clap::ArgAction::Version)]
    pub(crate) version: Option<bool>,
}

impl Flags {
    pub(crate) fn refuse_daemon(&self) -> anyhow::Result<()> {
        let advice = "let systemd or the container run dynomite in the foreground";
        anyhow::ensure!(!self.daemonize, "-d (daemonize) is not supported: {advice}");
        Ok(())
    }
}
