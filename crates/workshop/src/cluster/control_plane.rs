//! Sets up the test cluster's control plane: its certificates, etcd, the API server, the controller
//! manager, the scheduler and the volume provisioner.

use std::fs;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::PathBuf;

use anyhow::Result;

use super::locations::{API_PORT, Layout, NODES};
use super::pki::{Authority, Subject};
use super::programs::Programs;
use super::supervisor::Component;
use crate::workspace;

const AUDIT_POLICY: &str = include_str!("../../config/audit-policy.yaml");

/// The name of the volume provisioner, both as a supervised process and as a client of the API
/// server.
pub(super) const VOLUMES: &str = "local-volumes";
pub(super) const API_SERVER: &str = "kube-apiserver";

/// Writes every certificate and kubeconfig. The user's kubeconfig points to `port` on
/// the host's loopback.
pub(super) fn write_credentials(layout: &Layout, port: u16) -> Result<()> {
    let authority = Authority::create(&layout.pki())?;
    authority.signing_key("tokens")?;
    authority.issue(
        API_SERVER,
        &Subject {
            common_name: API_SERVER,
            names: &[
                "kubernetes",
                "kubernetes.default",
                "kubernetes.default.svc",
                "kubernetes.default.svc.cluster.local",
                "localhost",
            ],
            addresses: &[
                IpAddr::V4(Ipv4Addr::LOCALHOST),
                layout.family().control_plane(),
                layout.family().api_service(),
            ],
            ..Subject::default()
        },
    )?;
    issue_clients(&authority, layout)?;
    let context = format!("embedded-{}", layout.name());
    let outside = format!("https://127.0.0.1:{port}");
    authority.kubeconfig("admin", &context, &outside, &layout.kubeconfig())?;
    fs::write(
        layout.resolv_conf(),
        format!(
            "nameserver {}\n\
             search default.svc.cluster.local svc.cluster.local cluster.local\n\
             options ndots:5\n",
            layout.family().dns_service()
        ),
    )?;
    Ok(())
}

/// Writes certificates and kubeconfigs for the API server's clients inside the cluster.
fn issue_clients(authority: &Authority, layout: &Layout) -> Result<()> {
    let pki = layout.pki();
    let inside = format!(
        "https://{}",
        SocketAddr::new(layout.family().control_plane(), API_PORT)
    );
    let clients = [
        ("admin", "admin", Some("system:masters")),
        (
            "kube-controller-manager",
            "system:kube-controller-manager",
            None,
        ),
        ("kube-scheduler", "system:kube-scheduler", None),
        ("kube-proxy", "system:kube-proxy", None),
        // The provisioner writes volumes and the status of claims, which needs administrator
        // permissions.
        (VOLUMES, "dynomite:local-volumes", Some("system:masters")),
    ];
    for (name, common_name, organization) in clients {
        authority.issue(
            name,
            &Subject {
                common_name,
                organization,
                ..Subject::default()
            },
        )?;
        let to = pki.join(format!("{name}.kubeconfig"));
        authority.kubeconfig(name, "inside", &inside, &to)?;
    }
    for node in NODES {
        let name = format!("{}-kubelet", node.name);
        authority.issue(
            &name,
            &Subject {
                common_name: &format!("system:node:{}", node.name),
                organization: Some("system:nodes"),
                names: &[node.name],
                addresses: &[layout.family().node(node)],
            },
        )?;
        let to = pki.join(format!("{name}.kubeconfig"));
        authority.kubeconfig(&name, "inside", &inside, &to)?;
    }
    Ok(())
}

/// Describes how to run etcd and the API server, which must start before the other programs.
pub(super) fn api(layout: &Layout, programs: &Programs) -> Result<[Component; 2]> {
    let policy = layout.pki().join("audit-policy.yaml");
    fs::write(&policy, AUDIT_POLICY)?;
    let pki = layout.pki().display().to_string();
    let state = layout.state().display().to_string();
    let etcd = arguments(&[
        ("data-dir", &format!("{state}/etcd")),
        // The cluster does not survive a crash of the machine anyway, so etcd need not fsync.
        ("unsafe-no-fsync", "true"),
        ("listen-client-urls", "http://127.0.0.1:2379"),
        ("advertise-client-urls", "http://127.0.0.1:2379"),
        ("listen-peer-urls", "http://127.0.0.1:2380"),
        ("log-level", "warn"),
    ]);
    let server = arguments(&[
        ("etcd-servers", "http://127.0.0.1:2379"),
        (
            "advertise-address",
            &layout.family().control_plane().to_string(),
        ),
        ("secure-port", &API_PORT.to_string()),
        ("tls-cert-file", &format!("{pki}/{API_SERVER}.crt")),
        ("tls-private-key-file", &format!("{pki}/{API_SERVER}.key")),
        ("client-ca-file", &format!("{pki}/ca.crt")),
        ("service-account-key-file", &format!("{pki}/tokens.pub")),
        (
            "service-account-signing-key-file",
            &format!("{pki}/tokens.key"),
        ),
        (
            "service-account-issuer",
            "https://kubernetes.default.svc.cluster.local",
        ),
        ("service-cluster-ip-range", &layout.family().services()),
        ("authorization-mode", "Node,RBAC"),
        ("enable-admission-plugins", "NodeRestriction"),
        ("kubelet-client-certificate", &format!("{pki}/admin.crt")),
        ("kubelet-client-key", &format!("{pki}/admin.key")),
        ("kubelet-certificate-authority", &format!("{pki}/ca.crt")),
        // Make the API server reach kubelets by IP address. Node names are not in DNS, so `kubectl
        // logs` and `kubectl exec` would fail otherwise.
        ("kubelet-preferred-address-types", "InternalIP"),
        ("allow-privileged", "true"),
        // Turn off API Priority and Fairness, because it adds latency to every request, and no
        // client here floods the server.
        ("enable-priority-and-fairness", "false"),
        ("profiling", "false"),
        ("audit-policy-file", &policy.display().to_string()),
        ("audit-log-path", &layout.audit().display().to_string()),
        ("audit-log-maxsize", "200"),
        ("audit-log-maxbackup", "1"),
    ]);
    Ok([
        component(layout, "etcd", programs.etcd.clone(), etcd),
        component(layout, API_SERVER, programs.kubernetes(API_SERVER), server),
    ])
}

/// Describes how to run the controller manager and the scheduler.
pub(super) fn controllers(layout: &Layout, programs: &Programs) -> Vec<Component> {
    let pki = layout.pki().display().to_string();
    let controller = |name: &str, more: &[(&str, &str)]| {
        let kubeconfig = format!("{pki}/{name}.kubeconfig");
        let mut all = vec![("kubeconfig", kubeconfig.as_str())];
        all.extend(more);
        component(layout, name, programs.kubernetes(name), arguments(&all))
    };
    vec![
        controller(
            "kube-controller-manager",
            &[
                ("cluster-cidr", &layout.family().pods()),
                // Disable the controller for the older Endpoints to save CPU time. Everything here
                // reads EndpointSlices.
                ("controllers", "*,-endpoints-controller"),
                ("allocate-node-cidrs", "false"),
                ("root-ca-file", &format!("{pki}/ca.crt")),
                (
                    "service-account-private-key-file",
                    &format!("{pki}/tokens.key"),
                ),
                ("use-service-account-credentials", "true"),
                ("service-cluster-ip-range", &layout.family().services()),
                ("leader-elect", "false"),
                // Shorten the grace period. Together with the kubelet's short lease, it lets
                // Kubernetes notice a dead node in 16 s instead of 50 s.
                ("node-monitor-grace-period", "16s"),
                ("node-monitor-period", "2s"),
                ("kube-api-qps", "200"),
                ("kube-api-burst", "400"),
                ("profiling", "false"),
            ],
        ),
        controller(
            "kube-scheduler",
            &[("leader-elect", "false"), ("profiling", "false")],
        ),
    ]
}

/// Describes how to run the volume provisioner, which is a subcommand of this program.
pub(super) fn volumes(layout: &Layout) -> Result<Component> {
    let arguments = ["cluster", "--name", layout.name(), "volumes"].map(str::to_owned);
    let program = workspace::this_program()?;
    Ok(component(layout, VOLUMES, program, arguments.into()))
}

fn component(layout: &Layout, name: &str, program: PathBuf, arguments: Vec<String>) -> Component {
    Component {
        name: name.to_owned(),
        program,
        arguments,
        network: None,
        own_directory: None,
        group: group(layout),
    }
}

/// The name of the control plane's cgroup. The nodes have separate cgroups.
pub(super) fn group(layout: &Layout) -> String {
    format!("{}/control-plane", layout.cgroup())
}

/// Formats each pair as `--name=value`.
pub(super) fn arguments(pairs: &[(&str, &str)]) -> Vec<String> {
    pairs
        .iter()
        .map(|(name, value)| format!("--{name}={value}"))
        .collect()
}
