//! Defines the operator's flags. Each can also be set by an environment variable.

use std::net::SocketAddr;

use clap::{Parser, ValueEnum};

/// Runs Dynomite rings on Kubernetes.
#[derive(Clone, Debug, Parser)]
#[command(version, about)]
pub struct Options {
    /// The namespaces to watch, separated by commas; all when absent. If you list namespaces, the
    /// operator needs only Roles and reads no Kubernetes nodes.
    #[arg(long, env = "OPERATOR_NAMESPACES", value_delimiter = ',')]
    pub namespaces: Vec<String>,
    /// Whether the operator may read Kubernetes nodes. Applies only when it watches all namespaces.
    #[arg(long, env = "OPERATOR_WATCH_NODES", default_value_t = true, action = clap::ArgAction::Set)]
    pub watch_nodes: bool,
    /// The image of the sidecar. Set it to the operator's own image.
    #[arg(long, env = "OPERATOR_IMAGE", default_value = "")]
    pub image: String,
    /// The image of the engine for clusters that do not set one; the operator's own image when
    /// absent.
    #[arg(long, env = "OPERATOR_ENGINE_IMAGE")]
    pub engine_image: Option<String>,
    /// The `imagePullPolicy` of the sidecar's and the engine's images.
    #[arg(long, env = "OPERATOR_IMAGE_PULL_POLICY")]
    pub image_pull_policy: Option<PullPolicy>,
    /// Where `/metrics`, `/livez` and `/readyz` are served.
    #[arg(long, env = "OPERATOR_METRICS_ADDR", default_value = "[::]:8080")]
    pub metrics_addr: SocketAddr,
    /// Whether only the holder of a Lease acts. Needed for more than one replica.
    #[arg(long, env = "OPERATOR_LEADER_ELECT", default_value_t = true, action = clap::ArgAction::Set)]
    pub leader_elect: bool,
    /// The namespace of the Lease; the operator's own when absent.
    #[arg(long, env = "OPERATOR_LEASE_NAMESPACE")]
    pub lease_namespace: Option<String>,
    /// The name of the Lease. Operators that run in one namespace and serve different
    /// namespaces need different names.
    #[arg(long, env = "OPERATOR_LEASE_NAME", default_value = "dynomite-operator")]
    pub lease_name: String,
    /// This process' name in the Lease and in Events; the host name when absent.
    #[arg(long, env = "POD_NAME")]
    pub identity: Option<String>,
    /// The log format.
    #[arg(long, env = "OPERATOR_LOG_FORMAT", value_enum, default_value = "text")]
    pub log_format: LogFormat,
    /// The log level, or a filter such as `info,dynomite_operator=debug`.
    #[arg(long, env = "OPERATOR_LOG_LEVEL", default_value = "info")]
    pub log_level: String,
}

/// The log format.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum LogFormat {
    /// Human-readable text.
    Text,
    /// One JSON object per line.
    Json,
}

/// `imagePullPolicy` as Kubernetes writes it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
#[value(rename_all = "PascalCase")]
pub enum PullPolicy {
    /// Pulled at each start.
    Always,
    /// Pulled if the Kubernetes node does not have the image.
    IfNotPresent,
    /// Never pulled.
    Never,
}

impl PullPolicy {
    /// The value of `imagePullPolicy`.
    pub fn name(self) -> &'static str {
        match self {
            Self::Always => "Always",
            Self::IfNotPresent => "IfNotPresent",
            Self::Never => "Never",
        }
    }
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory;

    use super::*;

    #[test]
    fn the_flags_fit_together() {
        Options::command().debug_assert();
        let options = Options::parse_from([
            "dynomite-operator",
            "--namespaces",
            "a,b",
            "--image-pull-policy",
            "IfNotPresent",
        ]);
        assert_eq!(options.namespaces, ["a", "b"]);
        assert_eq!(options.image_pull_policy, Some(PullPolicy::IfNotPresent));
    }
}
