//! Adds validation rules for amounts of memory, CPU and storage.
//!
//! The rules call as few functions as they can, because the API server limits the estimated cost of
//! a CRD's CEL rules. Kubernetes 1.33 ignores the `maxLength` of a quantity, and charges 0.3% of
//! that limit for each function call on a quantity.

use k8s_openapi::apiextensions_apiserver::pkg::apis::apiextensions::v1::{
    JSONSchemaProps, ValidationRule,
};

use super::schema::{require, rule};

/// The most entries in a container's `requests` or `limits`.
const MAX_RESOURCES: i64 = 8;
/// The longest quantity, characters.
const MAX_QUANTITY: i64 = 32;

/// Adds the rules for the field of a spec at this path.
pub(super) fn constrain(schema: &mut JSONSchemaProps, path: &str) {
    match path {
        ".spec.storage" => require(schema, storage_slip()),
        ".spec.store" | ".spec.dynomite" => refuse_resource_slips(schema, "resources"),
        ".spec.pod" => refuse_resource_slips(schema, "sidecarResources"),
        _ => {}
    }
    match path.rsplit('.').next() {
        Some("resources" | "sidecarResources") => {
            let message = "a request is above its limit, and no pod may have that: lower it in requests, or raise it in limits";
            for resource in ["cpu", "memory"] {
                require(schema, rule(request_fits(resource), message));
            }
        }
        Some("limits" | "requests") => schema.max_properties = Some(MAX_RESOURCES),
        Some("limits{}" | "requests{}") => {
            schema.max_length = Some(MAX_QUANTITY);
            let message = "an amount is a number with a unit of Kubernetes, without a B and without blanks, such as 512Mi or 2Gi of memory, and 500m or 2 of cpu";
            require(schema, rule(is_quantity("self"), message));
        }
        _ => {}
    }
}

fn is_quantity(amount: &str) -> String {
    format!("(type({amount}) == int || isQuantity({amount}))")
}

fn request_fits(resource: &str) -> String {
    let [request, limit] = ["requests", "limits"].map(|list| format!("self.{list}['{resource}']"));
    format!(
        "!(has(self.requests) && has(self.limits) && '{resource}' in self.requests && '{resource}' in self.limits \
         && {} && {} && quantity(string({request})).isGreaterThan(quantity(string({limit}))))",
        is_quantity(&request),
        is_quantity(&limit),
    )
}

/// A valid quantity that is surely a mistake, such as 512m of memory, which is half a byte.
struct Typo<'a> {
    /// The amount's path below the schema that has the rule.
    path: &'a [&'a str],
    /// The amount's name in the message.
    name: &'a str,
    /// A CEL expression: whether the quantity `q` is a typo.
    applies: &'a str,
    /// A CEL expression: whether a ring still works with the mistyped `q`.
    runs: &'a str,
    /// The text after the amount in the message.
    remark: &'a str,
    /// The unit that was probably meant.
    unit: &'a str,
}

impl Typo<'_> {
    /// A rule that rejects an update which introduces the typo. A stored object may keep its typo.
    /// A new object may have it if the ring still works, so that a working manifest can be applied
    /// to another cluster.
    fn rule(&self) -> ValidationRule {
        let Self {
            path,
            name,
            applies,
            runs,
            remark,
            unit,
        } = self;
        let has = |root: &str| {
            let steps = (1..=path.len()).map(|n| format!("has({root}.{})", path[..n].join(".")));
            steps.collect::<Vec<_>>().join(" && ")
        };
        let (has_new, has_old) = (has("self"), has("oldSelf.value()"));
        let field = path.join(".");
        let amount = match path {
            // Read the value with `[]`, because only then does the API server's cost estimate use
            // its maximum size.
            [resources, list, resource] => format!("self.{resources}.{list}['{resource}']"),
            _ => format!("self.{field}"),
        };
        let valid = is_quantity(&amount);
        // Compare with `in`, because its estimated cost is lower. That cost depends on the length
        // of the list, whereas the cost of `==` depends on the length of the text.
        let unchanged = format!("{has_old} && {amount} in [oldSelf.value().{field}]");
        let digits = format!(
            "{amount} == 0 || {amount} == '0' ? dyn(10) : type({amount}) == int ? {amount} : dyn({amount}.find('[0-9.]+'))"
        );
        ValidationRule {
            optional_old_self: Some(true),
            field_path: Some(format!(".{field}")),
            message_expression: Some(format!(
                "'{name} is %s{remark}: did you mean %s{unit}?'.format([{amount}, {digits}])"
            )),
            ..rule(
                format!(
                    "!({has_new}) || !{valid} || [quantity(string({amount}))].all(q, \
                     !({applies}) || (oldSelf.hasValue() ? {unchanged} : {runs}))"
                ),
                format!("{name} needs another unit, such as {unit}"),
            )
        }
    }
}

const TINY: &str = "q.isLessThan(quantity('1Mi'))";
const ZERO: &str = "q.compareTo(quantity('0')) == 0";
const POSITIVE: &str = "q.isGreaterThan(quantity('0'))";

fn storage_slip() -> ValidationRule {
    let typo = Typo {
        path: &["size"],
        name: "storage.size",
        applies: TINY,
        // A ring still works with a tiny size, because provisioners round it up or ignore it.
        runs: POSITIVE,
        remark: ", on which no data fits",
        unit: "Gi",
    };
    typo.rule()
}

fn refuse_resource_slips(schema: &mut JSONSchemaProps, field: &str) {
    let memory_limit = Typo {
        path: &[field, "limits", "memory"],
        name: "limits.memory",
        applies: TINY,
        // A ring still works with a limit of 0, because Kubernetes reads it as no limit.
        runs: ZERO,
        remark: ", less than any program needs",
        unit: "Mi",
    };
    let memory_request = Typo {
        path: &[field, "requests", "memory"],
        name: "requests.memory",
        applies: &format!("{TINY} && !({ZERO})"),
        runs: POSITIVE,
        ..memory_limit
    };
    let cpu_request = Typo {
        path: &[field, "requests", "cpu"],
        name: "requests.cpu",
        applies: "!q.isLessThan(quantity('1k'))",
        runs: "false",
        remark: " CPUs",
        unit: "m",
    };
    let cpu_limit = Typo {
        path: &[field, "limits", "cpu"],
        name: "limits.cpu",
        // A ring works with a huge limit only if it has a request too. Otherwise Kubernetes
        // requests the limit, and the pod cannot be scheduled.
        runs: &format!("has(self.{field}.requests) && has(self.{field}.requests.cpu)"),
        ..cpu_request
    };
    for typo in [memory_limit, memory_request, cpu_request, cpu_limit] {
        require(schema, typo.rule());
    }
}
