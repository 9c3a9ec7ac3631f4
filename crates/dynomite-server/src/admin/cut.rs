//! `/cut` and `/capture`: the routes that the sidecars of donor and newcomer call at the end of a
//! copy.

use std::fmt::Display;

use dynomite_engine::{Cut, Engine, NotCaptured, Now};
use dynomite_protocol::received::Received;
use hyper::StatusCode;
use serde_json::json;

use crate::admin::routes::{AdminAnswer, pretty};

pub(crate) fn cut_json(cut: &Cut) -> AdminAnswer {
    AdminAnswer::text(pretty(&json!({
        "replicationId": cut.replication_id,
        "offset": cut.offset,
        "keys": cut.keys,
        "received": cut.received,
    })))
}

pub(crate) fn refused(why: &impl Display) -> AdminAnswer {
    AdminAnswer::plain(StatusCode::CONFLICT, format!("{why}\n"))
}

/// Answers `/capture/check` and `/capture/commit`. The body is the `received` of a cut.
pub(super) fn capture(engine: &mut Engine, now: Now, commit: bool, body: &[u8]) -> AdminAnswer {
    let received: Received = match serde_json::from_slice(body) {
        Ok(received) => received,
        Err(error) => {
            let why = format!("the body is not the `received` of a cut: {error}\n");
            return AdminAnswer::plain(StatusCode::BAD_REQUEST, why);
        }
    };
    let outcome: Result<_, NotCaptured> = if commit {
        engine
            .handle_commit(now, &received)
            .map(|done| json!({"applied": done.applied, "dropped": done.dropped}))
    } else {
        engine
            .check_capture(&received)
            .map(|()| json!({"covered": true}))
    };
    outcome.map_or_else(
        |why| refused(&why),
        |value| AdminAnswer::text(pretty(&value)),
    )
}
