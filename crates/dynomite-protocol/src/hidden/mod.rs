//! Wraps users' data and secrets in types that keep them from reaching a log or a report by
//! accident.
//!
//! - [`Hidden`] holds a key, a value, a store's reply or a secret. It cannot be printed or serialised
//!   directly, so a search for `reveal` finds every place that exposes the content.
//! - [`Gist`] is a store's reply or log line with users' data redacted.

mod gist;
mod vocabulary;

use std::fmt;

use bytes::Bytes;

pub use self::gist::Gist;

/// How many bytes of a key or a reply `Hidden::start_of` keeps. This is enough for the whole name
/// of nearly every key.
const KEPT_BYTES: usize = 1024;

/// A wrapper for a key, a value, a store's reply or a secret. It cannot be printed, so this does
/// not compile:
///
/// ```compile_fail
/// let password = dynomite_protocol::hidden::Hidden::from("secret");
/// let message = format!("{password}");
/// ```
#[derive(Clone, Default, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Deserialize), serde(transparent))]
pub struct Hidden<T = String>(T);

impl<T> Hidden<T> {
    pub fn new(content: T) -> Self {
        Self(content)
    }
}

impl<T: std::ops::Deref> Hidden<T> {
    pub fn reveal(&self) -> &T::Target {
        &self.0
    }
}

impl Hidden<Bytes> {
    /// Copies the start of a key or a reply, so that it can be looked up later. Unlike a slice, the
    /// copy does not keep a receive buffer alive.
    pub fn start_of(bytes: &[u8]) -> Self {
        Self(Bytes::copy_from_slice(
            &bytes[..bytes.len().min(KEPT_BYTES)],
        ))
    }
}

impl<T: Into<String>> From<T> for Hidden {
    fn from(text: T) -> Self {
        Self(text.into())
    }
}

impl<T> fmt::Debug for Hidden<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("(hidden)")
    }
}

/// Serialises a secret, for a field with `#[serde(serialize_with = "revealed")]`.
#[cfg(feature = "serde")]
pub fn revealed<S: serde::Serializer>(secret: &Hidden, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_str(secret.reveal())
}

/// Like [`revealed`], for an optional secret.
#[cfg(feature = "serde")]
pub fn revealed_if_any<S: serde::Serializer>(
    secret: &Option<Hidden>,
    serializer: S,
) -> Result<S::Ok, S::Error> {
    serde::Serialize::serialize(&secret.as_ref().map(Hidden::reveal), serializer)
}

/// Like [`revealed`], for a list of secrets.
#[cfg(feature = "serde")]
pub fn all_revealed<S: serde::Serializer>(
    secrets: &[Hidden],
    serializer: S,
) -> Result<S::Ok, S::Error> {
    serializer.collect_seq(secrets.iter().map(Hidden::reveal))
}

/// The text of a serde error without the value that it quotes, which may be a key or a password.
pub fn without_value(error: &impl fmt::Display) -> String {
    let text = error.to_string();
    let quote = ["invalid type: ", "invalid value: "]
        .into_iter()
        .filter_map(|words| text.find(words))
        .min();
    let Some(start) = quote else {
        return text;
    };
    let end = text.rfind(", expected ").filter(|end| *end > start);
    let rest = end.map_or("", |end| &text[end..]);
    format!("{}a value of the wrong type{rest}", &text[..start])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn debug_output_has_no_content() {
        let both = (Hidden::from("canary"), Hidden::new(b"canary".to_vec()));
        assert_eq!(format!("{both:?}"), "((hidden), (hidden))");
    }

    #[test]
    fn a_parser_error_keeps_its_place_and_loses_the_value() {
        for value in ["canary", "'canary, expected canary'", "-77", "0.5"] {
            let text = format!("port: {value}");
            let error = serde_yaml::from_str::<std::collections::BTreeMap<String, u16>>(&text);
            assert_eq!(
                without_value(&error.unwrap_err()),
                "port: a value of the wrong type, expected u16 at line 1 column 7"
            );
        }
        assert_eq!(without_value(&"missing field `a`"), "missing field `a`");
    }
}
