//! Generates random requests from a syntax such as `set $string $value [nx|xx] [ex $ttl]`.
//!
//! | syntax | meaning |
//! |---|---|
//! | `(a\|b c)` | one of the alternatives |
//! | `[a\|b]` | one of the alternatives, or nothing |
//! | `{a b}` | once to three times |
//! | `;` | ends a request |
//! | `$list`, `$hash`, ... | mostly a key of this type; else a missing key, or a key of another type |
//! | `$list!` | always a key of this type |
//! | `$anywhere` | a key on any node; all other keys of a case are on one node |
//! | `$same` | the first key of the case |
//! | `$database` | a database that the case can reach from its own |
//! | `$value`, `$index`, ... | an argument from this pool in `words.rs` |

use std::fmt;

use super::words::{CONTENTS, GARBAGE, POOLS, TIMELESS_TYPES};

/// A test case: its requests, and the data that exists before them.
pub(super) struct Case {
    /// The database that is selected when the setup and the requests begin.
    pub(super) database: u8,
    /// Requests that fill the keys.
    pub(super) setup: Vec<Vec<String>>,
    pub(super) requests: Vec<Vec<String>>,
    /// Every argument that a server may interpret as a key.
    pub(super) keys: Vec<String>,
    /// Whether a request is deliberately malformed, with a wrong, missing or extra argument.
    pub(super) is_damaged: bool,
    /// Whether the requests are wrapped in `MULTI` and `EXEC`, if their commands allow that.
    pub(super) is_queued: bool,
}

impl fmt::Display for Case {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let show = |requests: &[Vec<String>]| {
            let lines: Vec<String> = requests.iter().map(|it| it.join(" ")).collect();
            lines.join("; ").escape_debug().to_string()
        };
        write!(
            out,
            "{}\n  in database {} after {}",
            show(&self.requests),
            self.database,
            show(&self.setup)
        )
    }
}

/// Expands a syntax into requests. The implementer supplies the values for the `$name`
/// placeholders.
pub(crate) trait Grammar {
    /// The state of the random number generator.
    fn state(&mut self) -> &mut u64;

    /// A value for the placeholder `$name`.
    fn word(&mut self, name: &str) -> String;

    /// A number below `end`, by the `SplitMix64` algorithm.
    fn below(&mut self, end: usize) -> usize {
        let state = self.state();
        *state = state.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (*state ^ (*state >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        usize::try_from((mixed ^ (mixed >> 31)) % end as u64).unwrap()
    }

    fn pick<T: Clone>(&mut self, choices: &[T]) -> T {
        choices[self.below(choices.len())].clone()
    }

    fn requests(&mut self, syntax: &str) -> Vec<Vec<String>> {
        let mut spaced = syntax.to_owned();
        for sign in ["(", ")", "[", "]", "{", "}", "|", ";"] {
            spaced = spaced.replace(sign, &format!(" {sign} "));
        }
        let mut words = Vec::new();
        self.expand(&spaced.split_whitespace().collect::<Vec<_>>(), &mut words);
        let requests = words.split(|word| word == ";").filter(|it| !it.is_empty());
        requests.map(<[String]>::to_vec).collect()
    }

    fn expand<'a>(&mut self, mut tokens: &'a [&'a str], words: &mut Vec<String>) {
        while let [token, rest @ ..] = tokens {
            tokens = rest;
            let times = match *token {
                "(" => 1,
                "[" => self.below(2),
                "{" => 1 + self.below(3),
                word => {
                    let word = word
                        .strip_prefix('$')
                        .map_or(word.to_owned(), |it| self.word(it));
                    words.push(word);
                    continue;
                }
            };
            let choices = alternatives(&mut tokens);
            for _ in 0..times {
                let choice = self.pick(&choices);
                self.expand(choice, words);
            }
        }
    }
}

pub(super) struct Generator {
    state: u64,
    syntax: &'static str,
    /// A hash tag for each node of a rack.
    tags: Vec<String>,
    /// The databases from which the placeholder `$database` is chosen.
    databases: &'static [u8],
    /// The hash tag of the current test case's keys.
    tag: String,
    /// The keys of the current test case, each with the syntax of the requests that create it.
    keys: Vec<(String, &'static str)>,
}

impl Generator {
    /// Creates the generator of test cases for one syntax. Each syntax has its own stream of random
    /// numbers, so that adding a syntax does not change the cases of the other syntaxes.
    pub(super) fn new(
        seed: u64,
        syntax: &'static str,
        tags: &[String],
        databases: &'static [u8],
    ) -> Self {
        let mix = |state: u64, byte| state.wrapping_mul(31).wrapping_add(u64::from(byte));
        Self {
            state: syntax.bytes().fold(seed, mix),
            syntax,
            tags: tags.to_vec(),
            databases,
            tag: String::new(),
            keys: Vec::new(),
        }
    }

    /// A random number below `end`. It does not advance the generator, so the next test case is
    /// unaffected.
    pub(super) fn lot(&mut self, end: usize) -> usize {
        let state = self.state;
        self.state = !state;
        let lot = self.below(end);
        self.state = state;
        lot
    }

    /// Generates a random test case that starts in `database`. Its keys have a hash tag only in
    /// database 0.
    pub(super) fn case(&mut self, database: u8, is_damaged: bool) -> Case {
        self.tag = self.pick(&self.tags.clone());
        if database > 0 {
            self.tag.clear();
        }
        let mut requests = self.requests(self.syntax);
        let (mut setup, mut keys) = (Vec::new(), Vec::new());
        for (key, content) in std::mem::take(&mut self.keys) {
            for mut request in self.requests(content) {
                for word in request.iter_mut().filter(|word| *word == "KEY") {
                    word.clone_from(&key);
                }
                setup.push(request);
            }
            keys.push(key);
        }
        if self.syntax.contains("$database") {
            // Create keys with the same names in another database.
            let twins: Vec<_> = keys
                .iter()
                .map(|key| vec!["setnx".into(), key.clone(), "twin".into()])
                .collect();
            setup.extend(self.requests("select $database"));
            setup.extend(twins);
            setup.extend(self.requests(&format!("select {database}")));
        }
        if is_damaged {
            let index = self.below(requests.len());
            self.damage(&mut requests[index]);
            let words = requests[index].iter().filter(|word| word.is_ascii());
            keys.extend(
                words
                    .filter(|word| database > 0 || !word.is_empty())
                    .cloned(),
            );
        }
        for request in &mut requests {
            for word in request.iter_mut().take(1).filter(|_| self.below(2) == 0) {
                word.make_ascii_uppercase();
            }
        }
        Case {
            database,
            setup,
            requests,
            keys,
            is_damaged,
            is_queued: !is_damaged && !self.syntax.contains("$anywhere") && self.below(4) == 0,
        }
    }

    fn damage(&mut self, request: &mut Vec<String>) {
        let garbage = self.pick(GARBAGE).to_owned();
        let at = 1 + self.below(request.len());
        match self.below(4) {
            0 if at < request.len() => request.truncate(at),
            1 if at < request.len() => drop(request.remove(at)),
            2 if at < request.len() => request[at] = garbage,
            _ => request.insert(at, garbage),
        }
    }
}

impl Grammar for Generator {
    fn state(&mut self) -> &mut u64 {
        &mut self.state
    }

    fn word(&mut self, name: &str) -> String {
        if let Some((_, pool)) = POOLS.iter().find(|(pool, _)| *pool == name) {
            return self.pick(pool).to_owned();
        }
        match name {
            "database" => return self.pick(self.databases).to_string(),
            "same" => return self.keys[0].0.clone(),
            _ => {}
        }
        let other = self.pick(TIMELESS_TYPES);
        let (tag, kind) = match (name, self.below(10)) {
            ("anywhere", _) => (self.pick(&self.tags.clone()), other),
            ("key", _) => (self.tag.clone(), other),
            (name, _) if name.ends_with('!') => (self.tag.clone(), name.trim_end_matches('!')),
            (_, 0) => (self.tag.clone(), "missing"),
            (_, 1) => (self.tag.clone(), other),
            (name, _) => (self.tag.clone(), name),
        };
        let content = CONTENTS.iter().find(|(name, _)| *name == kind);
        let (_, content) = content.unwrap_or_else(|| panic!("words.rs has no ${name}"));
        let key = format!("{tag}{kind}{}", self.below(3));
        if !self.keys.iter().any(|(known, _)| *known == key) {
            self.keys.push((key.clone(), content));
        }
        key
    }
}

/// Consumes the syntax up to the closing bracket, and returns its alternatives. A `|` inside inner
/// brackets does not separate alternatives.
fn alternatives<'a>(tokens: &mut &'a [&'a str]) -> Vec<&'a [&'a str]> {
    let all = *tokens;
    let (mut found, mut start, mut depth) = (Vec::new(), 0, 0);
    for (at, token) in all.iter().enumerate() {
        match (*token, depth) {
            ("(" | "[" | "{", _) => depth += 1,
            ("|", 0) => {
                found.push(&all[start..at]);
                start = at + 1;
            }
            (")" | "]" | "}", 0) => {
                found.push(&all[start..at]);
                *tokens = &all[at + 1..];
                return found;
            }
            (")" | "]" | "}", _) => depth -= 1,
            _ => {}
        }
    }
    panic!("a bracket is not closed in {all:?}");
}
