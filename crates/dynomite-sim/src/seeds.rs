//! The seeds that a test runs, as the environment chooses them.

use std::env;
use std::ops::Range;

/// The `usual` seeds, or `many` in a long run. `DYNOMITE_TEST_SEED` names another first seed, and
/// `DYNOMITE_SIM_SEED` names all of them, as `7` or `7..20`.
///
/// # Panics
/// If one of the variables has another form.
pub fn chosen(usual: Range<u64>, many: u64) -> Range<u64> {
    choose(usual, many, |name| env::var(name).ok())
}

fn choose(usual: Range<u64>, many: u64, variable: impl Fn(&str) -> Option<String>) -> Range<u64> {
    let number =
        |text: &str| -> u64 { text.parse().expect("seeds and portions are whole numbers") };
    if let Some(text) = variable("DYNOMITE_SIM_SEED") {
        return match text.split_once("..") {
            Some((first, end)) => number(first)..number(end),
            None => number(&text)..number(&text) + 1,
        };
    }
    let first = variable("DYNOMITE_TEST_SEED").map_or(usual.start, |it| number(&it));
    let count = variable("DYNOMITE_TEST_LONG").map_or(usual.end - usual.start, |_| many);
    // Each shard of a long run takes its part of the seeds, as in `2/8`.
    let portion = variable("DYNOMITE_TEST_PORTION").unwrap_or_default();
    let (index, parts) = portion.split_once('/').unwrap_or(("0", "1"));
    let [begin, end] = [0, 1].map(|it| first + count * (number(index) + it) / number(parts));
    begin..end
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_environment_chooses_the_seeds() {
        for (variables, expected) in [
            ("", 1..3),
            ("SIM_SEED=7 TEST_LONG=1", 7..8),
            ("SIM_SEED=7..20", 7..20),
            ("TEST_LONG=1 TEST_SEED=100", 100..120),
            ("TEST_LONG=1 TEST_PORTION=0/3", 1..7),
            ("TEST_LONG=1 TEST_PORTION=1/3", 7..14),
            ("TEST_LONG=1 TEST_PORTION=2/3", 14..21),
        ] {
            let variable = |name: &str| {
                let mut pairs = variables.split(' ').filter_map(|it| it.split_once('='));
                pairs
                    .find(|it| name.ends_with(it.0))
                    .map(|it| it.1.to_owned())
            };
            assert_eq!(choose(1..3, 20, variable), expected, "{variables}");
        }
    }
}
