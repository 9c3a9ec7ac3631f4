//! Merges the commands that a store replicates for an `XREADGROUP` that delivers many entries.
//!
//! A store replicates one `XCLAIM` of 14 arguments for each delivered stream entry, all in one
//! transaction. To queue them, a follower would need more memory than the stream itself uses.
//! `XCLAIM` accepts many ids, so similar claims are merged into one command.

use bytes::BytesMut;
use dynomite_protocol::resp::{Request, write};

/// Argument positions in `XCLAIM key group consumer 0 id TIME t RETRYCOUNT n FORCE JUSTID LASTID
/// last`.
const ID: usize = 5;
const LAST_ID: usize = 13;
const MOST_IDS: usize = 1024;

/// Consecutive `XCLAIM` commands that differ only in their ids, and wait to be merged.
#[derive(Debug, Default)]
pub(super) struct StreamClaims(Vec<Request>);

impl StreamClaims {
    /// Writes a replicated command to `out`. An `XCLAIM` is held back, so that it can be merged
    /// with the next ones.
    pub(super) fn write(&mut self, effect: Request, in_transaction: bool, out: &mut BytesMut) {
        let is_claim = in_transaction
            && effect.len() == LAST_ID + 1
            && effect.arg_is(0, "xclaim")
            && effect.arg_is(ID + 1, "time")
            && effect.arg_is(LAST_ID - 1, "lastid");
        let is_alike =
            |last: &Request| (0..LAST_ID).all(|at| at == ID || last.arg(at) == effect.arg(at));
        if !is_claim || self.0.len() == MOST_IDS || !self.0.last().is_some_and(is_alike) {
            self.flush(out);
        }
        if is_claim {
            self.0.push(effect);
        } else {
            out.extend_from_slice(effect.raw());
        }
    }

    fn flush(&mut self, out: &mut BytesMut) {
        // Use the `LASTID` of the last claim, because a consumer group's last id only increases.
        let Some(last) = self.0.last() else { return };
        write::array(out, LAST_ID + self.0.len());
        let ids = self.0.iter().map(|claim| claim.arg(ID));
        let words = last.args_from(0).take(ID).chain(ids);
        for word in words.chain(last.args_from(ID + 1)) {
            write::bulk(out, word);
        }
        self.0.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_neighbours_with_the_same_consumer_and_count_are_joined() {
        let claim = |consumer, ids, count, last| {
            format!(
                "XCLAIM s g {consumer} 0 {ids} TIME 9 RETRYCOUNT {count} FORCE JUSTID LASTID {last}"
            )
        };
        let request = |text: &String| Request::from_args(&text.split(' ').collect::<Vec<_>>());
        let rest = [claim("a", "3", 2, 3), claim("b", "4", 2, 4), "EXEC".into()];
        let (mut claims, mut out) = (StreamClaims::default(), BytesMut::new());
        for effect in [claim("a", "1", 1, 1), claim("a", "2", 1, 2)]
            .iter()
            .chain(&rest)
        {
            claims.write(request(effect), true, &mut out);
        }
        let joined = [claim("a", "1 2", 1, 2)];
        let expected = joined
            .iter()
            .chain(&rest)
            .flat_map(|it| request(it).raw().clone());
        assert_eq!(out, expected.collect::<BytesMut>());
    }
}
