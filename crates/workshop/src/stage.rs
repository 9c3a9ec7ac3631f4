//! Reports a command's progress on a terminal or in a log. A command consists of named steps,
//! called stages. Each stage has a spinner or a progress bar, and the command ends with a table of
//! the stages' durations.

use std::collections::BTreeSet;
use std::io::IsTerminal;
use std::sync::mpsc::{self, RecvTimeoutError, Sender};
use std::sync::{Arc, LazyLock, Mutex, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::Result;
use indicatif::{MultiProgress, ProgressBar, ProgressStyle};

/// How often a spinner turns on a terminal.
const SPINNER_INTERVAL: Duration = Duration::from_millis(120);

/// When a stage has printed nothing for this long, a "still running" line is logged.
const STILL_RUNNING_LOG_INTERVAL: Duration = Duration::from_secs(25);

/// All progress bars on the terminal. There may be several, because stages can run in parallel.
static BARS: LazyLock<MultiProgress> = LazyLock::new(MultiProgress::new);

/// Prints a line without disturbing the progress bars.
pub fn say(line: &str) {
    BARS.suspend(|| println!("{line}"));
}

/// The stages of one command, in the order they ran.
pub struct Stages {
    /// Each stage that was left out, with the reason.
    left_out: BTreeSet<String>,
    begun: Instant,
    ended: Vec<Ended>,
}

struct Ended {
    name: String,
    took: Duration,
    processor: Duration,
    outcome: Outcome,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Outcome {
    Done,
    Failed,
    Skipped,
}

impl Outcome {
    fn word(self) -> &'static str {
        match self {
            Self::Done => "done",
            Self::Failed => "FAILED",
            Self::Skipped => "skipped",
        }
    }
}

impl Default for Stages {
    fn default() -> Self {
        Self::new()
    }
}

impl Stages {
    /// Creates an empty list of stages, and starts to measure the duration of the whole command.
    pub fn new() -> Self {
        Self {
            begun: Instant::now(),
            ended: Vec::new(),
            left_out: BTreeSet::new(),
        }
    }

    /// Runs `work` as the stage `name`. Shows that the stage is running, and then how long it took.
    pub fn run<T>(&mut self, name: &str, work: impl FnOnce(&Stage) -> Result<T>) -> Result<T> {
        let stage = Stage::begin(name);
        let begun = Instant::now();
        let result = work(&stage);
        let outcome = if result.is_ok() {
            Outcome::Done
        } else {
            Outcome::Failed
        };
        stage.bar.finish_and_clear();
        let mut processor = Duration::ZERO;
        stage.remember(|latest| processor = latest.processor);
        self.close(Ended {
            name: name.to_owned(),
            took: begun.elapsed(),
            processor,
            outcome,
        });
        result
    }

    /// Records a stage that was not needed or not possible, with the reason.
    pub fn skip(&mut self, name: &str, why: &str) {
        say(&format!("  - {name}: skipped, {why}"));
        self.left_out.insert(format!("{name}: {why}"));
        self.ended.push(Ended {
            name: name.to_owned(),
            took: Duration::ZERO,
            processor: Duration::ZERO,
            outcome: Outcome::Skipped,
        });
    }

    fn close(&mut self, ended: Ended) {
        let Ended { name, outcome, .. } = &ended;
        let mark = if *outcome == Outcome::Done { '+' } else { '!' };
        let mut line = format!(
            "  {mark} {name}: {} in {}",
            outcome.word(),
            seconds(ended.took)
        );
        if ended.processor.as_secs() > 0 {
            line = format!("{line}, with {} of CPU time", seconds(ended.processor));
        }
        say(&line);
        self.ended.push(ended);
    }

    /// The total CPU time of the programs that the stages ran.
    pub fn processor_time(&self) -> Duration {
        self.ended.iter().map(|ended| ended.processor).sum()
    }

    /// Adds the stages of `other`, which has recorded work that ran in parallel.
    pub fn absorb(&mut self, other: Self) {
        self.ended.extend(other.ended);
        self.left_out.extend(other.left_out);
    }

    /// The skipped stages, each with its reason.
    pub fn left_out(&self) -> impl Iterator<Item = &String> {
        self.left_out.iter()
    }

    /// Prints the table of all stages with their times.
    pub fn summary(&self) {
        println!("{}", self.table());
    }

    fn table(&self) -> String {
        let total = ("total", self.begun.elapsed(), "");
        let rows = self
            .ended
            .iter()
            .map(|ended| (ended.name.as_str(), ended.took, ended.outcome.word()))
            .chain([total]);
        let width = self
            .ended
            .iter()
            .map(|ended| ended.name.len())
            .max()
            .unwrap_or(0)
            .max("total".len());
        rows.map(|(name, took, word)| {
            format!("  {name:<width$}  {:>12}  {word}", seconds(took))
                .trim_end()
                .to_owned()
        })
        .collect::<Vec<_>>()
        .join("\n")
    }
}

pub struct Stage {
    name: String,
    bar: ProgressBar,
    latest: Arc<Mutex<Latest>>,
    /// Dropping this stops the thread that logs a "still running" line while the stage prints
    /// nothing.
    _pulse: Option<Sender<()>>,
}

/// The latest progress of a stage, which is logged when the stage has printed nothing for a while.
struct Latest {
    /// When this stage last wrote a line to the log.
    logged_at: Instant,
    message: String,
    position: Option<(u64, u64)>,
    /// The CPU time of those programs of the stage that have exited.
    processor: Duration,
}

impl Stage {
    fn begin(name: &str) -> Self {
        let latest = Arc::new(Mutex::new(Latest {
            logged_at: Instant::now(),
            message: String::new(),
            position: None,
            processor: Duration::ZERO,
        }));
        let pulse = (!interactive()).then(|| pulse(name.to_owned(), Arc::clone(&latest)));
        let bar = if interactive() {
            let bar = BARS.add(ProgressBar::new_spinner().with_style(spinner_style()));
            bar.set_prefix(name.to_owned());
            bar.enable_steady_tick(SPINNER_INTERVAL);
            bar
        } else {
            say(&format!("  > {name}"));
            ProgressBar::hidden()
        };
        Self {
            name: name.to_owned(),
            bar,
            latest,
            _pulse: pulse,
        }
    }

    pub fn name(&self) -> &str {
        &self.name
    }

    /// On a terminal, prints the stage's name as a heading for the lines that follow. In a log, the
    /// name was already printed when the stage began.
    pub fn print_heading(&self) {
        if !self.bar.is_hidden() {
            say(&format!("  > {}", self.name));
        }
    }

    fn remember(&self, change: impl FnOnce(&mut Latest)) {
        change(&mut self.latest.lock().unwrap_or_else(PoisonError::into_inner));
    }

    pub(crate) fn add_processor_time(&self, time: Duration) {
        self.remember(|latest| latest.processor += time);
    }

    /// Reports what the stage is doing right now. In a log, the message is a line of its own.
    pub fn note(&self, message: &str) {
        if self.bar.is_hidden() {
            self.remember(|latest| latest.logged_at = Instant::now());
            say(&format!("    {}: {message}", self.name));
        } else {
            self.bar.set_message(message.to_owned());
        }
    }

    /// Shows `message` on a terminal, in place of the previous message. Use this for the many lines
    /// that another program prints. In a log, only the newest message appears, as part of the
    /// "still running" line.
    pub fn live(&self, message: &str) {
        self.remember(|latest| message.clone_into(&mut latest.message));
        self.bar.set_message(message.to_owned());
    }

    /// Shows a progress bar at `position` out of `length`. In a log, the numbers appear in the
    /// "still running" line.
    pub fn progress(&self, position: u64, length: u64) {
        self.remember(|latest| latest.position = Some((position, length)));
        if self.bar.length() != Some(length) {
            self.bar.set_length(length);
            self.bar.set_style(bar_style());
        }
        self.bar.set_position(position);
    }
}

/// Starts a thread that logs the stage's progress whenever the stage has printed nothing for a
/// while. The thread stops when the sender is dropped.
fn pulse(name: String, latest: Arc<Mutex<Latest>>) -> Sender<()> {
    let (sender, end) = mpsc::channel();
    thread::spawn(move || {
        let begun = Instant::now();
        let mut wait = STILL_RUNNING_LOG_INTERVAL;
        while end.recv_timeout(wait) == Err(RecvTimeoutError::Timeout) {
            let mut latest = latest.lock().unwrap_or_else(PoisonError::into_inner);
            wait = STILL_RUNNING_LOG_INTERVAL.saturating_sub(latest.logged_at.elapsed());
            if wait.is_zero() {
                say(&latest.line(&name, begun.elapsed()));
                latest.logged_at = Instant::now();
                wait = STILL_RUNNING_LOG_INTERVAL;
            }
        }
    });
    sender
}

impl Latest {
    /// The progress line, with the message shortened for readability.
    fn line(&self, name: &str, took: Duration) -> String {
        const LONGEST: usize = 100;
        let position = self.position.map(|(at, of)| format!(", {at} of {of}"));
        let message: String = self.message.trim().chars().take(LONGEST).collect();
        let separator = if message.is_empty() { "" } else { ": " };
        format!(
            "    {name}: still running after {}{}{separator}{message}",
            seconds(took),
            position.unwrap_or_default()
        )
    }
}

/// Whether output goes to a terminal, outside continuous integration.
fn interactive() -> bool {
    std::io::stderr().is_terminal()
        && std::io::stdout().is_terminal()
        && std::env::var_os("CI").is_none()
}

fn spinner_style() -> ProgressStyle {
    ProgressStyle::with_template("  {spinner} {prefix} [{elapsed}] {wide_msg}")
        .unwrap_or_else(|_| ProgressStyle::default_spinner())
}

fn bar_style() -> ProgressStyle {
    ProgressStyle::with_template("  {spinner} {prefix} [{elapsed}] {bar:24} {pos}/{len} {wide_msg}")
        .unwrap_or_else(|_| ProgressStyle::default_bar())
}

/// Formats a duration for display: in tenths of a second if it is short, otherwise in minutes and
/// seconds.
pub fn seconds(took: Duration) -> String {
    let whole = took.as_secs();
    if whole < 100 {
        format!("{:.1} s", took.as_secs_f64())
    } else {
        format!("{} min {:02} s", whole / 60, whole % 60)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn table_lists_every_stage_with_its_outcome() {
        let mut stages = Stages::new();
        stages.run("good", |_| Ok(())).unwrap();
        stages
            .run("bad", |_| -> Result<()> { anyhow::bail!("no") })
            .unwrap_err();
        stages.skip("not here", "no tool");
        let table = stages.table();
        let words: Vec<_> = table
            .lines()
            .map(|line| line.split_whitespace().last().unwrap_or_default())
            .collect();
        assert_eq!(words, ["done", "FAILED", "skipped", "s"]);
    }

    #[test]
    fn a_quiet_log_is_told_how_far_a_stage_is() {
        let mut latest = Latest {
            logged_at: Instant::now(),
            message: String::new(),
            position: None,
            processor: Duration::ZERO,
        };
        let took = Duration::from_secs(30);
        assert_eq!(latest.line("x", took), "    x: still running after 30.0 s");
        latest.message = "  Compiling serde\n".to_owned();
        latest.position = Some((3, 9));
        assert_eq!(
            latest.line("x", took),
            "    x: still running after 30.0 s, 3 of 9: Compiling serde"
        );
    }

    #[test]
    fn long_times_are_told_in_minutes() {
        assert_eq!(seconds(Duration::from_millis(1_550)), "1.6 s");
        assert_eq!(seconds(Duration::from_secs(303)), "5 min 03 s");
    }
}
