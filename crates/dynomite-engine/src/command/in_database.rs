//! Wraps a request for a database other than 0, so that the request carries its database number:
//!
//! ```text
//!   dyno_database <the client's database number, as one byte> <the request, or a transaction's block>
//! ```
//!
//! No store knows this command. So if an engine forwards the wrapper without unpacking it, the
//! store executes nothing.

use bytes::{BufMut as _, Bytes, BytesMut};
use dynomite_protocol::database::Database;
use dynomite_protocol::resp::write;

const HEAD: &[u8] = b"*3\r\n$13\r\ndyno_database\r\n$1\r\n";

/// Wraps a request for `database`. A request for database 0 is returned unchanged.
pub(crate) fn in_database(database: Database, request: Bytes) -> Bytes {
    if database.is_zero() {
        return request;
    }
    let mut out = BytesMut::with_capacity(request.len() + 64);
    out.put_slice(HEAD);
    out.put_slice(&[database.number(), b'\r', b'\n']);
    write::bulk(&mut out, &request);
    out.freeze()
}

/// The reverse of [`in_database`].
#[inline]
pub(crate) fn split_database(payload: &[u8]) -> (Database, &[u8]) {
    let unpacked = payload.strip_prefix(HEAD).and_then(|rest| {
        let (number, rest) = rest.strip_suffix(b"\r\n")?.split_first()?;
        let request = rest.splitn(3, |&byte| byte == b'\n').nth(2)?;
        let database = Database::new(*number).filter(|it| !it.is_zero())?;
        Some((database, request))
    });
    unpacked.unwrap_or((Database::ZERO, payload))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_request_comes_out_with_its_database() {
        let request = write::strings_reply(["GET", "a\r\nb"]);
        for database in Database::all() {
            let payload = in_database(database, request.clone());
            assert_eq!(split_database(&payload), (database, &request[..]));
        }
    }
}
