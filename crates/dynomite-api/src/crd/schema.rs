//! Helpers that walk a CRD schema and add validation rules to it.

use k8s_openapi::apiextensions_apiserver::pkg::apis::apiextensions::v1::{
    JSONSchemaProps, JSONSchemaPropsOrArray, JSONSchemaPropsOrBool, ValidationRule,
};

use super::DynomiteClusterSpec;

/// A field that conflicts with a feature. Both the schema and the operator check it.
pub(super) struct Conflict {
    /// Whether the spec has the conflict, in CEL.
    pub(super) cel: &'static str,
    pub(super) is_in: fn(&DynomiteClusterSpec) -> bool,
    pub(super) message: &'static str,
}

/// Visits a schema and all schemas below it, each with its path.
///
/// `[]` stands for the elements of a list and `{}` for the values of a map, as in
/// `.spec.racks[].nodeSelector{}`.
pub(super) fn visit(
    schema: &mut JSONSchemaProps,
    path: &str,
    visitor: &mut impl FnMut(&mut JSONSchemaProps, &str),
) {
    visitor(schema, path);
    for (name, property) in schema.properties.iter_mut().flatten() {
        visit(property, &format!("{path}.{name}"), visitor);
    }
    if let Some(JSONSchemaPropsOrArray::Schema(item)) = &mut schema.items {
        visit(item, &format!("{path}[]"), visitor);
    }
    if let Some(JSONSchemaPropsOrBool::Schema(value)) = &mut schema.additional_properties {
        visit(value, &format!("{path}{{}}"), visitor);
    }
}

/// A CEL rule, with the message for a value that breaks the rule.
pub(super) fn rule(rule: impl Into<String>, message: impl Into<String>) -> ValidationRule {
    ValidationRule {
        rule: rule.into(),
        message: Some(message.into()),
        ..ValidationRule::default()
    }
}

/// A CEL rule that is also checked when an object is created. `oldSelf` is an optional value in it,
/// so the rule can demand more of a new object or field than of a stored one.
pub(super) fn rule_for_new(cel: impl Into<String>, message: impl Into<String>) -> ValidationRule {
    ValidationRule {
        optional_old_self: Some(true),
        ..rule(cel, message)
    }
}

/// Adds a rule to a schema.
pub(super) fn require(schema: &mut JSONSchemaProps, rule: ValidationRule) {
    let rules = schema.x_kubernetes_validations.get_or_insert_default();
    rules.push(rule);
}
