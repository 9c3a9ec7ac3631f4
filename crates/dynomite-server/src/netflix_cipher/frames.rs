//! Splits a stream of the peer protocol into messages, encrypted or not.

use bytes::{Bytes, BytesMut};
use dynomite_protocol::dnode::{HeaderParser, Kind, RawHeader};
use dynomite_protocol::limits::MAX_REPLY;
use dynomite_protocol::resp::ReplyParser;

use super::CipherError;

/// The size limit for a message's payload. It is the largest reply, plus the AES padding that this
/// reply needs with the smallest buffer size.
pub(super) const MAX_PAYLOAD: usize = MAX_REPLY + MAX_REPLY / 16;

/// Whether a message of this kind has a payload. The header's length cannot be trusted for that,
/// because the gossip messages of Netflix's Dynomite announce a payload that they never send.
pub(super) fn has_payload(kind: Kind) -> bool {
    !matches!(kind, Kind::Numbers | Kind::Other(_))
}

#[derive(Default)]
pub(super) struct Frames {
    buffer: BytesMut,
    headers: HeaderParser,
    resp: ReplyParser,
}

impl Frames {
    pub(super) fn push(&mut self, bytes: &[u8]) {
        self.buffer.extend_from_slice(bytes);
    }

    pub(super) fn take_rest(&mut self) -> BytesMut {
        std::mem::take(&mut self.buffer)
    }

    /// The next header, once it has arrived.
    pub(super) fn header(&mut self) -> Result<Option<RawHeader>, CipherError> {
        if self.buffer.is_empty() {
            // Free the buffer, so that an idle connection holds no memory.
            self.buffer = BytesMut::new();
        }
        Ok(self.headers.parse_raw(&mut self.buffer)?)
    }

    /// The payload after `header`, once it has arrived.
    pub(super) fn payload(&mut self, header: &RawHeader) -> Result<Option<Bytes>, CipherError> {
        if !has_payload(header.kind) {
            return Ok(Some(Bytes::new()));
        }
        if !header.encrypted {
            return Ok(self.resp.parse(&mut self.buffer, MAX_PAYLOAD)?);
        }
        let length = usize::try_from(header.payload).ok();
        let length = length.filter(|&length| length <= MAX_PAYLOAD);
        let length = length.ok_or(CipherError::TooLarge(MAX_PAYLOAD))?;
        Ok((self.buffer.len() >= length).then(|| self.buffer.split_to(length).freeze()))
    }
}
