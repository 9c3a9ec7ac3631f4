//! Builds the client's reply to a meta command from a store's reply.

use bytes::{BufMut as _, Bytes, BytesMut};

use super::meta::Verb;
use super::reply::{first_line, is_error, items};
use super::words;

/// The reply format that a client's meta command asks for.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MetaForm {
    verb: Verb,
    /// The key and the letters of the flags, as the client has sent them.
    key: Vec<u8>,
    letters: Vec<u8>,
    opaque: Vec<u8>,
}

impl MetaForm {
    pub(super) fn new(verb: Verb, key: &[u8], flags: &[&[u8]]) -> Self {
        let opaque = flags.iter().find_map(|flag| flag.strip_prefix(b"O"));
        Self {
            verb,
            key: key.to_vec(),
            letters: flags.iter().map(|flag| flag[0]).collect(),
            opaque: opaque.unwrap_or_default().to_vec(),
        }
    }

    /// Converts the store's reply to a meta command or to `get`. The result is empty if `q`
    /// suppresses it, and `None` if the store's reply is malformed.
    pub fn answer(&self, reply: &Bytes) -> Option<Bytes> {
        if is_error(reply) {
            return Some(reply.clone());
        }
        let line = first_line(reply)?;
        let word = |index| words(line).nth(index);
        let returned = |letter| {
            words(line)
                .skip(1)
                .find_map(|it| it.strip_prefix(&[letter]))
        };
        Some(match word(0)? {
            b"END" => self.compose(b"EN", None, |_| None),
            b"VALUE" => {
                let of_hit = |letter| match letter {
                    b'f' => word(2),
                    b's' => word(3),
                    _ => None,
                };
                if self.has(b'v') {
                    self.compose(b"VA", Some((word(3)?, items(reply).next()?.data)), of_hit)
                } else {
                    self.compose(b"HD", None, of_hit)
                }
            }
            b"VA" => self.compose(b"VA", Some((word(1)?, &reply[line.len()..])), returned),
            code => self.compose(code, None, returned),
        })
    }

    fn has(&self, letter: u8) -> bool {
        self.letters.contains(&letter)
    }

    /// Builds a reply with the return code `code`, and the flags that the client asked for. `value`
    /// has the value's size as digits, and its data. `returned` looks up what the store returned
    /// for a flag.
    fn compose<'a>(
        &'a self,
        code: &[u8],
        value: Option<(&[u8], &[u8])>,
        returned: impl Fn(u8) -> Option<&'a [u8]>,
    ) -> Bytes {
        let is_usual = match self.verb {
            Verb::Get => code == b"EN",
            _ => matches!(code, b"HD" | b"VA"),
        };
        if is_usual && self.has(b'q') {
            return Bytes::new();
        }
        let (size, data) = value.unwrap_or_default();
        let mut out = BytesMut::with_capacity(self.key.len() + data.len() + 128);
        out.put_slice(code);
        if value.is_some() {
            out.put_u8(b' ');
            out.put_slice(size);
        }
        // Also pass on the flags `Z`, `X` and `W`. A store adds them unasked, to say which client
        // should recache the item.
        for &letter in self.letters.iter().chain(b"ZXW") {
            let token = match letter {
                b'k' => Some(&self.key[..]),
                b'O' => Some(&self.opaque[..]),
                _ => returned(letter),
            };
            if let Some(token) = token {
                out.put_slice(&[b' ', letter]);
                out.put_slice(token);
            }
            if letter == b'k' && self.has(b'b') {
                out.put_slice(b" b");
            }
        }
        out.put_slice(b"\r\n");
        out.put_slice(data);
        out.freeze()
    }
}
