//! Defines a *case* of the fuzz test: a short sequence of requests, on keys that no other case
//! uses.

use std::fmt;
use std::time::{Duration, SystemTime};

/// The requests of a case are sent in this many pipelines, called *beats*. Short TTLs expire
/// between two beats.
pub(crate) const BEATS: usize = 3;
pub(super) const SHORT_TTL: Duration = Duration::from_millis(30);
/// A placeholder argument, which is replaced with the Unix time at which a short TTL expires.
pub(super) const SOON: &str = "<soon>";
/// Placeholders for the three keys of a test case.
pub(super) const KEYS: [&str; 3] = ["<a>", "<b>", "<c>"];

/// A script that executes its arguments as requests. Each request is preceded by its number of
/// arguments.
const SCRIPT: &str = "local at = 1 while at < #ARGV do local last = at + ARGV[at] \
    redis.pcall(unpack(ARGV, at + 1, last)) at = last + 1 end";

/// Whether a request is sent alone, in a transaction or in a script. Consecutive requests with the
/// same wrapping share one transaction or script. Only a script can span several databases.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Wrapping {
    Plain,
    Transaction,
    WatchedTransaction,
    Script,
}

#[derive(Clone, PartialEq, Eq)]
pub(super) struct Step {
    pub(super) beat: usize,
    pub(super) database: u8,
    pub(super) wrapping: Wrapping,
    /// The command and its arguments. Each character stands for one byte, so that arguments can be
    /// binary.
    pub(super) words: Vec<String>,
}

impl Step {
    /// How this request is sent. A blocking command is always sent in a transaction, where it does
    /// not block.
    fn wrapping(&self) -> Wrapping {
        let name = &self.words[0];
        let blocks = ["bl", "br", "bz"].iter().any(|it| name.starts_with(it))
            || name.starts_with("xread") && self.words.iter().any(|it| it == "block");
        if blocks {
            Wrapping::Transaction
        } else {
            self.wrapping
        }
    }

    fn shares_wrapping(&self, next: &Self) -> bool {
        self.wrapping() == next.wrapping()
            && (self.database == next.database || self.wrapping() == Wrapping::Script)
    }
}

/// Returns the `SELECT` request for `database`, unless that database is already `selected`.
fn select(selected: &mut u8, database: u8) -> Option<Vec<Vec<u8>>> {
    (std::mem::replace(selected, database) != database)
        .then(|| vec!["SELECT".into(), database.to_string().into()])
}

#[derive(Clone, PartialEq, Eq)]
pub(crate) struct Case {
    /// The name of the first key, if that key is deliberately named like an option of a command.
    pub(super) name: Option<String>,
    pub(super) steps: Vec<Step>,
}

impl Case {
    /// Parses a hand-written test case. `; ` separates requests, and ` | ` separates the pipelines
    /// (*beats*) between which short TTLs expire. Each beat is one transaction, so that nothing
    /// expires within it on a slow machine.
    pub(crate) fn parse(text: &str) -> Self {
        let steps = text.split(" | ").enumerate().flat_map(|(beat, requests)| {
            requests.split("; ").map(move |request| Step {
                beat,
                database: 0,
                wrapping: Wrapping::Transaction,
                words: request.split(' ').map(str::to_owned).collect(),
            })
        });
        Self {
            name: None,
            steps: steps.collect(),
        }
    }

    pub(super) fn has(&self, command: &str) -> bool {
        self.steps.iter().any(|it| it.words[0] == command)
    }

    pub(super) fn select(&mut self, database: u8) {
        for step in &mut self.steps {
            step.database = database;
        }
    }

    /// The requests of one pipeline (`beat`) of the test case, with its placeholders replaced. They
    /// begin and end in database 0.
    pub(super) fn requests(&self, beat: usize, keys: &[String; 3]) -> Vec<Vec<Vec<u8>>> {
        let soon = SystemTime::UNIX_EPOCH.elapsed().unwrap() + SHORT_TTL;
        let bind = |word: &String| match KEYS.iter().position(|it| word.starts_with(it)) {
            Some(at) => word.replace(KEYS[at], &keys[at]).into_bytes(),
            None if word == SOON => soon.as_millis().to_string().into_bytes(),
            None => word.chars().map(|it| u8::try_from(it).unwrap()).collect(),
        };
        let steps: Vec<_> = self.steps.iter().filter(|it| it.beat == beat).collect();
        let (mut all, mut selected) = (Vec::new(), 0);
        for group in steps.chunk_by(|a, b| a.shares_wrapping(b)) {
            all.extend(select(&mut selected, group[0].database));
            if group[0].wrapping() == Wrapping::WatchedTransaction {
                all.push(["WATCH", &keys[1], &keys[2]].map(Vec::from).to_vec());
            }
            let requests = group
                .iter()
                .map(|it| it.words.iter().map(bind).collect::<Vec<_>>());
            match group[0].wrapping() {
                Wrapping::Plain => all.extend(requests),
                Wrapping::Transaction | Wrapping::WatchedTransaction => {
                    all.push(vec!["MULTI".into()]);
                    all.extend(requests);
                    all.push(vec!["EXEC".into()]);
                }
                Wrapping::Script => {
                    let head = ["EVAL", SCRIPT, "3", &keys[0], &keys[1], &keys[2]];
                    let mut words = head.map(Vec::from).to_vec();
                    let mut in_script = selected;
                    let requests = group.iter().zip(requests).flat_map(|(step, request)| {
                        select(&mut in_script, step.database)
                            .into_iter()
                            .chain([request])
                    });
                    for request in requests {
                        words.push(request.len().to_string().into());
                        words.extend(request);
                    }
                    all.push(words);
                }
            }
        }
        all.extend(select(&mut selected, 0));
        all
    }

    /// Simpler variants of this test case, for shrinking a failure. The shortest variant comes
    /// first.
    pub(super) fn simpler(&self) -> Vec<Self> {
        let (mut all, count) = (Vec::new(), self.steps.len());
        let mut add = |change: &dyn Fn(&mut Self)| {
            let mut case = self.clone();
            change(&mut case);
            if case != *self && !case.steps.is_empty() && !all.contains(&case) {
                all.push(case);
            }
        };
        add(&|it| it.name = None);
        for length in [count / 2, count / 4, 2, 1]
            .into_iter()
            .filter(|it| *it > 0)
        {
            for from in (0..count).step_by(length) {
                add(&|it| drop(it.steps.drain(from..count.min(from + length))));
            }
        }
        add(&|it| {
            it.steps
                .iter_mut()
                .for_each(|it| it.wrapping = Wrapping::Plain);
        });
        all
    }
}

impl fmt::Display for Case {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (at, step) in self.steps.iter().enumerate() {
            if at > 0 && self.steps[at - 1].beat != step.beat {
                writeln!(out, "    (short lifetimes end)")?;
            }
            write!(out, "    [{}]", step.database)?;
            for word in &step.words {
                let word = self
                    .name
                    .as_ref()
                    .filter(|_| word == KEYS[0])
                    .unwrap_or(word);
                if word.is_empty() || word.contains(|it: char| !it.is_ascii_graphic()) {
                    write!(out, " {word:?}")?;
                } else {
                    write!(out, " {word}")?;
                }
            }
            match step.wrapping() {
                Wrapping::Plain => writeln!(out)?,
                wrapping => writeln!(out, "    ({wrapping:?})")?,
            }
        }
        Ok(())
    }
}
