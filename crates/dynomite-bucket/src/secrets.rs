//! Removes secrets from the text of an error. Storages and proxies echo URLs and headers, often in
//! another encoding.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;

use dynomite_api::contract::{Provider, StoreCredentials, without_url_secrets};
use url::form_urlencoded;

use crate::bucket::ENTRY_CA;

const HIDDEN: &str = "***";

/// The minimum length of a secret that is redacted. Shorter values would match ordinary text, and
/// garble every message.
const LENGTH_MIN: usize = 6;

/// The labels, in lower case, that precede a credential in a query string or a header. These
/// credentials are derived or rotated, so their values are not known here.
const LABELS: [&str; 8] = [
    "sig=",
    "signature=",
    "credential=",
    "token=",
    "security-token:",
    "authorization: basic ",
    "authorization: bearer ",
    "authorization: sharedkey ",
];

/// The prefixes of a JSON web token, a Google access token, and a temporary AWS key ID.
const SHAPES: [&str; 3] = ["eyJ", "ya29.", "ASIA"];

/// The values that no message may quote, the longest first. The type deliberately has no `Debug`.
#[derive(Clone, Default)]
pub(crate) struct Secrets(Arc<[String]>);

impl Secrets {
    /// Collects the values to redact from the backup store's Secret, and from the query string of
    /// its endpoint URL.
    pub(crate) fn new(entries: &BTreeMap<String, String>, provider: &Provider) -> Self {
        let public = [ENTRY_CA, StoreCredentials::PROXY_USERNAME];
        let hidden = entries
            .iter()
            .filter(|(key, _)| !public.contains(&key.as_str()));
        let query = provider
            .endpoint()
            .and_then(|url| url.reveal().split_once('?'));
        let given = hidden.map(|(_, value)| value.trim());
        let mut values = Vec::new();
        for value in given.chain(query.map(|(_, query)| query)) {
            values.push(value.to_owned());
            // Redact each query parameter separately too. An Azure shared access signature is a
            // query string, and the storage may echo just one of its parameters.
            let parameters = form_urlencoded::parse(value.as_bytes());
            values.extend(parameters.map(|(_, value)| value.into_owned()));
        }
        values.retain(|value| value.len() >= LENGTH_MIN);
        let encode = |value: &String| form_urlencoded::byte_serialize(value.as_bytes()).collect();
        let encoded: Vec<String> = values.iter().map(encode).collect();
        values.extend(encoded);
        values.sort_by_key(|value| Reverse(value.len()));
        Self(values.into())
    }

    pub(crate) fn remove_from(&self, text: &str) -> String {
        let mut text = text.to_owned();
        for secret in self.0.iter() {
            text = text.replace(secret.as_str(), HIDDEN);
        }
        for label in LABELS {
            text = hide(&text, &text.to_ascii_lowercase(), label, label.len());
        }
        for shape in SHAPES {
            text = hide(&text, &text, shape, 0);
        }
        without_url_secrets(&text)
    }
}

/// Redacts one word at each occurrence of `mark` in `text`. The word starts `kept` bytes after the
/// start of the occurrence. `searched` is `text` converted to the letter case of `mark`, and is
/// used to find the occurrences.
fn hide(text: &str, searched: &str, mark: &str, kept: usize) -> String {
    let of_word = |c: char| c.is_ascii_alphanumeric() || "-_.~%+/=:".contains(c);
    let (mut clean, mut done) = (String::new(), 0);
    while let Some(found) = searched[done..].find(mark) {
        let start = done + found + kept;
        let word = text[start..].trim_start_matches(' ');
        let rest = word.trim_start_matches(of_word);
        clean.push_str(&text[done..start]);
        if rest.len() < word.len() {
            clean.push_str(HIDDEN);
        }
        done = text.len() - rest.len();
    }
    clean + &text[done..]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_echo_in_any_form_loses_its_secret_and_keeps_the_cause() {
        let entries = [
            ("AWS_SECRET_ACCESS_KEY", "hush-hush/key+1"),
            ("AZURE_STORAGE_SAS_TOKEN", "?sp=rw&sig=hush-hush%2Bsas"),
        ];
        let entries = entries.map(|(key, value)| (key.to_owned(), value.to_owned()));
        let provider = Provider::Google {
            bucket: "b".to_owned(),
            endpoint: Some("https://h/?pass=hush-hush-query".into()),
        };
        let secrets = Secrets::new(&entries.into(), &provider);
        for echo in [
            "hush-hush/key+1",
            "hush-hush%2Fkey%2B1",
            "hush-hush+sas",
            "/b/x?pass=hush-hush-query",
            "https://u:hush-hush@h/x?other=hush-hush",
            "/x?X-Amz-Credential=hush-hush%2F2026&X-Amz-Signature=hush-hush",
            "x-amz-security-token: hush-hush/+=",
            "Proxy-Authorization: Basic hush-hush==",
            "Authorization: SharedKey account:hush-hush",
            "ya29.hush-hush",
            "ASIAhush-hush",
        ] {
            let clean = secrets.remove_from(&format!("größer: {echo} is refused"));
            let keeps_cause = clean.starts_with("größer: ") && clean.ends_with(" is refused");
            assert!(keeps_cause && !clean.contains("hush"), "{clean}");
        }
    }
}
