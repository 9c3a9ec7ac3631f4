//! Defines the flags that say how to reach the Kubernetes cluster. The plugin passes most of them
//! on to kubectl.

use std::path::PathBuf;
use std::time::Duration;

use clap::{Arg, ArgAction, ArgMatches, Args, FromArgMatches};
use tokio::process::Command;

use crate::arguments::{duration, name};

/// kubectl's global flags that take a value.
const OPTIONS: &str = "as-group as-uid as-user-extra cache-dir certificate-authority \
    client-certificate client-key cluster kuberc password server tls-server-name token user \
    username v vmodule";
/// kubectl's global flags that need no value.
const SWITCHES: &str =
    "disable-compression insecure-skip-tls-verify match-server-version warnings-as-errors";

#[derive(Args, Clone)]
#[command(next_help_heading = "Connection (`kubectl options` lists further flags)")]
pub(crate) struct Connection {
    /// The ring's namespace [default: the context's namespace]
    #[arg(short, long, global = true, value_parser = name)]
    pub namespace: Option<String>,
    /// The context of the kubeconfig
    #[arg(long, global = true)]
    pub context: Option<String>,
    /// The kubeconfig file
    #[arg(long, global = true, value_name = "FILE")]
    pub kubeconfig: Option<PathBuf>,
    /// The user to impersonate
    #[arg(long = "as", global = true, value_name = "USER")]
    pub impersonated: Option<String>,
    /// How long the API server or a store may take to answer; 0 is no limit [default: 30s]
    #[arg(long, global = true, value_parser = time_limit, value_name = "TIME")]
    pub request_timeout: Option<Duration>,
    /// How long to wait for a node's metrics before they are shown as unknown
    #[arg(long, global = true, default_value = "2s", value_parser = duration, value_name = "TIME")]
    pub node_timeout: Duration,
    #[command(flatten)]
    further: FurtherFlags,
}

impl Connection {
    /// The connection settings for another kubeconfig context. They omit any server and credentials
    /// given on the command line, because those are not meant for another cluster.
    pub(crate) fn in_context(&self, context: &str) -> Self {
        let mut other = self.clone();
        other.context = Some(context.to_owned());
        let stays = |flag: &str| flag.starts_with("as-") || flag == "kuberc";
        other.further.0.retain(|(flag, _)| stays(flag));
        other
    }

    pub(crate) fn needs_kubectl(&self) -> bool {
        !self.further.0.is_empty()
    }

    /// Builds a kubectl command that uses the same cluster and user as the plugin.
    pub(crate) fn kubectl(&self) -> Command {
        let mut command =
            Command::new(std::env::var_os("KUBECTL_PATH").unwrap_or_else(|| "kubectl".into()));
        if let Some(file) = &self.kubeconfig {
            command.arg("--kubeconfig").arg(file);
        }
        command.args(self.context.iter().map(|it| format!("--context={it}")));
        command.args(self.impersonated.iter().map(|it| format!("--as={it}")));
        for (flag, value) in &self.further.0 {
            command.arg(format!("--{flag}={value}"));
        }
        command
    }
}

/// The flags from [`OPTIONS`] and [`SWITCHES`] that the user gave, with their values. They are
/// passed on to kubectl.
#[derive(Clone)]
struct FurtherFlags(Vec<(&'static str, String)>);

impl Args for FurtherFlags {
    fn augment_args(command: clap::Command) -> clap::Command {
        let option = |name: &'static str| {
            let flag = Arg::new(name).long(name).action(ArgAction::Append);
            flag.global(true).hide(true).short(match name {
                "server" => Some('s'),
                "v" => Some('v'),
                _ => None,
            })
        };
        let switch = |name| {
            let flag = option(name).num_args(0..=1).require_equals(true);
            flag.default_missing_value("true")
        };
        command
            .args(OPTIONS.split(' ').map(option))
            .args(SWITCHES.split(' ').map(switch))
    }

    fn augment_args_for_update(command: clap::Command) -> clap::Command {
        Self::augment_args(command)
    }
}

impl FromArgMatches for FurtherFlags {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let flags = OPTIONS.split(' ').chain(SWITCHES.split(' '));
        let given = flags.flat_map(|flag| {
            let values = matches.get_many::<String>(flag).into_iter().flatten();
            values.map(move |value| (flag, value.clone()))
        });
        Ok(Self(given.collect()))
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        *self = Self::from_arg_matches(matches)?;
        Ok(())
    }
}

/// Parses `--request-timeout`. As in kubectl, a number without a unit counts seconds, and zero
/// means no limit.
fn time_limit(text: &str) -> Result<Duration, &'static str> {
    let seconds = text.parse().map(Duration::from_secs);
    let limit = seconds.or_else(|_| duration(text))?;
    Ok(if limit.is_zero() {
        Duration::MAX
    } else {
        limit
    })
}

#[cfg(test)]
mod tests {
    use clap::Parser as _;

    use crate::arguments::Arguments;

    #[test]
    fn another_context_gets_the_impersonation_but_no_server_or_credentials() {
        let words = "dynomite status -s a --token b --user c --insecure-skip-tls-verify --as d --as-group e";
        let connection = Arguments::parse_from(words.split(' ')).connection;
        let kubectl = connection.in_context("far").kubectl();
        let flags: Vec<_> = kubectl.as_std().get_args().collect();
        assert_eq!(flags, ["--context=far", "--as=d", "--as-group=e"]);
    }
}
