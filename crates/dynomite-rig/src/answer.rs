//! Parses RESP2 and RESP3 replies for tests. An [`Answer`] keeps the exact RESP types, and a
//! [`Reply`] is a simplified value.

use std::fmt;
use std::io::{self, BufRead};

/// The prefix byte of each RESP type.
const KINDS: [&str; 13] = [
    "+", "-", ":", "$", "*", "=", "~", ">", "%", "_", ",", "#", "(",
];

/// A reply with its exact RESP types. It is displayed like `+OK`, `$-1` or `*[:1 "text"]`.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Answer {
    /// The prefix byte of the RESP type, or `$-1` or `*-1` for a RESP2 null.
    ///
    /// It is empty for a key-value pair of a map. It is also empty for a line without a prefix, which
    /// occurs when a store's error message contains a line break.
    kind: &'static str,
    text: Vec<u8>,
    /// The elements of an aggregate type. In a map, each element is a key-value pair.
    elements: Vec<Answer>,
}

impl Answer {
    fn new(kind: &'static str, text: Vec<u8>, elements: Vec<Self>) -> Self {
        Self {
            kind,
            text,
            elements,
        }
    }

    /// Parses without the engine's code, so that a bug in the engine's parser cannot go unnoticed.
    pub(crate) fn read(from: &mut impl BufRead) -> io::Result<Self> {
        let mut line = Vec::new();
        if from.read_until(b'\n', &mut line)? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        let line = line
            .strip_suffix(b"\r\n")
            .ok_or(io::ErrorKind::InvalidData)?;
        let kind = KINDS.into_iter().find(|it| line.starts_with(it.as_bytes()));
        let kind = kind.unwrap_or_default();
        let rest = &line[kind.len()..];
        let length = str::from_utf8(rest).ok().and_then(|it| it.parse().ok());
        let mut next = || Self::read(from);
        let elements: io::Result<_> = match (kind, length) {
            ("$" | "=", Some(length)) => {
                let mut text = vec![0; length + 2];
                from.read_exact(&mut text)?;
                text.truncate(length);
                return Ok(Self::new(kind, text, Vec::new()));
            }
            ("*" | "~" | ">", Some(length)) => (0..length).map(|_| next()).collect(),
            ("%", Some(length)) => {
                let pair = |_| Ok(Self::new("", Vec::new(), vec![next()?, next()?]));
                (0..length).map(pair).collect()
            }
            ("$", None) if rest == b"-1" => return Ok(Self::new("$-1", Vec::new(), Vec::new())),
            ("*", None) if rest == b"-1" => return Ok(Self::new("*-1", Vec::new(), Vec::new())),
            _ => return Ok(Self::new(kind, rest.to_vec(), Vec::new())),
        };
        Ok(Self::new(kind, Vec::new(), elements?))
    }

    /// The bytes of a bulk string.
    #[track_caller]
    pub fn into_bytes(self) -> Vec<u8> {
        assert!(matches!(self.kind, "$" | "="), "not a string: {self}");
        self.text
    }

    pub fn elements(&self) -> &[Self] {
        &self.elements
    }

    pub fn error(&self) -> Option<std::borrow::Cow<'_, str>> {
        (self.kind == "-").then(|| String::from_utf8_lossy(&self.text))
    }

    /// The same answer with the elements in a fixed order.
    #[must_use]
    pub fn sorted(mut self) -> Self {
        self.elements.sort();
        self
    }

    /// The same answer without its text, so that only the RESP types and the numbers of elements
    /// remain.
    #[must_use]
    pub fn shape(self) -> Self {
        let elements = self.elements.into_iter().map(Self::shape).collect();
        Self::new(self.kind, Vec::new(), elements)
    }

    /// The same answer reduced to its outermost RESP type, without text or elements.
    #[must_use]
    pub fn outline(&self) -> Self {
        Self::new(self.kind, Vec::new(), Vec::new())
    }

    /// The same answer with its error messages removed, so that errors compare equal whatever their
    /// text.
    #[must_use]
    pub fn without_wording(self) -> Self {
        if self.kind == "-" {
            return self.outline();
        }
        let elements = self.elements.into_iter().map(Self::without_wording);
        Self::new(self.kind, self.text, elements.collect())
    }
}

impl fmt::Display for Answer {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (kind, text) = (self.kind, String::from_utf8_lossy(&self.text));
        let elements = || {
            self.elements
                .iter()
                .map(Self::to_string)
                .collect::<Vec<_>>()
                .join(" ")
        };
        match kind {
            "$" | "=" => write!(out, "{}\"{text}\"", kind.trim_matches('$')),
            "*" | "~" | ">" | "%" => write!(out, "{kind}[{}]", elements()),
            _ => write!(out, "{kind}{text}{}", elements()),
        }
    }
}

/// Shows every byte, and escapes those that are not printable.
impl fmt::Debug for Answer {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{}{}", self.kind, self.text.escape_ascii())?;
        if !self.elements.is_empty() {
            self.elements.fmt(out)?;
        }
        Ok(())
    }
}

/// Extracts the quoted strings from a formatted answer such as `*["a" "b"]`.
pub fn strings(answer: &str) -> Vec<String> {
    let quoted = answer.split('"').skip(1).step_by(2);
    quoted.map(str::to_owned).collect()
}

/// A simplified RESP2 reply. A simple string and a bulk string both become `Text`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Reply {
    Nil,
    Text(String),
    Number(i64),
    List(Vec<Reply>),
    Error(String),
}

impl Reply {
    pub fn of(text: &str) -> Self {
        Self::Text(text.to_owned())
    }

    /// The text of a string or a number; empty for nil.
    #[track_caller]
    pub fn text(&self) -> String {
        match self {
            Self::Nil => String::new(),
            Self::Text(text) => text.clone(),
            Self::Number(number) => number.to_string(),
            other => panic!("not a string: {other:?}"),
        }
    }

    #[track_caller]
    pub fn list(&self) -> &[Self] {
        match self {
            Self::List(list) => list,
            other => panic!("not a list: {other:?}"),
        }
    }

    #[track_caller]
    pub fn texts(&self) -> Vec<String> {
        self.list().iter().map(Self::text).collect()
    }
}

impl From<Answer> for Reply {
    fn from(answer: Answer) -> Self {
        let text = String::from_utf8(answer.text);
        let text = text.unwrap_or_else(|it| it.as_bytes().escape_ascii().to_string());
        match answer.kind {
            "+" | "$" => Self::Text(text),
            "-" => Self::Error(text),
            // Keep a number as text if it does not fit into `i64`, because Kvrocks also returns
            // unsigned 64-bit numbers.
            ":" => text.parse().map_or(Self::Text(text), Self::Number),
            "$-1" | "*-1" => Self::Nil,
            "*" => Self::List(answer.elements.into_iter().map(Self::from).collect()),
            kind => panic!("not a reply in RESP2: {kind}{text}"),
        }
    }
}
