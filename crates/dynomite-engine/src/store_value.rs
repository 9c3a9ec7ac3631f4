//! Reads RESP3 on the connections where a store reports changes of keys.

use bytes::Bytes;

/// As much of a RESP3 value as the engine needs.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum StoreValue {
    Text(Bytes),
    Number(usize),
    Error(Bytes),
    List(Vec<StoreValue>),
    Push(Vec<StoreValue>),
    Other,
}

/// Takes a value from the front of `rest`; `None` if it is not complete.
pub(crate) fn value(rest: &mut &[u8]) -> Option<StoreValue> {
    let end = rest.iter().position(|&byte| byte == b'\n')?;
    let (line, after) = rest.split_at(end + 1);
    let (kind, text) = (line[0], line[1..].trim_ascii_end());
    let number = String::from_utf8_lossy(text).parse::<usize>().ok();
    *rest = after;
    let mut values = |count: usize| (0..count).map(|_| value(rest)).collect::<Option<Vec<_>>>();
    Some(match (kind, number) {
        (b':', Some(number)) => StoreValue::Number(number),
        (b'-', _) => StoreValue::Error(Bytes::copy_from_slice(text)),
        (b'*' | b'~', Some(count)) => StoreValue::List(values(count)?),
        (b'%', Some(count)) => StoreValue::List(values(count.saturating_mul(2))?),
        (b'>', Some(count)) => StoreValue::Push(values(count)?),
        (b'$' | b'=', Some(length)) => {
            let (text, after) = rest.split_at_checked(length.saturating_add(2))?;
            *rest = after;
            StoreValue::Text(Bytes::copy_from_slice(&text[..length]))
        }
        _ => StoreValue::Other,
    })
}
