//! Validates and parses the periods and cron schedules that users write.

use jiff::{SignedDuration, Span, SpanRelativeTo};

/// The CEL rule for a period: weeks, days and hours, in this order. Go's `0m0s` may follow the
/// hours. Months and years are rejected because their length varies, and any other `m` because it
/// is ambiguous.
pub(super) const PERIOD_RULE: &str = concat!(
    r"self.matches('[1-9]') && self.matches(r'(?i)^\s*",
    r"([1-9][0-9]{0,4}\s*(w|wks?|weeks?)\s*)?",
    r"([1-9][0-9]{0,4}\s*(d|days?)\s*)?",
    r"([1-9][0-9]{0,4}\s*(h(0m(0s)?)?|hrs?|hours?)\s*)?$')",
);

/// Matches the five fields of cron, or a name like `@daily`.
pub(super) const CRON_PATTERN: &str =
    r"(?i)^\s*((\S+\s+){4}\S+|@?(hourly|daily|midnight|weekly|monthly|yearly|annually))\s*$";

/// Reads a period such as `30d`, `30 days` or `1w 12h`. A day has 24 hours.
pub fn period(text: &str) -> Option<SignedDuration> {
    let compact: String = text.split_whitespace().collect();
    let span: Span = compact.to_ascii_lowercase().parse().ok()?;
    let period = span.to_duration(SpanRelativeTo::days_are_24_hours()).ok()?;
    (span.get_minutes() == 0 && period.as_hours() > 0).then_some(period)
}

/// The five fields that a name such as `@daily` stands for. Any other text is returned unchanged.
pub fn cron_fields(text: &str) -> &str {
    let name = text.trim().trim_start_matches('@').to_ascii_lowercase();
    match name.as_str() {
        "hourly" => "0 * * * *",
        "daily" | "midnight" => "0 0 * * *",
        "weekly" => "0 0 * * 0",
        "monthly" => "0 0 1 * *",
        "yearly" | "annually" => "0 0 1 1 *",
        _ => text,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_period_with_one_meaning_is_read() {
        for (hours, texts) in [
            (720, &["30d", "30 days", " 30 D ", "30day", "720h0m0s"][..]),
            (168, &["1w", "1 Week", "1wk", "1 wks", "6d 24h", "168h0m"]),
            (12, &["12h", "12 hours", "12HR", "12 hrs", "12 hour"]),
            (99_999 * 193, &["99999 weeks 99999d99999h"]),
        ] {
            for text in texts {
                let expected = SignedDuration::from_hours(hours);
                assert_eq!(period(text), Some(expected), "{text:?}");
            }
        }
        for text in ["", "30", "0d", "-1d", "3m", "120M", "1 month", "1y"] {
            assert_eq!(period(text), None, "{text:?}");
        }
    }
}
