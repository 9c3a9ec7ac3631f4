//! Handles the admin REST calls that are compatible with Netflix's sidecar, Dynomite-manager. Some
//! calls start and stop processes. The calls `backup`, `takesnapshot` and `restore` need the
//! operator: the sidecar lists them in its status report, and the operator answers them.
//!
//! These three calls are kept only in memory, and only while their caller waits. A caller that
//! disconnects cancels its call, so that the operator does not act on it later.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use dynomite_api::contract::{Call, CallAnswer, CallOutcome, CallRequest, MAX_CALLS};
use dynomite_lifecycle::ProcessCall;
use hyper::StatusCode;
use jiff::Timestamp;
use jiff::civil::Date;
use tokio::sync::oneshot;

use super::caller::CallerRole;
use super::handlers::SecureServer;
use crate::driver_channels::Input;
use crate::http::{self, Answer, Handled, failure, refusal};

/// How long a caller waits for the operator's answer. The operator polls a stable ring every five
/// seconds, and creates the backup or restore resource before it answers.
const OPERATOR_TIMEOUT: Duration = Duration::from_secs(30);

/// The longest value of a query parameter, in bytes. The operator would not read more.
const VALUE_LIMIT: usize = 300;

const DAY_END: (i8, i8, i8) = (23, 59, 59);

/// The backup and restore calls that wait for the operator's answer. All clones share the list.
#[derive(Clone, Debug, Default)]
pub(super) struct Calls {
    waiting: Arc<Mutex<Waiting>>,
}

#[derive(Debug, Default)]
struct Waiting {
    count: u64,
    calls: Vec<(Call, oneshot::Sender<CallOutcome>)>,
}

/// A backup or restore call that waits for the operator's answer. Dropping this value cancels the
/// call.
#[derive(Debug)]
pub(super) struct PendingCall {
    id: String,
    calls: Calls,
    answer: oneshot::Receiver<CallOutcome>,
}

impl Calls {
    fn lock(&self) -> MutexGuard<'_, Waiting> {
        self.waiting.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Registers a backup or restore call for the operator to answer. Returns `None` if too many
    /// calls are pending.
    pub(super) fn ask(
        &self,
        node: &str,
        request: CallRequest,
        by: String,
        at: Timestamp,
    ) -> Option<PendingCall> {
        let mut waiting = self.lock();
        if waiting.calls.len() >= MAX_CALLS {
            return None;
        }
        waiting.count += 1;
        // Include the time, so that ids stay unique across restarts of the sidecar.
        let id = format!("{node}/{at}/{}", waiting.count);
        let (sender, answer) = oneshot::channel();
        let call = Call {
            id: id.clone(),
            request,
            by,
            at,
        };
        waiting.calls.push((call, sender));
        Some(PendingCall {
            id,
            calls: self.clone(),
            answer,
        })
    }

    /// Passes the operator's answer to the waiting caller. An answer to a finished call is ignored.
    pub(super) fn answer(&self, answer: CallAnswer) {
        let mut waiting = self.lock();
        let place = waiting.calls.iter().position(|(c, _)| c.id == answer.id);
        if let Some(place) = place {
            let (_, caller) = waiting.calls.swap_remove(place);
            // Ignore an error, because the caller may have just disconnected.
            let _ = caller.send(answer.outcome);
        }
    }

    pub(super) fn waiting(&self) -> Vec<Call> {
        let mut calls: Vec<Call> = self.lock().calls.iter().map(|(c, _)| c.clone()).collect();
        calls.sort_by(|a, b| (a.at, &a.id).cmp(&(b.at, &b.id)));
        calls
    }
}

impl PendingCall {
    /// The operator's answer, if it comes in time.
    pub(super) async fn outcome(mut self) -> Option<CallOutcome> {
        let answer = tokio::time::timeout(OPERATOR_TIMEOUT, &mut self.answer).await;
        answer.ok()?.ok()
    }
}

impl Drop for PendingCall {
    fn drop(&mut self) {
        self.calls.lock().calls.retain(|(c, _)| c.id != self.id);
    }
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum ParameterError {
    #[error("give from or date, not both")]
    FromAndDate,
    #[error("date {0:?} is not a day such as 20261120")]
    Date(String),
    #[error("there is no parameter {name:?}: it knows {known}")]
    Unknown { name: String, known: String },
    #[error("give {0} once, with 1 to {VALUE_LIMIT} characters")]
    Value(String),
}

/// Parses a backup or restore call from its lower-case name and its query string. Returns `None`
/// for an unknown name.
pub(super) fn request(name: &str, query: &str) -> Option<Result<CallRequest, ParameterError>> {
    match name {
        "backup" | "takesnapshot" => Some(backup(query)),
        "restore" => Some(restore(query)),
        _ => None,
    }
}

fn backup(query: &str) -> Result<CallRequest, ParameterError> {
    let [name] = parameters(query, ["name"])?;
    Ok(CallRequest::Backup { name })
}

fn restore(query: &str) -> Result<CallRequest, ParameterError> {
    let [from, date] = parameters(query, ["from", "date"])?;
    let from = match (from, date) {
        (Some(_), Some(_)) => return Err(ParameterError::FromAndDate),
        (Some(from), None) => from,
        (None, Some(date)) => end_of(&date)?,
        (None, None) => "latest".to_owned(),
    };
    Ok(CallRequest::Restore { from })
}

/// The last second of the given day in UTC. A restore by date uses this time to find the last
/// backup of that day.
fn end_of(date: &str) -> Result<String, ParameterError> {
    let (hour, minute, second) = DAY_END;
    let day = Date::strptime("%Y%m%d", date).or_else(|_| date.parse());
    let end = day.map(|day| day.at(hour, minute, second, 0));
    let end = end.map_err(|_| ParameterError::Date(date.to_owned()))?;
    Ok(format!("{}Z", end.strftime("%Y-%m-%dT%H:%M:%S")))
}

/// Extracts the values of the named parameters from a query string. Repeated and unknown parameters
/// are errors.
fn parameters<const N: usize>(
    query: &str,
    names: [&str; N],
) -> Result<[Option<String>; N], ParameterError> {
    let mut values = [const { None }; N];
    for (name, value) in form_urlencoded::parse(query.as_bytes()) {
        let Some(place) = names.iter().position(|known| *known == name) else {
            let known = names.join(" and ");
            return Err(ParameterError::Unknown {
                name: name.into_owned(),
                known,
            });
        };
        if value.is_empty() || value.len() > VALUE_LIMIT || values[place].is_some() {
            return Err(ParameterError::Value(name.into_owned()));
        }
        values[place] = Some(value.into_owned());
    }
    Ok(values)
}

impl SecureServer {
    pub(super) async fn process_call(self, word: ProcessCall, identity: &CallerRole) -> Handled {
        let by = identity.to_string();
        if let Err(why) = self
            .ask(|reply| Input::ProcessCall(word, by, reply))
            .await?
        {
            let error = format!(
                "the call was carried out, but not saved, so a restart of the sidecar undoes it: {why}"
            );
            let remedy = "see that the data volume has space, and call again";
            return Err(refusal(StatusCode::SERVICE_UNAVAILABLE, error, remedy));
        }
        Ok(http::json(StatusCode::OK, &["ok"]))
    }

    /// Asks the operator for a backup or a restore of the ring, and waits for its answer.
    pub(super) async fn backup_call(
        self,
        request: Result<CallRequest, ParameterError>,
        identity: &CallerRole,
    ) -> Answer {
        let request = match request {
            Ok(request) => request,
            Err(why) => {
                let remedy = "backup and takesnapshot take name; restore takes from or date";
                return failure(StatusCode::BAD_REQUEST, why.to_string(), remedy);
            }
        };
        let (node, by) = (self.view.borrow().report.node.clone(), identity.to_string());
        let Some(pending) = self.calls.ask(&node, request, by, Timestamp::now()) else {
            let error = "too many calls wait for the operator";
            return failure(StatusCode::SERVICE_UNAVAILABLE, error, "try again later");
        };
        match pending.outcome().await {
            Some(CallOutcome::Made {
                object,
                namespace,
                name,
            }) => {
                let what = format!("{object} {name}");
                let kind = object.to_ascii_lowercase();
                let follow = format!(
                    "kubectl -n {namespace} wait {kind}/{name} --for=condition=Finished --timeout=1h"
                );
                // Put "ok" first, because scripts written for Netflix's sidecar read only the first
                // element.
                http::json(StatusCode::OK, &["ok".to_owned(), what, follow])
            }
            Some(CallOutcome::Refused { why }) => failure(
                StatusCode::CONFLICT,
                why,
                "fix the reported problem, and call again",
            ),
            None => {
                let within = OPERATOR_TIMEOUT.as_secs();
                let error = format!("the operator has not answered within {within} seconds");
                let remedy = "check that the operator runs and the cluster is not paused; `kubectl get \
                              dynb,dynr` shows what it has created; then call again";
                failure(StatusCode::GATEWAY_TIMEOUT, error, remedy)
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn from(text: &str) -> CallRequest {
        CallRequest::Restore {
            from: text.to_owned(),
        }
    }

    fn named(name: Option<&str>) -> CallRequest {
        CallRequest::Backup {
            name: name.map(str::to_owned),
        }
    }

    #[test]
    fn calls_and_their_parameters_are_parsed() {
        for (name, query, wanted) in [
            ("backup", "", Some(named(None))),
            (
                "takesnapshot",
                "name=before-upgrade",
                Some(named(Some("before-upgrade"))),
            ),
            ("backup", "name=a%20b", Some(named(Some("a b")))),
            ("restore", "", Some(from("latest"))),
            ("restore", "from=monday", Some(from("monday"))),
            (
                "restore",
                "date=20261120",
                Some(from("2026-11-20T23:59:59Z")),
            ),
            (
                "restore",
                "date=2026-11-20",
                Some(from("2026-11-20T23:59:59Z")),
            ),
            ("restore", "date=20261131", None),
            ("restore", "date=2026", None),
            ("restore", "from=monday&date=20261120", None),
            ("restore", "from=", None),
            ("restore", "form=monday", None),
            ("backup", "name=a&name=b", None),
        ] {
            let read = request(name, query).expect("it is one of these calls");
            assert_eq!(read.ok(), wanted, "{name}?{query}");
        }
        assert!(request("stop", "").is_none());
        assert!(backup(&format!("name={}", "x".repeat(301))).is_err());
    }

    #[test]
    fn a_call_stands_while_its_caller_waits() {
        let calls = Calls::default();
        let ask = || {
            let request = CallRequest::Backup { name: None };
            calls.ask("n", request, "who".to_owned(), Timestamp::UNIX_EPOCH)
        };
        let all: Vec<PendingCall> = std::iter::from_fn(ask).take(MAX_CALLS + 1).collect();
        assert_eq!(all.len(), MAX_CALLS, "one more is refused");
        let shown = calls.waiting();
        assert_eq!(shown.len(), MAX_CALLS);
        let ids: std::collections::BTreeSet<&String> = shown.iter().map(|c| &c.id).collect();
        assert_eq!(ids.len(), MAX_CALLS);
        drop(all);
        assert!(calls.waiting().is_empty());
    }

    #[tokio::test(start_paused = true)]
    async fn an_answer_goes_to_its_caller_alone() {
        let calls = Calls::default();
        let ask = || {
            let request = CallRequest::Backup { name: None };
            let at = Timestamp::UNIX_EPOCH;
            calls
                .ask("n", request, "who".to_owned(), at)
                .expect("there is room")
        };
        let (first, second) = (ask(), ask());
        let refused = CallOutcome::Refused {
            why: "no".to_owned(),
        };
        let answer = CallAnswer {
            id: second.id.clone(),
            outcome: refused.clone(),
        };
        calls.answer(answer.clone());
        assert_eq!(calls.waiting().len(), 1);
        assert_eq!(second.outcome().await, Some(refused));
        calls.answer(answer);
        assert_eq!(first.outcome().await, None, "it waits in vain");
        assert!(calls.waiting().is_empty());
    }
}
