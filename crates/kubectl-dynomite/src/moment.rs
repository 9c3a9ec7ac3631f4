//! Parses the times that a user types, and checks whether the ring's archived log can restore them.

use anyhow::{Context as _, Result, anyhow, bail};
use dynomite_api::crd::{RestoreWindow, TIME_LATEST};
use jiff::{SignedDuration, Span, SpanRelativeTo, Timestamp};

use crate::ring::Ring;
use crate::{output, text, view};

/// How far a time may lie outside a restorable period and still be accepted. The status rounds the
/// ends of such a period inwards to whole seconds, and only the operator knows the exact ends.
const ROUNDING_MARGIN: SignedDuration = SignedDuration::from_secs(1);
const UNLISTED: &str =
    "The list of windows can be an hour old: if you have repaired the archive, add --unlisted";

/// Parses a time with its zone, or a duration before `now`. The result is truncated to
/// milliseconds, the resolution of timestamps in the archived log.
pub(crate) fn parse(text: &str, now: Timestamp) -> Result<Timestamp> {
    let relative = || {
        if text == "now" {
            return Some(now);
        }

        // Reject a time of day, such as 17:03:12, which would otherwise be parsed as a duration.
        let is_distance = text.starts_with(|c: char| c.is_ascii_digit()) && !text.contains(':');
        let span = text.parse::<Span>().ok().filter(|_| is_distance)?;
        let distance = span.abs().to_duration(SpanRelativeTo::days_are_24_hours());
        now.checked_sub(distance.ok()?).ok()
    };
    let time = text.parse().ok().or_else(relative).with_context(|| {
        format!("`{text}` is not a time with a date and a time zone: write it as {now:.3}, with an offset such as +02:00, or as \"10 minutes ago\"")
    })?;
    Ok(Timestamp::from_millisecond(time.as_millisecond())?)
}

/// The name of the backup store to which the ring archives its log. Fails if the ring archives no
/// log.
pub(crate) fn log_store(ring: &Ring) -> Result<&str> {
    ring.spec().backup_log_store().with_context(|| {
        format!("ring {} does not archive its writes: restore a whole backup from `kubectl dynomite backups`, and set spec.backup.log for the future", ring.name())
    })
}

/// Parses the value of `--time`, checks that it can be restored, and tells the user how it was
/// understood. Returns `None` for `latest`.
pub(crate) fn restorable(ring: &Ring, text: &str, is_unlisted: bool) -> Result<Option<Timestamp>> {
    log_store(ring)?;
    let newest = ring.status().and_then(|it| view::windows(it).pop());
    if text == TIME_LATEST {
        let until = text::or_gap(newest.map(|it| it.until.0));
        output::note(&format!(
            "The time is that of the last upload, not the present. The archive is known to reach {until}."
        ));
        return Ok(None);
    }
    let backup = ring.status().and_then(|it| it.backup.as_ref());
    let windows = backup.map_or(&[][..], |it| &it.windows);
    let now = Timestamp::now();
    let time = if is_unlisted {
        parse(text, now)?
    } else {
        within(windows, text, now)?
    };
    output::note(&format!("The time is {time:.3} ({}).", text::ago(time)));
    if newest.is_some_and(|it| !it.open && time.duration_since(it.until.0) > ROUNDING_MARGIN) {
        output::note(
            "The archive is not known to reach that time. If it does not, the restore fails and changes nothing.",
        );
    }
    Ok(Some(time))
}

/// Formats a result of [`restorable`] for the spec of a backup or restore.
pub(crate) fn for_spec(time: Option<Timestamp>) -> String {
    time.map_or_else(|| TIME_LATEST.to_owned(), |it| format!("{it:.3}"))
}

fn within(windows: &[RestoreWindow], text: &str, now: Timestamp) -> Result<Timestamp> {
    let Some(newest) = windows.last() else {
        bail!(
            "no time can be restored yet: the ring's condition LogArchived says why. {UNLISTED}. For the times of an earlier ring, create a DynomiteRestore with sourceCluster"
        );
    };
    let end = |it: &RestoreWindow| {
        if it.open {
            now.max(it.until.0)
        } else {
            it.until.0
        }
    };
    let time = parse(text, now).map_err(|why| {
        anyhow!(
            "{why}. The newest window goes from {} to {:.0}",
            newest.from.0,
            end(newest)
        )
    })?;
    let contains = |it: &RestoreWindow| {
        it.from.0.duration_since(time) < ROUNDING_MARGIN
            && (time <= end(it) || time <= now && time.duration_since(end(it)) <= ROUNDING_MARGIN)
    };
    if windows.iter().any(contains) {
        return Ok(time);
    }
    let before = windows.iter().map(end).filter(|it| *it < time).max();
    let after = windows
        .iter()
        .map(|it| it.from.0)
        .filter(|it| *it > time)
        .min();
    let nearest: Vec<_> = before
        .iter()
        .chain(&after)
        .map(|it| format!("{it:.0}"))
        .collect();
    let (fault, hint) = if time > now {
        ("in the future", String::new())
    } else {
        (
            "outside the windows that `kubectl dynomite backups` lists",
            format!(". {UNLISTED}"),
        )
    };
    bail!(
        "{time:.3} is {fault}: the nearest possible time is {}{hint}",
        nearest.join(" or ")
    )
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_time_is_understood_or_refused_with_the_nearest_times() {
        let windows = json!([
            {"from": "2026-11-18T00:00:00Z", "until": "2026-11-19T20:00:00Z"},
            {"from": "2026-11-20T00:00:00Z", "until": "2026-11-20T17:59:00Z", "open": true},
        ]);
        let windows: Vec<RestoreWindow> = serde_json::from_value(windows).unwrap();
        let check = |text| within(&windows, text, "2026-11-20T18:00:00Z".parse().unwrap());
        for (text, time) in [
            ("10 minutes ago", "2026-11-20T17:50:00Z"),
            ("1 day ago", "2026-11-19T18:00:00Z"),
            ("5s", "2026-11-20T17:59:55Z"),
            ("2026-11-20 19:03:12.3459+02:00", "2026-11-20T17:03:12.345Z"),
            ("2026-11-19T20:00:00.999Z", "2026-11-19T20:00:00.999Z"),
            ("2026-11-19T23:59:59.001Z", "2026-11-19T23:59:59.001Z"),
        ] {
            assert_eq!(check(text).unwrap().to_string(), time);
        }
        for (text, part) in [
            ("2026-11-20T17:03:12", "goes from 2026-11-20T00:00:00Z"),
            ("17:03:12", "a date and a time zone"),
            ("+1h", "a date and a time zone"),
            ("2026-11-20T18:00:00.001Z", "in the future"),
            ("20h ago", "2026-11-19T20:00:00Z or 2026-11-20T00:00:00Z"),
            ("1 week ago", "time is 2026-11-18T00:00:00Z"),
        ] {
            let error = check(text).unwrap_err().to_string();
            assert!(error.contains(part), "{error}");
        }
    }
}
