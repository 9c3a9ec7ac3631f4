//! Describes the RESP3 types of an answer, and rewrites a RESP2 answer to those types.

use std::fmt;

use bytes::{Bytes, BytesMut};
use dynomite_protocol::resp::{reply, write};

/// How a RESP2 value becomes a RESP3 value.
pub(crate) enum Form {
    /// Unchanged, except for nulls.
    Plain,
    Double,
    /// A string becomes a verbatim string.
    Text,
    List(&'static Form),
    Set(&'static Form),
    /// A list becomes a set if it is empty, as the subcommands in `COMMAND INFO` do.
    ListOrEmptySet(&'static Form),
    /// A list in which each position has its own conversion. Further elements are treated as
    /// `Plain`.
    Tuple(&'static [&'static Form]),
    /// A list whose last element is converted with the given `Form`.
    EndsWith(&'static Form),
    /// A flat list of names and values becomes a list of pairs. The given `Form` converts each
    /// value.
    Pairs(&'static Form),
    /// A flat list of names and values becomes a map. The given `Form` converts each value.
    Map(&'static Form),
    /// Like `Map`, but each listed name has its own `Form` for its value. Other values are treated
    /// as `Plain`.
    Record(&'static [(&'static str, &'static Form)]),
    /// A list of pairs becomes a map.
    MapOfPairs,
    /// 1 becomes true, and 0 becomes false. -1 also becomes false; Redis' Bloom module returns it
    /// for a full filter.
    Boolean,
    /// Any value becomes the only element of a list.
    Wrapped,
    /// A list of one value becomes a map, with this name for that value.
    Named(&'static str),
    /// JSON text with a number, or with a list of numbers and nulls, becomes a list.
    JsonNumbers,
}

/// Forms may be recursive, so `PartialEq` compares addresses and `Debug` prints only the variant.
impl PartialEq for Form {
    fn eq(&self, other: &Self) -> bool {
        std::ptr::eq(self, other)
    }
}

impl Eq for Form {}

impl fmt::Debug for Form {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        std::mem::discriminant(self).fmt(out)
    }
}

impl Form {
    pub(super) fn write(&self, out: &mut BytesMut, value: &Bytes) {
        let start = out.len();
        if self.write_if_it_fits(out, value).is_none() {
            out.truncate(start);
            write_plain(out, value);
        }
    }

    fn write_if_it_fits(&self, out: &mut BytesMut, value: &Bytes) -> Option<()> {
        let elements = || reply::elements(value);
        let even = || elements().filter(|elements| elements.len().is_multiple_of(2));
        match self {
            Self::Plain => return None,
            Self::Double => {
                let digits = any_string(value)?;
                out.extend_from_slice(b",");
                out.extend_from_slice(digits);
                out.extend_from_slice(b"\r\n");
            }
            Self::Text => {
                let start = out.len();
                write::bulk(out, &[b"txt:", string(value)?].concat());
                out[start] = b'=';
            }
            Self::List(form) => sequence(out, b'*', &elements()?, |_| form),
            Self::Set(form) => sequence(out, b'~', &elements()?, |_| form),
            Self::ListOrEmptySet(form) => {
                let elements = elements()?;
                let kind = if elements.is_empty() { b'~' } else { b'*' };
                sequence(out, kind, &elements, |_| form);
            }
            Self::Tuple(forms) => {
                let form_at = |at| forms.get(at).copied().unwrap_or(&Self::Plain);
                sequence(out, b'*', &elements()?, form_at);
            }
            Self::EndsWith(form) => {
                let elements = elements()?;
                let last = elements.len().checked_sub(1)?;
                let form_at = |at| if at == last { *form } else { &Self::Plain };
                sequence(out, b'*', &elements, form_at);
            }
            Self::Pairs(form) => {
                let elements = even()?;
                write::array(out, elements.len() / 2);
                for pair in elements.as_chunks::<2>().0 {
                    write::array(out, 2);
                    write_plain(out, &pair[0]);
                    form.write(out, &pair[1]);
                }
            }
            Self::Map(form) => map(out, &even()?, |_| form),
            Self::Record(fields) => map(out, &even()?, |name| {
                let name = any_string(name).unwrap_or_default();
                let field = fields.iter().find(|field| field.0.as_bytes() == name);
                field.map_or(&Self::Plain, |field| field.1)
            }),
            Self::MapOfPairs => {
                let pairs = elements()?;
                write::aggregate(out, b'%', pairs.len());
                for pair in &pairs {
                    let pair = reply::elements(pair).filter(|pair| pair.len() == 2)?;
                    write_plain(out, &pair[0]);
                    write_plain(out, &pair[1]);
                }
            }
            _ => return self.write_for_module(out, value),
        }
        Some(())
    }

    fn write_for_module(&self, out: &mut BytesMut, value: &Bytes) -> Option<()> {
        match (self, &value[..]) {
            (Self::Boolean, b":0\r\n" | b":-1\r\n") => out.extend_from_slice(b"#f\r\n"),
            (Self::Boolean, b":1\r\n") => out.extend_from_slice(b"#t\r\n"),
            (Self::Wrapped, _) if !reply::is_error(value) => {
                sequence(out, b'*', std::slice::from_ref(value), |_| &Self::Plain);
            }
            (Self::Named(name), _) => {
                out.extend_from_slice(format!("%1\r\n+{name}\r\n").as_bytes());
                write_plain(out, reply::elements(value)?.first()?);
            }
            (Self::JsonNumbers, _) => {
                let text = str::from_utf8(string(value)?)
                    .ok()?
                    .trim_matches(['[', ']']);
                write::array(out, text.split_terminator(',').count());
                for number in text.split_terminator(',') {
                    let line = match number.parse::<i64>() {
                        Ok(_) => [":", number, "\r\n"],
                        Err(_) if number == "null" => ["_", "", "\r\n"],
                        Err(_) => [",", number, "\r\n"],
                    };
                    out.extend_from_slice(line.concat().as_bytes());
                }
            }
            _ => return None,
        }
        Some(())
    }
}

/// The content of a bulk string; `None` for a null and for other types.
fn string(value: &[u8]) -> Option<&[u8]> {
    let rest = value.strip_prefix(b"$")?;
    let start = 1 + rest.iter().position(|&byte| byte == b'\n')?;
    rest.get(start..)?.strip_suffix(b"\r\n")
}

/// The content of a bulk string or a simple string. Modules use both for names and numbers.
fn any_string(value: &[u8]) -> Option<&[u8]> {
    string(value).or_else(|| value.strip_prefix(b"+")?.strip_suffix(b"\r\n"))
}

/// Whether a value may contain a null. False positives are possible, because a string within a list
/// can look like a null.
pub(super) fn has_null(answer: &[u8]) -> bool {
    if !answer.starts_with(b"*") {
        return answer == b"$-1\r\n";
    }
    answer
        .windows(5)
        .any(|window| window == b"$-1\r\n" || window == b"*-1\r\n")
}

fn write_plain(out: &mut BytesMut, value: &Bytes) {
    if !has_null(value) {
        return out.extend_from_slice(value);
    }
    for piece in reply::pieces(value) {
        match piece {
            b"$-1\r\n" | b"*-1\r\n" => out.extend_from_slice(b"_\r\n"),
            _ => out.extend_from_slice(piece),
        }
    }
}

fn sequence(
    out: &mut BytesMut,
    kind: u8,
    elements: &[Bytes],
    form_at: impl Fn(usize) -> &'static Form,
) {
    write::aggregate(out, kind, elements.len());
    for (at, element) in elements.iter().enumerate() {
        form_at(at).write(out, element);
    }
}

fn map(out: &mut BytesMut, elements: &[Bytes], form_of: impl Fn(&Bytes) -> &'static Form) {
    write::aggregate(out, b'%', elements.len() / 2);
    for pair in elements.as_chunks::<2>().0 {
        write_plain(out, &pair[0]);
        form_of(&pair[0]).write(out, &pair[1]);
    }
}
