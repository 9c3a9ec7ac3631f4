//! Checks whether a new pod fits into the `ResourceQuota`s when it replaces another pod. The old
//! pod's usage counts as free.

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::{PodSpec, ResourceQuota};
use k8s_openapi::apimachinery::pkg::api::resource::Quantity;

use super::amounts::{AmountKind, amounts, parsed};
use super::{Obstacle, field_of};
use crate::helpers::quantity::{self, NANO};

#[derive(Clone, Debug, Default, PartialEq)]
pub struct QuotaSeen {
    pub name: String,
    pub hard: BTreeMap<String, Quantity>,
    pub used: BTreeMap<String, Quantity>,
}

impl QuotaSeen {
    /// Reads a quota that applies to all pods; `None` for a quota with scopes.
    pub fn of(quota: &ResourceQuota) -> Option<Self> {
        let spec = quota.spec.as_ref()?;
        let scopes = spec.scopes.iter().flatten();
        let partial = scopes.count() > 0 || spec.scope_selector.is_some();
        let status = quota.status.clone().unwrap_or_default();
        (!partial).then(|| Self {
            name: quota.metadata.name.clone().unwrap_or_default(),
            hard: spec.hard.clone().unwrap_or_default(),
            used: status.used.unwrap_or_default(),
        })
    }

    /// Parses the API server's refusal: `exceeded quota: NAME, requested: a=1,b=2, used: a=1,b=1,
    /// limited: a=1,b=2`.
    fn refusing(message: &str) -> Option<(Self, BTreeMap<String, Quantity>)> {
        let (_, rest) = message.split_once("exceeded quota: ")?;
        let (name, rest) = rest.split_once(", requested: ")?;
        let (requested, rest) = rest.split_once(", used: ")?;
        let (used, hard) = rest.split_once(", limited: ")?;
        let list = |text: &str| -> BTreeMap<String, Quantity> {
            let pairs = text
                .split(',')
                .filter_map(|pair| pair.trim().split_once('='));
            pairs
                .map(|(key, value)| (key.to_owned(), Quantity(value.to_owned())))
                .collect()
        };
        let quota = Self {
            name: name.to_owned(),
            hard: list(hard),
            used: list(used),
        };
        Some((quota, list(requested)))
    }

    /// Why the new pod would exceed the quota, even after the old pod (`goes`) is deleted.
    fn exceeded(&self, requested: &BTreeMap<String, i128>, goes: &PodSpec) -> Option<Obstacle> {
        let (name, hard, asked) = self.hard.iter().find_map(|(name, hard)| {
            let asked = *requested.get(name)?;
            let used = self
                .used
                .get(name)
                .and_then(|used| quantity::parse(&used.0));
            let after = used.unwrap_or(0) - usage(goes, name) + asked;
            // Check even a new pod that is no larger than the old pod, because the quota may have
            // been lowered below its current usage.
            (asked > 0 && after > quantity::parse(&hard.0)?).then_some((name, hard, asked))
        })?;
        let field = match name.strip_prefix("limits.") {
            Some(resource) => format!("limits.{resource}"),
            None => format!("requests.{}", name.trim_start_matches("requests.")),
        };
        let why = format!(
            "ResourceQuota {} allows {name} of {} in this namespace, and the pod needs {} of it",
            self.name,
            hard.0,
            words(name, asked)
        );
        let remedy = if name.ends_with("pods") {
            format!("Raise ResourceQuota {}", self.name)
        } else {
            format!(
                "Ask for less in spec.store.resources.{field}, or raise ResourceQuota {}",
                self.name
            )
        };
        Some(Obstacle::new(why, remedy))
    }
}

/// A sentence that says how to fix a quota's refusal.
///
/// A quota also refuses containers that do not state an amount: `must specify limits.cpu for:
/// dynomite,store; limits.memory for: sidecar`.
pub fn quota_remedy(message: &str) -> String {
    let Some((_, demands)) = message.split_once("must specify ") else {
        return "Raise the ResourceQuota or ask for less".to_owned();
    };
    let fields = demands.split(';').map(|demand| {
        let all = (demand, "dynomite,sidecar,store");
        let (amount, containers) = demand.split_once(" for: ").unwrap_or(all);
        let amount = amount.trim();
        // In a quota, `cpu` is short for `requests.cpu`.
        let list = if amount.contains('.') {
            ""
        } else {
            "requests."
        };
        let fields: Vec<_> = containers
            .split(',')
            .map(|name| field_of(name.trim()))
            .collect();
        format!("{list}{amount} in {}", fields.join(", "))
    });
    format!(
        "Set {}, or give the namespace a LimitRange with defaults",
        fields.collect::<Vec<_>>().join(" and ")
    )
}

/// Whether the new pod (`comes`), which a quota has refused, would still be refused after the old
/// pod (`goes`) is deleted. The API server reports only the first exceeded quota, so the quotas in
/// `others` are checked too.
pub(super) fn refuses(
    message: &str,
    goes: &PodSpec,
    comes: &PodSpec,
    others: &[QuotaSeen],
) -> Option<Obstacle> {
    let Some((first, requested)) = QuotaSeen::refusing(message) else {
        return Some(Obstacle::new(message, quota_remedy(message)));
    };
    first.exceeded(&parsed(Some(&requested)), goes).or_else(|| {
        let mut others = others.iter().filter(|other| other.name != first.name);
        others.find_map(|other| {
            let asks = other
                .hard
                .keys()
                .map(|name| (name.clone(), usage(comes, name)));
            other.exceeded(&asks.collect(), goes)
        })
    })
}

/// A pod's usage of one quota resource.
pub(super) fn usage(pod: &PodSpec, counted: &str) -> i128 {
    if matches!(counted, "pods" | "count/pods") {
        return NANO;
    }
    let (of, resource) = match counted.split_once('.') {
        Some(("limits", resource)) => (AmountKind::Limits, resource),
        Some(("requests", resource)) => (AmountKind::Requests, resource),
        _ if matches!(counted, "cpu" | "memory" | "ephemeral-storage") => {
            (AmountKind::Requests, counted)
        }
        _ => return 0,
    };
    amounts(pod, of).get(resource).copied().unwrap_or(0)
}

/// Formats an amount as in a manifest, such as `500m` or `2Gi`.
pub(super) fn words(name: &str, amount: i128) -> String {
    let whole = amount / NANO;
    if name.ends_with("cpu") {
        return format!("{}m", amount / (NANO / 1000));
    }
    match whole >> 20 {
        0 => whole.to_string(),
        mebibytes if mebibytes % 1024 == 0 => format!("{}Gi", mebibytes >> 10),
        mebibytes => format!("{mebibytes}Mi"),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn pod(memory: &str) -> PodSpec {
        let store = json!({"name": "store", "resources": {"limits": {"memory": memory}}});
        serde_json::from_value(json!({"containers": [store]})).expect("a spec")
    }

    fn quota(name: &str, counted: &str, hard: &str, used: &str) -> QuotaSeen {
        let list =
            |amount: &str| BTreeMap::from([(counted.to_owned(), Quantity(amount.to_owned()))]);
        QuotaSeen {
            name: name.to_owned(),
            hard: list(hard),
            used: list(used),
        }
    }

    #[test]
    fn the_usage_of_the_old_pod_counts_as_free() {
        let said = |requested: &str, used: &str, hard: &str| {
            format!("exceeded quota: q, requested: {requested}, used: {used}, limited: {hard}")
        };
        let memory = |amount: &str| format!("requests.memory={amount}");
        for (message, goes, comes, refused) in [
            (said("pods=1", "pods=3", "pods=3"), "1Gi", "2Gi", false),
            // Three pods of 160 MiB, of which one is replaced by a larger pod.
            (
                said(&memory("2Gi"), &memory("480Mi"), &memory("1Gi")),
                "160Mi",
                "2Gi",
                true,
            ),
            (
                said(&memory("500Mi"), &memory("900Mi"), &memory("1Gi")),
                "400Mi",
                "500Mi",
                false,
            ),
            // The quota was lowered below its usage. The remaining pods use 800 MiB, and 400 more
            // do not fit.
            (
                said(&memory("400Mi"), &memory("1200Mi"), &memory("1Gi")),
                "400Mi",
                "400Mi",
                true,
            ),
            (
                "failed quota: q: must specify limits.cpu".to_owned(),
                "1Gi",
                "1Gi",
                true,
            ),
        ] {
            let found = refuses(&message, &pod(goes), &pod(comes), &[]);
            assert_eq!(found.is_some(), refused, "{message}: {found:?}");
        }
    }

    #[test]
    fn a_quota_behind_the_first_refuses_too() {
        let message = "exceeded quota: few, requested: pods=1, used: pods=3, limited: pods=3";
        let memory = quota("small", "limits.memory", "1Gi", "480Mi");
        let others = [quota("few", "pods", "3", "3"), memory];
        let (old, new) = (pod("160Mi"), pod("2Gi"));
        let found = refuses(message, &old, &new, &others).expect("it is refused");
        assert_eq!(
            found.why,
            "ResourceQuota small allows limits.memory of 1Gi in this namespace, and the pod needs 2Gi of it"
        );
        assert!(found.remedy.contains("spec.store.resources.limits.memory"));
        assert_eq!(refuses(message, &old, &old, &others), None);
    }
}
