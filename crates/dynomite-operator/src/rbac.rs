//! Lists the minimal RBAC permissions that the operator needs. Tests check the Kubernetes manifests
//! and the Helm chart against this list.

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RuleScope {
    /// In every namespace that the operator manages: a `ClusterRole` in cluster mode, or one Role
    /// per namespace in namespaced mode.
    Served,
    /// In the operator's own namespace: always a Role.
    Own,
    /// On the whole cluster: cluster mode only.
    Cluster,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Rule {
    pub place: RuleScope,
    /// API group; empty for the core group.
    pub group: &'static str,
    pub resources: &'static [&'static str],
    pub verbs: &'static [&'static str],
    pub why: &'static str,
}

/// Exactly the permissions that the operator needs.
pub const RULES: &[Rule] = &[
    Rule {
        place: RuleScope::Served,
        group: "dynomite.io",
        resources: &["dynomiteclusters"],
        verbs: &["list", "watch", "patch"],
        why: "the resources themselves, and their finalizer",
    },
    Rule {
        place: RuleScope::Served,
        group: "dynomite.io",
        resources: &["dynomiteclusters/status"],
        verbs: &["patch"],
        why: "their status",
    },
    Rule {
        place: RuleScope::Served,
        group: "dynomite.io",
        resources: &["dynomiteclusters/finalizers"],
        verbs: &["update"],
        why: "owner references that block deletion, where the API server enforces it",
    },
    Rule {
        place: RuleScope::Served,
        group: "dynomite.io",
        resources: &["dynomitebackups", "dynomiterestores"],
        verbs: &["get", "list", "watch", "create", "patch", "delete"],
        why: "backups and restores by schedule, annotation and retention, and their finalizers",
    },
    Rule {
        place: RuleScope::Served,
        group: "dynomite.io",
        resources: &["dynomitebackups/status", "dynomiterestores/status"],
        verbs: &["patch"],
        why: "their status",
    },
    Rule {
        place: RuleScope::Served,
        group: "apps",
        resources: &["statefulsets"],
        verbs: &["get", "list", "watch", "create", "patch", "delete"],
        why: "racks",
    },
    Rule {
        place: RuleScope::Served,
        group: "",
        resources: &["services", "configmaps"],
        verbs: &["get", "list", "watch", "create", "patch", "delete"],
        why: "Services for the nodes, token records",
    },
    Rule {
        place: RuleScope::Served,
        group: "policy",
        resources: &["poddisruptionbudgets"],
        verbs: &["get", "list", "watch", "create", "patch", "delete"],
        why: "how many nodes may be evicted",
    },
    Rule {
        place: RuleScope::Served,
        group: "",
        resources: &["persistentvolumeclaims"],
        verbs: &["list", "watch", "patch", "delete"],
        why: "token annotations and volume expansion; deletion with retention Delete, or of a node that is replaced",
    },
    Rule {
        place: RuleScope::Served,
        group: "",
        resources: &["pods"],
        verbs: &["list", "watch", "create", "patch", "delete"],
        why: "rolling changes, one pod at a time; pods of Kubernetes nodes that are gone; the \
              pod that loads a backup to verify it; dry runs of replacement pods; \
              removing annotations that have been handled",
    },
    Rule {
        place: RuleScope::Served,
        group: "",
        resources: &["pods/resize"],
        verbs: &["patch"],
        why: "CPU and memory of a running pod",
    },
    Rule {
        place: RuleScope::Served,
        group: "",
        resources: &["pods/eviction"],
        verbs: &["create"],
        why: "evicting serving pods within their disruption budgets",
    },
    Rule {
        place: RuleScope::Served,
        group: "",
        resources: &["resourcequotas"],
        verbs: &["list"],
        why: "whether a pod that a quota refuses would fit once the old pod is deleted",
    },
    Rule {
        place: RuleScope::Served,
        group: "",
        resources: &["secrets"],
        verbs: &["get", "create", "patch", "delete"],
        why: "certificates, passwords, and credentials of backup stores, by name; never listed or watched",
    },
    Rule {
        place: RuleScope::Served,
        group: "networking.k8s.io",
        resources: &["networkpolicies"],
        verbs: &["get", "create", "patch", "delete"],
        why: "spec.networkPolicy",
    },
    Rule {
        place: RuleScope::Served,
        group: "cert-manager.io",
        resources: &["certificates"],
        verbs: &["get", "create", "patch", "delete"],
        why: "spec.tls.issuerRef",
    },
    Rule {
        place: RuleScope::Served,
        group: "",
        resources: &["events"],
        verbs: &["list"],
        why: "why pods cannot be created or started, and why claims get no volume",
    },
    Rule {
        place: RuleScope::Served,
        group: "events.k8s.io",
        resources: &["events"],
        verbs: &["create", "patch"],
        why: "reporting changes",
    },
    Rule {
        place: RuleScope::Own,
        group: "coordination.k8s.io",
        resources: &["leases"],
        verbs: &["get", "create", "update"],
        why: "leader election",
    },
    Rule {
        place: RuleScope::Cluster,
        group: "",
        resources: &["nodes"],
        verbs: &["list", "watch"],
        why: "zones, which nodes are schedulable, and which are gone",
    },
    Rule {
        place: RuleScope::Cluster,
        group: "",
        resources: &["persistentvolumes"],
        verbs: &["get"],
        why: "whether a volume is bound to a Kubernetes node that is gone",
    },
];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nothing_is_granted_by_wildcard_and_secrets_are_read_by_name_only() {
        for rule in RULES {
            let words = || rule.resources.iter().chain(rule.verbs);
            assert!(words().all(|word| *word != "*"), "{rule:?}");
            if rule.resources.contains(&"secrets") {
                assert!(!rule.verbs.contains(&"list") && !rule.verbs.contains(&"watch"));
            }
            let dangerous = ["escalate", "bind", "impersonate"];
            assert!(!rule.verbs.iter().any(|verb| dangerous.contains(verb)));
        }
    }
}
