//! Generates the random cases of the fuzz test. Each case has one type of key, few commands and few
//! members, so that its requests interact.

use std::collections::BTreeMap;

use super::case::{BEATS, Case, KEYS, SOON, Step, Wrapping};
use super::repertoire::{Repertoire, options_of};
use crate::clients::differential::commands::name_of;
use crate::clients::differential::syntax::Grammar;
use crate::clients::differential::words::{CONTENTS, POOLS};

/// A value that is too long for a store's compact encodings.
pub(super) const LONG: &str =
    "a-word-of-more-than-sixty-four-bytes-which-no-compact-encoding-takes";

/// The values for argument placeholders, where they differ from those of the differential tests. A
/// TTL is either short enough to expire during the test, or much longer than the test.
#[rustfmt::skip]
const OWN_POOLS: &[(&str, &[&str])] = &[
    ("ttl", &["1000000", "2000000", "4000000", "0"]),
    ("millis", &["1", "5", "30", "30", "1000000", "2000000"]),
    ("moment_ms", &[SOON, SOON, "1", "4102444800000", "4202444800000"]),
    ("value", &["1", "7", "10", "-2.5", "", "nx", "fields", "pxat", "\0\u{ff}\r\n", LONG]),
    ("pattern", &["nosort", "#", "<b>*", "<b>*->1"]),
    ("duplicating_script", &["redis.call('restore', KEYS[2], 0, redis.call('dump', KEYS[1]), 'replace')"]),
];

const OWN_CONTENTS: &[(&str, &str)] = &[
    ("array", "arset KEY $count {$value}"),
    ("vectors", "vadd KEY values 3 1 2 $count $member"),
    ("cuckoo", "cf.reserve KEY 4; cf.add KEY $member"),
    ("counts", "cms.initbydim KEY 4 2; cms.incrby KEY $member 1"),
    ("top", "topk.reserve KEY 2 2 1 0.9; topk.add KEY {$member}"),
    ("series", "ts.add KEY 1 $count"),
];

fn contents() -> impl Iterator<Item = &'static (&'static str, &'static str)> {
    CONTENTS.iter().chain(OWN_CONTENTS)
}

/// The data type of the keys in a command's syntax, or `key` if any type will do.
fn type_of(syntax: &str) -> &'static str {
    let names = syntax.split('$').skip(1);
    let mut names = names.filter_map(|it| it.split(|it: char| !it.is_alphabetic()).next());
    let known = |name| contents().find(|it| it.0 == name && name != "missing");
    names.find_map(known).map_or("key", |it| it.0)
}

pub(super) struct Generator<'a> {
    state: u64,
    repertoire: &'a Repertoire,
    /// The command syntaxes for each type of key. Writes are listed more often than reads, so that
    /// they are picked more often.
    by_type: BTreeMap<&'static str, Vec<&'a str>>,
    members: Vec<String>,
}

impl<'a> Generator<'a> {
    pub(super) fn new(seed: u64, repertoire: &'a Repertoire) -> Self {
        let mut by_type = BTreeMap::<_, Vec<_>>::new();
        for syntax in &repertoire.syntaxes {
            let writes = repertoire.writes.contains(name_of(syntax)) || name_of(syntax) == "eval";
            let copies = std::iter::repeat_n(syntax.as_str(), if writes { 4 } else { 1 });
            by_type.entry(type_of(syntax)).or_default().extend(copies);
        }
        Self {
            state: seed,
            repertoire,
            by_type,
            members: vec!["1".into(), "2".into()],
        }
    }

    fn syntax_for(&mut self, kind: &str) -> &'a str {
        let at = self.below(self.by_type[kind].len());
        self.by_type[kind][at]
    }

    fn any_type(&mut self) -> &'static str {
        let mut types: Vec<_> = self
            .by_type
            .keys()
            .copied()
            .filter(|it| *it != "key")
            .collect();
        // Pick hashes and streams more often, because they have the most state that depends on
        // time.
        types.extend(["hash", "hash", "stream"].repeat(3));
        self.pick(&types)
    }

    fn fill(&mut self, kind: &str, key: &str) -> Vec<Vec<String>> {
        let content = contents()
            .find(|it| it.0 == kind)
            .map_or("set KEY 1", |it| it.1);
        self.requests(&content.replace("KEY", key))
    }

    /// A test case with one random request for `syntax`, preceded by the requests that create its
    /// first key.
    pub(super) fn sample(&mut self, syntax: &str) -> Case {
        let mut requests = self.fill(type_of(syntax), KEYS[0]);
        requests.extend(self.requests(syntax));
        let step = |words| Step {
            beat: 0,
            database: 0,
            wrapping: Wrapping::Plain,
            words,
        };
        Case {
            name: None,
            steps: requests.into_iter().map(step).collect(),
        }
    }

    /// Generates `count` random test cases. With `names_like_options`, some keys are named like a
    /// command's option. At most four cases can share such a name, so further cases get ordinary
    /// keys.
    pub(super) fn cases(&mut self, count: usize, names_like_options: bool) -> Vec<Case> {
        let mut cases: Vec<Case> = Vec::new();
        for _ in 0..count {
            let mut case = self.case();
            if !names_like_options || cases.iter().filter(|it| it.name == case.name).count() == 4 {
                case.name = None;
            }
            cases.push(case);
        }
        cases
    }

    fn case(&mut self) -> Case {
        let kind = self.any_type();
        let mut syntaxes: Vec<_> = (0..2 + self.below(5))
            .map(|_| self.syntax_for(kind))
            .collect();
        syntaxes.extend((0..self.below(3)).map(|_| self.syntax_for("key")));
        if self.below(8) == 0 {
            let other = self.any_type();
            syntaxes.push(self.syntax_for(other));
        }
        let options: Vec<_> = syntaxes.iter().flat_map(|it| options_of(it)).collect();
        let name = (!options.is_empty()).then(|| self.pick(&options).to_owned());
        self.members.truncate(2);
        for _ in 0..self.below(3) {
            let member = self.pick(&[name.as_deref().unwrap_or("4"), "3", "", LONG]);
            self.members.push(member.to_owned());
        }
        let (mut steps, mut wrapping) = (Vec::new(), Wrapping::Plain);
        for beat in 0..BEATS {
            let mut requests = if beat == 0 {
                self.opening(kind)
            } else {
                Vec::new()
            };
            for _ in 0..self.below(6) {
                let syntax = self.pick(&syntaxes);
                requests.extend(self.requests(syntax));
            }
            if self.below(4) == 0 {
                requests.extend(self.fill(kind, KEYS[0]));
            }
            for words in requests {
                if self.below(3) == 0 {
                    wrapping = self.pick(&[
                        Wrapping::Plain,
                        Wrapping::Plain,
                        Wrapping::Transaction,
                        Wrapping::Script,
                    ]);
                }
                // Send `LINSERT` outside a transaction, because in a transaction it can hang
                // Kvrocks, as the manual warns.
                if self.repertoire.is_kvrocks
                    && words[0] == "linsert"
                    && wrapping == Wrapping::Transaction
                {
                    wrapping = Wrapping::Plain;
                }
                steps.push(Step {
                    beat,
                    database: 0,
                    wrapping,
                    words,
                });
            }
        }
        Case { name, steps }
    }

    /// The first requests of a test case. They create its keys, and set TTLs on the keys and on
    /// their fields.
    fn opening(&mut self, kind: &str) -> Vec<Vec<String>> {
        let mut requests = self.fill(kind, KEYS[0]);
        if self.below(3) == 0 {
            requests.extend(self.fill(kind, KEYS[1]));
        }
        requests.extend(self.requests("(|pexpire <a> $millis|expire <a> 1000000)"));
        if kind == "hash" && self.repertoire.writes.contains("hpexpire") {
            requests.extend(self.requests("hpexpire <a> $millis fields 1 $member"));
        }
        requests
    }
}

impl Grammar for Generator<'_> {
    fn state(&mut self) -> &mut u64 {
        &mut self.state
    }

    fn word(&mut self, name: &str) -> String {
        if name == "member" {
            return self.pick(&self.members.clone());
        }
        let pool = OWN_POOLS.iter().chain(POOLS).find(|it| it.0 == name);
        let [a, b, c] = KEYS;
        self.pick(pool.map_or(&[a, a, a, a, a, b, b, c], |it| it.1))
            .to_owned()
    }
}
