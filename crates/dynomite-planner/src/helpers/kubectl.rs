//! The `kubectl` commands that messages suggest, ready to paste.

pub(crate) fn annotate(kind: &str, name: &str, namespace: &str, key: &str, value: &str) -> String {
    format!("kubectl annotate {kind} {name} --namespace {namespace} --overwrite {key}={value}")
}
