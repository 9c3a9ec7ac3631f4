//! Encodes replies and requests in RESP.

use bytes::{BufMut, Bytes, BytesMut};

pub const OK: Bytes = Bytes::from_static(b"+OK\r\n");

/// Writes a number in decimal at the end of `buffer`, and returns those digits.
pub(crate) fn digits(mut number: u64, buffer: &mut [u8; 20]) -> &[u8] {
    let mut at = buffer.len();
    loop {
        at -= 1;
        buffer[at] = b'0' + (number % 10) as u8;
        number /= 10;
        if number == 0 {
            return &buffer[at..];
        }
    }
}

fn header(out: &mut BytesMut, kind: u8, number: i64) {
    out.put_u8(kind);
    if number < 0 {
        out.put_u8(b'-');
    }
    out.put_slice(digits(number.unsigned_abs(), &mut [0; 20]));
    out.put_slice(b"\r\n");
}

fn count(length: usize) -> i64 {
    i64::try_from(length).unwrap_or(i64::MAX)
}

pub fn array(out: &mut BytesMut, length: usize) {
    header(out, b'*', count(length));
}

/// Appends the header line of a RESP3 aggregate. `kind` is its type byte, such as `>` for a push or
/// `%` for a map.
pub fn aggregate(out: &mut BytesMut, kind: u8, length: usize) {
    header(out, kind, count(length));
}

pub fn strings<T: AsRef<[u8]>>(out: &mut BytesMut, strings: impl IntoIterator<Item = T>) {
    let strings: Vec<T> = strings.into_iter().collect();
    array(out, strings.len());
    for string in strings {
        bulk(out, string.as_ref());
    }
}

pub fn strings_reply<T: AsRef<[u8]>>(elements: impl IntoIterator<Item = T>) -> Bytes {
    let mut out = BytesMut::new();
    strings(&mut out, elements);
    out.freeze()
}

/// Appends the header line of a bulk string. The caller must append the string's bytes and CR LF.
pub fn bulk_head(out: &mut BytesMut, length: usize) {
    header(out, b'$', count(length));
}

pub fn bulk(out: &mut BytesMut, bytes: &[u8]) {
    bulk_head(out, bytes.len());
    out.put_slice(bytes);
    out.put_slice(b"\r\n");
}

pub fn integer(out: &mut BytesMut, number: i64) {
    header(out, b':', number);
}

pub fn integer_reply(number: i64) -> Bytes {
    let mut out = BytesMut::with_capacity(16);
    integer(&mut out, number);
    out.freeze()
}

pub fn bulk_reply(bytes: &[u8]) -> Bytes {
    let mut out = BytesMut::with_capacity(bytes.len() + 16);
    bulk(&mut out, bytes);
    out.freeze()
}

/// A status reply. CR and LF in the text become spaces, so that untrusted text cannot forge a
/// second reply.
pub fn status_reply(text: &str) -> Bytes {
    line(b'+', text)
}

/// An error reply; `text` begins with its code, such as `ERR`.
pub fn error_reply(text: &str) -> Bytes {
    line(b'-', text)
}

fn line(kind: u8, text: &str) -> Bytes {
    let mut out = BytesMut::with_capacity(text.len() + 3);
    out.put_u8(kind);
    for byte in text.bytes() {
        out.put_u8(if matches!(byte, b'\r' | b'\n') {
            b' '
        } else {
            byte
        });
    }
    out.put_slice(b"\r\n");
    out.freeze()
}
