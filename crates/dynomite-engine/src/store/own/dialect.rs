//! Tells the consensus how to read requests and encode errors. Both are RESP for every kind of
//! store.

use bytes::{Bytes, BytesMut};
use dynomite_order::{AbsentHome, Dialect, Failure};
use dynomite_protocol::database::QualifiedKey;
use dynomite_protocol::limits::Limits;
use dynomite_protocol::resp::{Request, RequestParser};

use crate::store::effect_request::write_in;
use crate::store::request_keys::{keys_in, plain_key_in};
use crate::{command, error_text};

#[derive(Debug)]
pub(crate) struct Resp;

impl Dialect for Resp {
    fn is_heavy(payload: &[u8]) -> bool {
        command::is_heavy(write_in(payload).unwrap_or(payload))
    }

    fn keys(payload: &Bytes) -> Vec<Bytes> {
        keys_in(payload)
            .into_iter()
            .map(QualifiedKey::encode)
            .collect()
    }

    fn visit_keys(payload: &Bytes, mut visit: impl FnMut(&[u8])) {
        if let Some(key) = plain_key_in(payload) {
            return visit(key);
        }
        for key in Self::keys(payload) {
            visit(&key);
        }
    }

    fn no_home(home: &AbsentHome, was_sent: bool) -> Bytes {
        error_text::no_home(home, was_sent)
    }

    fn error(failure: Failure) -> Bytes {
        error_text::reply(match failure {
            Failure::JournalFull => error_text::JOURNAL_FULL,
            Failure::NoQuorum => error_text::NO_QUORUM,
            Failure::UnknownOutcome => error_text::UNKNOWN_OUTCOME,
            Failure::AnswerLost => error_text::ANSWER_LOST,
            Failure::NotSentAgain => error_text::NOT_SENT_AGAIN,
        })
    }
}

pub(crate) fn is_any(command: &Request, names: &[&str]) -> bool {
    names.iter().any(|name| command.arg_is(0, name))
}

pub(crate) fn commands(effects: &[u8]) -> impl Iterator<Item = Request> + use<> {
    let (mut parser, mut rest) = (RequestParser::default(), BytesMut::from(effects));
    std::iter::from_fn(move || parser.parse(&mut rest, &Limits::ANY_SIZE).ok().flatten())
}
