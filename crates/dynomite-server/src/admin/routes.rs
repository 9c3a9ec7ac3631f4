//! Routes the requests of the admin port. Two routes end a warm-up. The donor's sidecar calls
//! `/cut` to learn the replication offset at which the copy ends. The new replica's sidecar then
//! calls `/capture`, which applies the live writes that its engine has buffered.

use std::fmt::Display;
use std::time::Duration;

use dynomite_engine::{Cut, CutId, Engine, NotCaptured, Now, RunState};
use dynomite_protocol::database::QualifiedKey;
use dynomite_protocol::received::Received;
use hyper::StatusCode;
use serde_json::json;

use crate::access_file::AccessReport;
use crate::admin::topology::describe;
use crate::admin::{info, metrics};

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct AdminRequest {
    pub(crate) path: String,
    /// The body of a POST; a GET has none.
    pub(crate) posted: Option<Vec<u8>>,
    /// Whether the caller wants `/info` without the statistics.
    pub(crate) is_health_check: bool,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Reply {
    Now(AdminAnswer),
    /// The reply to `/cut` is sent later, when the engine has determined the offset at which a
    /// warm-up's copy ends.
    WhenCut(CutId),
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct AdminAnswer {
    pub(crate) status: StatusCode,
    pub(crate) body: String,
    pub(crate) content_type: &'static str,
}

impl AdminAnswer {
    /// A 200 response. It is labelled as JSON even if it is plain text, because Netflix's Dynomite
    /// labels every response that way.
    pub(crate) fn text(body: impl Into<String>) -> Self {
        Self {
            status: StatusCode::OK,
            body: body.into(),
            content_type: "application/json; charset=utf-8",
        }
    }

    pub(crate) fn plain(status: StatusCode, body: String) -> Self {
        Self {
            status,
            body,
            content_type: "text/plain; charset=utf-8",
        }
    }
}

const HELP: &str = "\
/info
/help
/ping
/cluster_describe
/peers
/metrics
/cut
POST /capture/check
POST /capture/commit
/capture/floor/<offset>
POST /resume
POST /written
/state/get_state
/state/normal
/state/standby
/state/writes_only
/state/resuming
/get_consistency
/set_consistency/read/dc_one
/set_consistency/read/dc_quorum
/set_consistency/read/dc_safe_quorum
/set_consistency/write/dc_one
/set_consistency/write/dc_quorum
/set_consistency/write/dc_safe_quorum
/get_timeout
/set_timeout/<milliseconds>
/get_timeout_factor
/set_timeout_factor/<1-10>
/peer/reset/<host or all>
/historeset
/setloglevel/<0-11>
/loglevelup
/logleveldown
";

fn ok() -> AdminAnswer {
    AdminAnswer::text("OK\r\n")
}

pub(crate) fn answer(
    engine: &mut Engine,
    now: Now,
    pool: &str,
    access: &AccessReport,
    asked: &AdminRequest,
) -> Reply {
    let words: Vec<&str> = asked
        .path
        .split('/')
        .filter(|word| !word.is_empty())
        .collect();
    match (words.as_slice(), &asked.posted) {
        (["info"], None) => {
            let render = if asked.is_health_check {
                info::render_health
            } else {
                info::render
            };
            let received = engine.received(now).ok();
            let text = render(
                &engine.report(),
                received.as_ref(),
                &access.facts,
                now,
                pool,
            );
            Reply::Now(AdminAnswer::text(text))
        }
        (["cut"], None) => match engine.handle_cut(now) {
            Ok(id) => Reply::WhenCut(id),
            Err(why) => Reply::Now(refused(&why)),
        },
        (["capture", "check"], Some(body)) => Reply::Now(capture(engine, now, false, body)),
        (["capture", "commit"], Some(body)) => Reply::Now(capture(engine, now, true, body)),
        (["capture", "floor", offset], _) => Reply::Now(set_floor(engine, offset)),
        (["resume"], Some(_)) if engine.handle_resume(now) => Reply::Now(ok()),
        (["resume"], _) => Reply::Now(refused(
            &"POST this to a node on standby, in a ring with leaders",
        )),
        (["written"], Some(key)) => Reply::Now(AdminAnswer::text(
            json!(engine.has_written(&QualifiedKey::decode(key.clone().into()))).to_string(),
        )),
        // Other unknown requests get OK, but a GET of `/capture` must not look like success.
        (["capture", ..], None) => Reply::Now(AdminAnswer::plain(
            StatusCode::METHOD_NOT_ALLOWED,
            "POST the `received` of a cut\n".to_owned(),
        )),
        (_, Some(_)) => Reply::Now(ok()),
        (words, None) => Reply::Now(get(engine, now, access, words)),
    }
}

fn get(engine: &mut Engine, now: Now, access: &AccessReport, words: &[&str]) -> AdminAnswer {
    match words {
        ["help"] => AdminAnswer::text(HELP),
        ["cluster_describe"] => AdminAnswer::text(describe(&engine.report())),
        ["peers"] => AdminAnswer::text(info::peers(&engine.report())),
        ["metrics"] => AdminAnswer {
            status: StatusCode::OK,
            body: metrics::render(&engine.report(), access, now),
            content_type: "text/plain; version=0.0.4; charset=utf-8",
        },
        ["get_consistency"] => {
            let report = engine.report();
            AdminAnswer::text(format!(
                "Read Consistency: {}\r\nWrite Consistency: {}\r\n",
                report.read_consistency, report.write_consistency
            ))
        }
        ["set_consistency", which, level] => set_consistency(engine, which, level),
        ["get_timeout"] => {
            AdminAnswer::text(format!("Timeout: {} ms\n", engine.timeout().as_millis()))
        }
        ["set_timeout", milliseconds] => {
            if let Ok(milliseconds @ 1..) = milliseconds.parse::<u32>() {
                engine.set_timeout(Duration::from_millis(milliseconds.into()));
            }
            ok()
        }
        ["get_timeout_factor"] => AdminAnswer::text(format!(
            "Timeout factor: {}\n",
            engine.report().timeout_factor
        )),
        ["set_timeout_factor", factor] => {
            if let Ok(factor) = factor.parse() {
                engine.set_timeout_factor(factor);
            }
            ok()
        }
        ["state", "get_state"] => AdminAnswer::text(format!("State: {}\n", engine.state())),
        ["state", state] => set_state(engine, now, state),
        ["peer", "reset", name] => {
            if let Err(error) = engine.handle_peer_reset(now, name) {
                tracing::warn!(%error, "/peer/reset failed");
            }
            ok()
        }
        ["historeset"] => {
            engine.reset_histograms();
            ok()
        }
        ["setloglevel", level] => change_log(|old| level.parse().unwrap_or(old)),
        ["loglevelup"] => change_log(|old| old.saturating_add(1)),
        ["logleveldown"] => change_log(|old| old.saturating_sub(1)),
        ["read_repairs", _] => AdminAnswer::text("Read Repairs: DISABLED\r\n"),
        _ => ok(),
    }
}

fn change_log(change: impl FnOnce(u8) -> u8) -> AdminAnswer {
    crate::logging::change_verbosity(change);
    ok()
}

fn set_consistency(engine: &mut Engine, which: &str, level: &str) -> AdminAnswer {
    match (which, level.parse()) {
        ("read", Ok(level)) => engine.set_read_consistency(level),
        ("write", Ok(level)) => engine.set_write_consistency(level),
        (_, Err(error)) => tracing::warn!(%error, "/set_consistency failed"),
        _ => {}
    }
    ok()
}

fn set_floor(engine: &mut Engine, offset: &str) -> AdminAnswer {
    let Ok(offset) = offset.parse() else {
        return AdminAnswer::plain(
            StatusCode::BAD_REQUEST,
            "give the `offset` of a cut\n".to_owned(),
        );
    };
    engine.handle_copy_floor(offset);
    ok()
}

fn set_state(engine: &mut Engine, now: Now, name: &str) -> AdminAnswer {
    let state = match name {
        "normal" => RunState::Normal,
        "standby" => RunState::Standby,
        "writes_only" => RunState::WritesOnly,
        "resuming" => RunState::Resuming,
        _ => return ok(),
    };
    engine.handle_state(now, state);
    ok()
}

pub(super) fn pretty(value: &serde_json::Value) -> String {
    format!("{value:#}\n")
}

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

/// Serves `/capture/check` and `/capture/commit`, which end a warm-up by applying the live writes
/// that this engine has buffered. `check` only tests whether that is possible. The body lists the
/// writes that the copy already contains. It is the `received` field of the donor's reply to
/// `/cut`.
fn capture(engine: &mut Engine, now: Now, commit: bool, body: &[u8]) -> AdminAnswer {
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
            .check_capture(now, &received)
            .map(|()| json!({"covered": true}))
    };
    outcome.map_or_else(
        |why| refused(&why),
        |value| AdminAnswer::text(pretty(&value)),
    )
}
