//! Implements the `CLIENT` subcommands `TRACKING`, `CACHING`, `GETREDIR` and `TRACKINGINFO`.

use bytes::{Bytes, BytesMut};
use dynomite_protocol::resp::{Request, write};

use super::redirects::Redirect;
use super::{Tracker, Tracking, TrackingMode};
use crate::error_text::NO_INTEGER;
use crate::feature::context::Context;
use crate::interface::{LinkId, SessionId};
use crate::job::RequestPlan;
use crate::limits::{BOOKKEEPING_BYTES, MAX_PREFIX_BYTES};
use crate::link::Ability;
use crate::session::Mode;

const SYNTAX: &str = "ERR syntax error";

const NO_TARGET: &str = "ERR The client ID you want redirect to does not exist";

const OTHER_MODE: &str = "ERR You can't switch BCAST mode on/off or OPTIN/OPTOUT mode before \
    disabling tracking for this client, and then re-enabling it with a different mode.";

const TOO_MANY_PREFIXES: &str =
    "ERR Dynomite: Too many prefixes for one client: use fewer, shorter prefixes";

fn mode_of(bcast: bool, optin: bool, optout: bool) -> Result<TrackingMode, &'static str> {
    match (bcast, optin, optout) {
        (false, false, false) => Ok(TrackingMode::Reads),
        (true, false, false) => Ok(TrackingMode::Broadcast),
        (false, true, false) => Ok(TrackingMode::OptIn),
        (false, false, true) => Ok(TrackingMode::OptOut),
        (true, ..) => Err("ERR OPTIN and OPTOUT are not compatible with BCAST"),
        (false, ..) => Err("ERR You can't use both OPTIN and OPTOUT"),
    }
}

/// Adds `more` to the key prefixes that a client tracks in broadcast mode. As in Redis, it fails if
/// a key could match two prefixes of one client.
fn add_prefixes(known: &mut Vec<Bytes>, more: Vec<Bytes>) -> Result<(), String> {
    let earlier = known.len();
    let shown = |prefix: &[u8]| prefix[..prefix.len().min(64)].escape_ascii().to_string();
    for prefix in more {
        if known.contains(&prefix) {
            continue;
        }
        let overlaps = |it: &Bytes| it.starts_with(&prefix) || prefix.starts_with(it);
        if let Some(at) = known.iter().position(overlaps) {
            let (new, old) = (shown(&prefix), shown(&known[at]));
            let which = if at < earlier {
                format!("'{new}' overlaps with an existing prefix '{old}'")
            } else {
                format!("'{old}' overlaps with another provided prefix '{new}'")
            };
            return Err(format!(
                "ERR Prefix {which}. Prefixes for a single client must not overlap."
            ));
        }
        known.push(prefix);
        let bytes = known.iter().map(|it| it.len() + BOOKKEEPING_BYTES);
        if bytes.sum::<usize>() > MAX_PREFIX_BYTES {
            return Err(TOO_MANY_PREFIXES.to_owned());
        }
    }
    Ok(())
}

/// The client ID after `REDIRECT` in a `CLIENT TRACKING ON`.
pub(crate) fn redirect_number(request: &Request) -> Option<u64> {
    let mut at = 3;
    while at < request.len() && !request.arg_is(at, "redirect") {
        at += 1 + usize::from(request.arg_is(at, "prefix"));
    }
    let number = request.number(at + 1).filter(|_| request.arg_is(2, "on"));
    number.map(i64::cast_unsigned)
}

/// Parses the options of `CLIENT TRACKING ON`. `node` is the peer to which the `REDIRECT` target is
/// connected.
fn tracking_options(
    cx: &Context<'_>,
    request: &Request,
    node: Option<LinkId>,
) -> Result<Tracking, &'static str> {
    let (mut bcast, mut optin, mut optout, mut no_loop) = (false, false, false, false);
    let (mut prefixes, mut redirect) = (Vec::new(), None);
    let mut at = 3;
    while at < request.len() {
        let has_value = at + 1 < request.len();
        match request.arg(at).to_ascii_lowercase().as_slice() {
            b"bcast" => bcast = true,
            b"optin" => optin = true,
            b"optout" => optout = true,
            b"noloop" => no_loop = true,
            b"prefix" if has_value => {
                at += 1;
                prefixes.push(Bytes::copy_from_slice(request.arg(at)));
            }
            b"redirect" if has_value => {
                at += 1;
                if redirect.is_some() {
                    return Err("ERR A client can only redirect to a single other client");
                }
                let number = request.number(at).ok_or(NO_INTEGER)?.cast_unsigned();
                let target = Some(Redirect { number, node }).filter(|it| !it.is_broken(cx));
                redirect = Some(target.ok_or(NO_TARGET)?);
            }
            _ => return Err(SYNTAX),
        }
        at += 1;
    }
    if !bcast && !prefixes.is_empty() {
        return Err("ERR PREFIX option requires BCAST mode to be enabled");
    }
    if bcast && prefixes.is_empty() {
        prefixes.push(Bytes::new());
    }
    Ok(Tracking {
        mode: mode_of(bcast, optin, optout)?,
        prefixes,
        redirect,
        no_loop,
        caching: false,
    })
}

impl Tracker {
    fn tracking_after(
        &self,
        cx: &Context<'_>,
        id: SessionId,
        request: &Request,
        node: Option<LinkId>,
    ) -> Result<Tracking, String> {
        let mut wanted = tracking_options(cx, request, node)?;
        let earlier = self.clients.get(&id);
        if earlier.is_some_and(|earlier| earlier.mode != wanted.mode) {
            return Err(OTHER_MODE.to_owned());
        }
        let known = earlier.map_or_default(|it| it.prefixes.clone());
        let more = std::mem::replace(&mut wanted.prefixes, known);
        add_prefixes(&mut wanted.prefixes, more)?;
        Ok(wanted)
    }

    /// Handles `CLIENT TRACKING ON` and `OFF`. `node` is the peer to which the `REDIRECT` target is
    /// connected.
    pub(crate) fn switch(
        &mut self,
        cx: &mut Context<'_>,
        id: SessionId,
        request: &Request,
        node: Option<LinkId>,
    ) -> Result<RequestPlan, Bytes> {
        if request.arg_is(2, "off") {
            self.end(cx, id);
            return Ok(RequestPlan::Answer(write::OK));
        }
        if !request.arg_is(2, "on") {
            return Err(write::error_reply(SYNTAX));
        }
        let tracking = self
            .tracking_after(cx, id, request, node)
            .map_err(|why| write::error_reply(&why))?;
        cx.router()
            .check_ability("client tracking", Ability::Tracking)?;
        Ok(self.begin(cx, id, tracking))
    }

    pub(crate) fn set_caching(&mut self, id: SessionId, request: &Request) -> Bytes {
        let Some(tracking) = self.clients.get_mut(&id) else {
            return write::error_reply(
                "ERR CLIENT CACHING can be called only when the client is in tracking mode with \
                 OPTIN or OPTOUT mode enabled",
            );
        };
        let wrong = match (
            request.arg(2).to_ascii_lowercase().as_slice(),
            tracking.mode,
        ) {
            (b"yes", TrackingMode::OptIn) | (b"no", TrackingMode::OptOut) => {
                tracking.caching = true;
                return write::OK;
            }
            (b"yes", _) => {
                "ERR CLIENT CACHING YES is only valid when tracking is enabled in OPTIN mode."
            }
            (b"no", _) => {
                "ERR CLIENT CACHING NO is only valid when tracking is enabled in OPTOUT mode."
            }
            _ => SYNTAX,
        };
        write::error_reply(wrong)
    }

    pub(crate) fn redirection(&self, id: SessionId) -> i64 {
        let number = |it: &Tracking| it.redirect.map_or(0, |it| it.number.cast_signed());
        self.clients.get(&id).map_or(-1, number)
    }

    pub(crate) fn describe(&self, cx: &Context<'_>, id: SessionId) -> Bytes {
        let tracking = self.clients.get(&id);
        let flags = tracking.map_or_else(
            || vec!["off"],
            |it| {
                let is_broken = |redirect: Redirect| redirect.is_broken(cx);
                let flags = [
                    ("on", true),
                    ("bcast", it.mode == TrackingMode::Broadcast),
                    ("optin", it.mode == TrackingMode::OptIn),
                    ("caching-yes", it.mode == TrackingMode::OptIn && it.caching),
                    ("optout", it.mode == TrackingMode::OptOut),
                    ("caching-no", it.mode == TrackingMode::OptOut && it.caching),
                    ("noloop", it.no_loop),
                    ("broken_redirect", it.redirect.is_some_and(is_broken)),
                ];
                let set = flags.into_iter().filter(|(_, is_set)| *is_set);
                set.map(|(flag, _)| flag).collect()
            },
        );
        let resp3 = cx.sessions.is_in(id, Mode::Resp3);
        let mut out = BytesMut::from(if resp3 { "%3\r\n" } else { "*6\r\n" });
        write::bulk(&mut out, b"flags");
        write::aggregate(&mut out, if resp3 { b'~' } else { b'*' }, flags.len());
        for flag in flags {
            write::bulk(&mut out, flag.as_bytes());
        }
        write::bulk(&mut out, b"redirect");
        write::integer(&mut out, self.redirection(id));
        write::bulk(&mut out, b"prefixes");
        write::strings(&mut out, tracking.iter().flat_map(|it| &it.prefixes));
        out.freeze()
    }
}
