//! Keeps the secrets in URLs out of logs and statuses. A URL from the spec may have a login before
//! the host, or a signature in the query.

use std::fmt;

use serde::{Deserialize, Serialize};

/// The URL of a service, which may contain secrets. So it has no `Display`, and `Debug` prints only
/// its [public](Self::public) part.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct ServiceUrl(String);

impl ServiceUrl {
    /// The URL for requests. It keeps its query, which a service may need. It has no login, because
    /// our HTTP client never sends one.
    #[must_use]
    pub fn for_requests(&self) -> Self {
        let (scheme, rest) = around_login(&self.0);
        Self(format!("{scheme}{rest}"))
    }

    /// The URL without login, query and fragment.
    #[must_use]
    pub fn public(&self) -> Self {
        let (scheme, rest) = around_login(&self.0);
        let mut shown = before(rest, &['?', '#']);
        if shown.contains('@') {
            // Drop the path too, because it may be part of a password with a slash, as in
            // `user:12/34@host`.
            shown = before(shown, &['/']);
        }
        Self(format!("{scheme}{shown}"))
    }

    /// Whether the URL has more than its [public](Self::public) part.
    pub fn has_secret(&self) -> bool {
        self.public() != *self
    }

    /// The whole URL, including any secrets.
    pub fn reveal(&self) -> &str {
        &self.0
    }
}

impl<T: Into<String>> From<T> for ServiceUrl {
    fn from(text: T) -> Self {
        Self(text.into())
    }
}

impl fmt::Debug for ServiceUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.public().0.fmt(f)
    }
}

/// Removes the login, query and fragment from every URL in a text, like [`ServiceUrl::public`].
pub fn without_url_secrets(text: &str) -> String {
    let ends_url = |c: char| c.is_whitespace() || c == '`';
    let clean = |word: &str| {
        let url = word.strip_suffix(ends_url).unwrap_or(word);
        if !url.contains("://") {
            return word.to_owned();
        }
        ServiceUrl::from(url).public().0 + &word[url.len()..]
    };
    text.split_inclusive(ends_url).map(clean).collect()
}

/// Splits a URL into its scheme (with `://`) and everything after the login. The login is dropped.
fn around_login(text: &str) -> (&str, &str) {
    let (scheme, rest) = text.split_at(text.find("://").map_or(0, |at| at + "://".len()));
    let authority = before(rest, &['/', '?', '#']);
    let host = authority.rsplit('@').next().unwrap_or_default();
    let port = host.rsplit_once(':').map(|(_, port)| port);
    let is_host = port.is_none_or(|port| port.ends_with(']') || port.parse::<u16>().is_ok());
    // If the authority does not end in a valid host and port, look for the `@` in the whole rest of
    // the URL. Users often do not escape a password, so a `/`, `?` or `#` in it may have cut the
    // authority short.
    let with_login = if is_host { authority } else { rest };
    (
        scheme,
        &rest[with_login.rfind('@').map_or(0, |at| at + 1)..],
    )
}

fn before<'a>(text: &'a str, ends: &[char]) -> &'a str {
    text.split(ends).next().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn requests_lose_the_login_and_people_lose_the_query_too() {
        for (given, for_requests, public) in [
            ("https://h:9000/a", "https://h:9000/a", "https://h:9000/a"),
            ("http://[::1]/a", "http://[::1]/a", "http://[::1]/a"),
            ("http://u:hush-hush@h", "http://h", "http://h"),
            (
                "http://hush-hush@[::1]:9",
                "http://[::1]:9",
                "http://[::1]:9",
            ),
            ("http://u:hush-hush@x@h/a", "http://h/a", "http://h/a"),
            ("http://u:hush-hush/x+y@h", "http://h", "http://h"),
            ("http://u:/hush-hush@h", "http://h", "http://h"),
            ("http://u:hush-hush?x#y@h", "http://h", "http://h"),
            ("u:hush-hush@h:3128", "h:3128", "h:3128"),
            (
                "http://h:1/hush-hush@a",
                "http://h:1/hush-hush@a",
                "http://h:1",
            ),
            (
                "https://h/?sig=hush-hush",
                "https://h/?sig=hush-hush",
                "https://h/",
            ),
            (
                "https://h?a=@hush-hush",
                "https://h?a=@hush-hush",
                "https://h",
            ),
            ("https://h#hush-hush", "https://h#hush-hush", "https://h"),
        ] {
            let url = ServiceUrl::from(given);
            assert_eq!(url.for_requests().reveal(), for_requests);
            assert_eq!(url.public().reveal(), public);
            assert_eq!(url.has_secret(), given != public, "{given}");
            assert_eq!(format!("{url:?}"), format!("{public:?}"));
        }
    }

    #[test]
    fn a_text_keeps_all_but_the_secrets_of_its_urls() {
        let text = "endpoint `s3://u:hush-hush/@h` is wrong? See http://h/a?sig=hush-hush or me@h";
        let clean = "endpoint `s3://h` is wrong? See http://h/a or me@h";
        assert_eq!(without_url_secrets(text), clean);
    }
}
