//! Chooses a consistent set of backup files to import, one for each token of the old ring.
//! Dynomite-manager, the sidecar of Netflix's Dynomite, wrote these files.
//!
//! ```text
//! BASE/DATACENTER/RACK/TOKEN/MILLISECONDS     one file a day for each node, named after the preceding midnight
//!
//! wanted: a day, or the newest ──▶ one file for each token of the old ring, from any of its racks
//! ```
//!
//! Nothing in the bucket records which tokens the old ring had. So every token that has a file is
//! assumed to belong to the ring, unless the restore lists the tokens. Omitting a token loses data,
//! and including a token that the ring dropped long ago brings back obsolete data.

use std::collections::{BTreeMap, BTreeSet};

use dynomite_protocol::token::Token;
use jiff::SignedDuration;
use jiff::civil::Date;
use jiff::tz::TimeZone;

use crate::layout::{Found, ManagerFile, find};

/// How far apart the newest files of different tokens may be: one day, plus an hour for daylight
/// saving time.
const SAME_DAY_WINDOW: SignedDuration = SignedDuration::from_hours(25);

/// The most tokens that an error message lists.
const NAMED: usize = 5;

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Wanted {
    pub datacenter: String,
    /// The rack whose files are used; any rack if absent.
    pub rack: Option<String>,
    /// The day whose files are used. If absent, the newest file of each token is used.
    pub day: Option<Date>,
    /// The tokens of the old ring; if empty, all tokens that have files.
    pub tokens: BTreeSet<Token>,
}

impl Wanted {
    /// The prefix of the object keys of the wanted files.
    pub(crate) fn under(&self, base: &str) -> String {
        let rack = self.rack.as_ref().map(|rack| format!("{rack}/"));
        format!("{base}/{}/{}", self.datacenter, rack.unwrap_or_default())
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Chosen {
    pub key: String,
    pub file: ManagerFile,
}

/// Why no set of files can be chosen. The messages refer to the fields of a restore's
/// `from.manager`.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum NoFiles {
    #[error(
        "nothing under {under} is a file of Dynomite-manager: see base, datacenter and rack of \
         from.manager; keys are BASE/DATACENTER/RACK/TOKEN/MILLISECONDS"
    )]
    None { under: String },
    #[error(
        "there is no file of {tokens} {when}: name another day in from.manager.date, or in \
         from.manager.tokens the tokens that the old ring had"
    )]
    Missing { tokens: String, when: String },
    #[error(
        "the newest file of {old} is from {from}, but other tokens have files from {to}: set a day in \
         from.manager.date, or in from.manager.tokens the tokens that the old ring had"
    )]
    Apart { old: String, from: Date, to: Date },
}

/// The day on which a backup file was written. The file is named after the local midnight of its
/// machine. In time zones from UTC-11 to UTC+12, the nearest UTC midnight begins the same day.
pub fn day(file: &ManagerFile) -> Date {
    let noon = file.day.saturating_add(SignedDuration::from_hours(12));
    let noon = noon.unwrap_or(file.day);
    // Adding 12 hours also works at UTC+12, where local midnight is noon UTC of the day before.
    noon.to_zoned(TimeZone::UTC).date()
}

/// Chooses one backup file for each token, sorted by token. Among equally new files, it takes that
/// of the first rack by name. Any rack will do, because every rack holds all the data.
pub fn choose<'k>(
    base: &str,
    keys: impl IntoIterator<Item = &'k str>,
    wanted: &Wanted,
) -> Result<Vec<Chosen>, NoFiles> {
    let files = keys.into_iter().filter_map(|key| match find(base, key) {
        Found::Manager(file) => Some(Chosen {
            key: key.to_owned(),
            file,
        }),
        _ => None,
    });
    let of_rack = |file: &ManagerFile| wanted.rack.as_ref().is_none_or(|rack| *rack == file.rack);
    let mut files: Vec<Chosen> = files
        .filter(|chosen| chosen.file.datacenter == wanted.datacenter && of_rack(&chosen.file))
        .collect();
    if files.is_empty() {
        let under = wanted.under(base);
        return Err(NoFiles::None { under });
    }
    let tokens: BTreeSet<Token> = if wanted.tokens.is_empty() {
        files.iter().map(|chosen| chosen.file.token).collect()
    } else {
        wanted.tokens.clone()
    };
    files.retain(|chosen| wanted.day.is_none_or(|wanted| day(&chosen.file) == wanted));
    files.sort_by_key(|chosen| {
        let rack = chosen.file.rack.clone();
        (std::cmp::Reverse(chosen.file.day), rack)
    });
    let mut by_token: BTreeMap<Token, Chosen> = BTreeMap::new();
    for chosen in files {
        if tokens.contains(&chosen.file.token) {
            by_token.entry(chosen.file.token).or_insert(chosen);
        }
    }
    let missing = tokens.iter().filter(|token| !by_token.contains_key(token));
    let missing: Vec<Token> = missing.copied().collect();
    if !missing.is_empty() {
        let day = wanted.day.map(|day| format!("of {day}"));
        return Err(NoFiles::Missing {
            tokens: names(&missing),
            when: day.unwrap_or_else(|| "of any day".to_owned()),
        });
    }
    let chosen: Vec<Chosen> = by_token.into_values().collect();
    if wanted.tokens.is_empty() {
        check_same_time(&chosen)?;
    }
    Ok(chosen)
}

fn check_same_time(chosen: &[Chosen]) -> Result<(), NoFiles> {
    let Some(newest) = chosen.iter().max_by_key(|chosen| chosen.file.day) else {
        return Ok(());
    };
    let is_old =
        |chosen: &&Chosen| newest.file.day.duration_since(chosen.file.day) > SAME_DAY_WINDOW;
    let old: Vec<&Chosen> = chosen.iter().filter(is_old).collect();
    let Some(oldest) = old.iter().min_by_key(|chosen| chosen.file.day) else {
        return Ok(());
    };
    let tokens: Vec<Token> = old.iter().map(|chosen| chosen.file.token).collect();
    Err(NoFiles::Apart {
        old: names(&tokens),
        from: day(&oldest.file),
        to: day(&newest.file),
    })
}

fn names(tokens: &[Token]) -> String {
    let named: Vec<String> = tokens.iter().take(NAMED).map(ToString::to_string).collect();
    let more = match tokens.len().saturating_sub(NAMED) {
        0 => String::new(),
        more => format!(" and {more} more"),
    };
    let word = if tokens.len() == 1 { "token" } else { "tokens" };
    format!("{word} {}{more}", named.join(", "))
}

#[cfg(test)]
mod tests {
    use super::*;

    const DAY: i64 = 86_400_000;
    /// 2015-11-22, midnight of UTC.
    const SUNDAY: i64 = 1_448_150_400_000;

    fn key(rack: &str, token: u32, millis: i64) -> String {
        format!("backup/us-east-1/{rack}/{token}/{millis}")
    }

    fn wanted(day: Option<&str>) -> Wanted {
        Wanted {
            datacenter: "us-east-1".to_owned(),
            day: day.map(|day| day.parse().expect("a day")),
            ..Wanted::default()
        }
    }

    fn chosen(keys: &[String], wanted: &Wanted) -> Result<Vec<String>, String> {
        let chosen = choose("backup", keys.iter().map(String::as_str), wanted);
        let chosen = chosen.map_err(|why| why.to_string())?;
        Ok(chosen.into_iter().map(|chosen| chosen.key).collect())
    }

    #[test]
    fn a_file_of_each_token_is_of_the_day_and_of_any_rack() {
        let keys = [
            key("c", 1, SUNDAY),
            key("d", 1, SUNDAY),
            key("d", 2, SUNDAY),
            key("c", 1, SUNDAY - DAY),
            key("c", 2, SUNDAY - DAY),
            "backup/us-west-2/a/1/1448150400000".to_owned(),
            "backup/us-east-1/notes.txt".to_owned(),
        ];
        let sunday = vec![key("c", 1, SUNDAY), key("d", 2, SUNDAY)];
        assert_eq!(
            chosen(&keys, &wanted(Some("2015-11-22"))),
            Ok(sunday.clone())
        );
        assert_eq!(chosen(&keys, &wanted(None)), Ok(sunday));
        let saturday = vec![key("c", 1, SUNDAY - DAY), key("c", 2, SUNDAY - DAY)];
        assert_eq!(chosen(&keys, &wanted(Some("2015-11-21"))), Ok(saturday));
        let mut of_rack = wanted(Some("2015-11-22"));
        of_rack.rack = Some("d".to_owned());
        let d = vec![key("d", 1, SUNDAY), key("d", 2, SUNDAY)];
        assert_eq!(chosen(&keys, &of_rack), Ok(d));
        // Choosing rack c must fail, because it has no file for one token, whose data would be
        // lost.
        of_rack.rack = Some("c".to_owned());
        let why = chosen(&keys, &of_rack).expect_err("one is missing");
        assert!(
            why.contains("token 2 of 2015-11-22") && why.contains("from.manager.date"),
            "{why}"
        );
        of_rack.tokens = [Token(1)].into();
        assert_eq!(chosen(&keys, &of_rack), Ok(vec![key("c", 1, SUNDAY)]));
    }

    #[test]
    fn the_newest_files_are_of_one_time_unless_somebody_names_the_tokens() {
        let keys = [
            key("a", 1, SUNDAY),
            key("a", 2, SUNDAY - 9 * DAY),
            key("a", 3, SUNDAY),
        ];
        let why = chosen(&keys, &wanted(None)).expect_err("2 is old");
        assert!(
            why.contains("token 2 is from 2015-11-13") && why.contains("2015-11-22"),
            "{why}"
        );
        let mut named = wanted(None);
        named.tokens = [Token(1), Token(3)].into();
        assert_eq!(
            chosen(&keys, &named),
            Ok(vec![keys[0].clone(), keys[2].clone()])
        );
        named.tokens = [Token(1), Token(2), Token(3)].into();
        assert_eq!(chosen(&keys, &named).map(|keys| keys.len()), Ok(3));
        named.tokens = [Token(4)].into();
        let why = chosen(&keys, &named).expect_err("there is none");
        assert!(why.contains("token 4 of any day"), "{why}");
        let why = chosen(&[], &wanted(None)).expect_err("nothing is there");
        assert!(
            why.contains("backup/us-east-1/") && why.contains("from.manager"),
            "{why}"
        );
    }

    #[test]
    fn a_day_is_that_of_the_machines_zone() {
        for (hours, expected) in [
            (0, "2015-11-22"),
            (8, "2015-11-22"),
            (11, "2015-11-22"),
            (-1, "2015-11-22"),
            (-12, "2015-11-22"),
            (24, "2015-11-23"),
        ] {
            let key = key("a", 1, SUNDAY + hours * 3_600_000);
            let Found::Manager(file) = find("backup", &key) else {
                panic!("{key} is one");
            };
            assert_eq!(day(&file).to_string(), expected, "{hours}");
        }
    }

    #[test]
    fn many_missing_tokens_are_named_in_part() {
        let mut wanted = wanted(None);
        wanted.tokens = (1..=8).map(Token).collect();
        let why = chosen(&[key("a", 9, SUNDAY)], &wanted).expect_err("they are missing");
        assert!(why.contains("tokens 1, 2, 3, 4, 5 and 3 more"), "{why}");
    }
}
