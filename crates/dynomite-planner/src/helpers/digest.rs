//! Short digests of values, for annotations and for comparing requests.

use dynomite_snapshot::sha256::Sha256;
use serde::Serialize;

/// A digest of anything that serialises: 32 hexadecimal digits.
pub fn digest(value: &impl Serialize) -> String {
    // Ignoring the error is safe, because Kubernetes objects, strings and string maps always
    // serialise.
    let bytes = serde_json::to_vec(value).unwrap_or_default();
    let mut text = Sha256::of(&bytes).to_string();
    text.truncate(32);
    text
}
