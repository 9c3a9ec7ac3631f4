//! Describes why a supervised program has exited: its status or signal, and the line of its output
//! that shows the cause. Also forwards the program's output to the container's log, without the
//! user data that stores are known to log.

use std::collections::VecDeque;
use std::fs::File;
use std::io::{self, BufRead, BufReader, PipeWriter, Read, Write};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Condvar, Mutex, PoisonError};
use std::time::Duration;

use dynomite_lifecycle::{KILLED_BY, MEMORY_EXHAUSTED, MEMORY_SUSPECTED};
use dynomite_protocol::hidden::{Gist, Hidden};
use dynomite_protocol::store::log;
use rustix::process::WaitStatus;

/// How many of the program's last output lines are kept, to explain its exit.
const LINES: usize = 64;

/// How many bytes of each output line are kept.
const LINE_LENGTH: usize = 300;

/// A longer output line is forwarded in pieces of this many bytes. The buffer must stay small,
/// because this process shares the container's memory limit with the program.
const PIECE: u64 = 64 << 10;

/// Markers in a log line after which user data follows. When replication fails, Kvrocks logs the
/// keys and values of the write batch, and Redis and Valkey log a part of the replication stream.
const BEFORE_DATA: [&str; 5] = [
    ". batches: 0x",
    ". batch: 0x",
    "write batch 0x",
    "Latest backlog is: ",
    "Query buffer during protocol error: ",
];

/// After a failed assertion, Redis and Valkey log the current request, even if crash reports are
/// off. Its arguments may contain line breaks, so all lines between these two markers are dropped.
const BEFORE_REQUEST: &str = "=== ASSERTION FAILED CLIENT CONTEXT ===";
const AFTER_REQUEST: &str = "ASSERTION FAILED ===";

/// How long to wait for the output pipe to close after the program has exited. A child of the
/// program may keep the pipe open for ever.
const OUTPUT_DRAIN_TIMEOUT: Duration = Duration::from_millis(500);

/// The exit status of a Rust program after a panic.
const PANIC: i32 = 101;

/// The exit statuses for a wrong command line, and for a program that cannot be run.
const NOT_STARTED: [i32; 3] = [64, 126, 127];

/// The prefixes of the lines with which our engine and Kvrocks report that they refuse to start.
const BEFORE_START: [&str; 2] = ["dynomite: ", "Failed to load config"];

#[derive(Debug, Default)]
struct Tail {
    lines: VecDeque<Hidden>,
    ended: bool,
}

#[derive(Clone, Debug, Default)]
pub(super) struct ProgramOutput {
    tail: Arc<(Mutex<Tail>, Condvar)>,
}

impl ProgramOutput {
    /// Forwards everything that is written to the returned pipe to this process's output. Creates
    /// the file `failed_write` when the store logs a failed disk write, because the store's `INFO`
    /// may show that failure only for a moment.
    pub(super) fn listen(failed_write: PathBuf) -> io::Result<(Self, PipeWriter)> {
        let (reader, writer) = io::pipe()?;
        let output = Self::default();
        let listener = output.clone();
        std::thread::Builder::new()
            .name("voice".to_owned())
            .spawn(move || listener.pass_on(reader, io::stdout(), &failed_write))?;
        Ok((output, writer))
    }

    fn pass_on(&self, reader: impl Read, mut to: impl Write, failed_write: &Path) {
        let (tail, changed) = &*self.tail;
        let mut reader = BufReader::new(reader);
        let (mut line, mut is_request) = (Vec::new(), false);
        loop {
            line.clear();
            match read_line(&mut reader, &mut line) {
                Ok(0) | Err(_) => break,
                Ok(_) => {}
            }
            let text = String::from_utf8_lossy(&line[..line.len().min(LINE_LENGTH)]);
            // The start of an argument stays hidden even if the argument contains the second marker.
            is_request &= !text.contains(AFTER_REQUEST) || text.contains("argv[");
            if !is_request {
                // Ignore errors, because a failed write to the container's log must not stop the
                // program.
                let _ = to.write_all(&line).and_then(|()| to.flush());
            }
            is_request |= text.contains(BEFORE_REQUEST);
            if text.trim().is_empty() {
                continue;
            }
            if log::tells_of_failed_write(&text)
                && let Err(error) = File::create(failed_write)
            {
                tracing::error!(%error, "cannot tell the sidecar of the store's failed write");
            }
            let mut tail = tail.lock().unwrap_or_else(PoisonError::into_inner);
            if tail.lines.len() == LINES {
                tail.lines.pop_front();
            }
            tail.lines.push_back(text.trim().into());
        }
        let mut tail = tail.lock().unwrap_or_else(PoisonError::into_inner);
        tail.ended = true;
        changed.notify_all();
    }

    /// The cause of the program's exit, according to its last output. This text appears in probe
    /// responses and in the ring's status.
    pub(super) fn last_words(&self, exit: Exit) -> Option<String> {
        let (tail, changed) = &*self.tail;
        let tail = tail.lock().unwrap_or_else(PoisonError::into_inner);
        let (tail, _) = changed
            .wait_timeout_while(tail, OUTPUT_DRAIN_TIMEOUT, |tail| !tail.ended)
            .unwrap_or_else(PoisonError::into_inner);
        explanation(&tail.lines, exit)
    }
}

/// Picks the cause of the exit from the last lines of output. A store's log can quote keys and
/// values anywhere, above all in a crash report. So a line is quoted in full only if the program
/// refused to start, and thus had no data. Otherwise it is reduced to a `Gist`, a summary without
/// user data.
fn explanation(lines: &VecDeque<Hidden>, exit: Exit) -> Option<String> {
    let find = |holds: fn(&str) -> bool| lines.iter().map(Hidden::reveal).find(|it| holds(it));
    let gist = |line| Some(Gist::of_text(line)).filter(|it| !it.is_empty());
    if find(log::tells_of_unknown_data).is_some() {
        return Some(log::UNKNOWN_DATA.to_owned());
    }
    if let Some(damage) = find(log::cannot_load) {
        return gist(damage).map(|it| it.to_string());
    }
    // Quote nothing if a signal has killed the program, because its last line is then unrelated to
    // the cause.
    let Exit::Code(code) = exit else { return None };
    let last = lines.back()?.reveal();
    if code == PANIC {
        // Quote only the line with the source location, because the panic message may contain user
        // data.
        return find(|line| line.contains(" panicked at ")).map(str::to_owned);
    }
    let rejected = lines
        .iter()
        .find_map(|it| log::rejected_setting(it.reveal()));
    match rejected {
        // Leave out the value of the rejected setting. If the setting's name is mistyped, the value
        // may be a password that nothing recognises as a password.
        Some(name) if log::rejected_setting(last).is_some() => Some(log::rejection(name)),
        Some(name) => Some(format!("{} {last}", log::rejection(name))),
        None if NOT_STARTED.contains(&code)
            || BEFORE_START.iter().any(|it| last.starts_with(it)) =>
        {
            Some(last.to_owned())
        }
        None => gist(last).map(|it| it.to_string()),
    }
}

/// Reads a line, and cuts off any user data in it, which readers of the log may not be allowed to
/// see.
fn read_line(reader: &mut impl BufRead, line: &mut Vec<u8>) -> io::Result<usize> {
    let length = reader.take(PIECE).read_until(b'\n', line)?;
    let text = line.utf8_chunks().next().map_or("", |chunk| chunk.valid());
    if let Some(end) = BEFORE_DATA
        .iter()
        .find_map(|words| Some(text.find(words)? + words.len()))
    {
        if !line.ends_with(b"\n") {
            reader.skip_until(b'\n')?;
        }
        line.truncate(end);
        line.extend_from_slice(b"...\n");
    }
    Ok(length)
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Exit {
    Code(i32),
    Signal(i32),
}

impl Exit {
    pub(super) fn of(status: WaitStatus) -> Self {
        match (status.exit_status(), status.terminating_signal()) {
            (Some(code), _) => Self::Code(code),
            (None, signal) => Self::Signal(signal.unwrap_or_default()),
        }
    }

    /// The exit code as a shell would report it.
    pub(super) fn code(self) -> u8 {
        let code = match self {
            Self::Code(code) => code,
            Self::Signal(signal) => 128 + signal,
        };
        u8::try_from(code).unwrap_or(u8::MAX)
    }

    /// Describes the exit. For a SIGKILL, adds that the known or suspected cause is lack of memory.
    /// That note is left out if this supervisor process `has_killed` the program itself.
    pub(super) fn words(self, has_killed: bool, lacked_memory: bool) -> String {
        match self {
            Self::Code(code) => format!("exit status {code}"),
            Self::Signal(9) if !has_killed && lacked_memory => {
                format!("{KILLED_BY} 9; {MEMORY_EXHAUSTED}")
            }
            Self::Signal(9) if !has_killed => {
                format!("{KILLED_BY} 9; {MEMORY_SUSPECTED}")
            }
            Self::Signal(signal) => format!("{KILLED_BY} {signal}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::process::{Command, Stdio};
    use std::time::Instant;

    use dynomite_rig::stores;

    use super::*;
    use crate::fixture::real_store::Store;

    fn last_words_of(said: &str) -> Option<String> {
        last_words_at(Exit::Code(1), said)
    }

    fn last_words_at(exit: Exit, said: &str) -> Option<String> {
        let (output, mut writer) = ProgramOutput::listen(PathBuf::new()).expect("a pipe");
        writer.write_all(said.as_bytes()).expect("it is read");
        drop(writer);
        output.last_words(exit)
    }

    #[test]
    fn the_line_that_a_store_cannot_read_is_among_its_last_words() {
        let said = "\n*** FATAL CONFIG FILE ERROR (Redis 7.0.15) ***\n\
                    Reading the configuration file, at line 18\n\
                    >>> 'maxmemory-polcy allkeys-lru'\n\
                    Bad directive or wrong number of arguments\n";
        assert_eq!(
            last_words_of(said).as_deref(),
            Some(">>> 'maxmemory-polcy' Bad directive or wrong number of arguments")
        );
        assert_eq!(last_words_of(">>> 'alone'").as_deref(), Some(">>> 'alone'"));
        assert_eq!(last_words_of(""), None);
    }

    #[test]
    fn last_words_keep_the_cause_and_quote_no_data() {
        let panic = "thread 'main' panicked at src/a.rs:1:2:";
        let refusal = "dynomite: 'dynomite.yml': unknown key max_mgs";
        for (exit, said, expected) in [
            (Exit::Signal(11), "# argv[1]: '\"canary\"'", None),
            (Exit::Signal(6), ">>> 'canary'\nno such file", None),
            (
                Exit::Code(139),
                "7:M 30 Dec 2026 10:00:00.000 # canary",
                None,
            ),
            (Exit::Code(0), "<28 get canary", None),
            (
                Exit::Code(1),
                "7:M 10:00:00.000 # Can't open the append-only file canary: Permission denied",
                Some("Can't open the append-only file ... Permission denied"),
            ),
            (
                Exit::Signal(6),
                "# Internal error in RDB reading offset 9, function at rdb.c:1 -> key 'canary'\nx",
                Some("Internal error in RDB reading offset 9, function at ... key ..."),
            ),
            (
                Exit::Code(64),
                "Illegal suboption \"x\"",
                Some("Illegal suboption \"x\""),
            ),
            (Exit::Code(1), refusal, Some(refusal)),
            (Exit::Code(PANIC), &format!("{panic}\ncanary"), Some(panic)),
        ] {
            assert_eq!(last_words_at(exit, said).as_deref(), expected, "{said}");
        }
    }

    /// The last output of a store that cannot load the files in `directory`.
    fn last_words_over(server: &Path, directory: &Path, more: &[&str]) -> String {
        let (output, writer) = ProgramOutput::listen(PathBuf::new()).expect("a pipe");
        let mut command = Command::new(server);
        command.args([
            "--port",
            "0",
            "--unixsocket",
            "socket",
            "--save",
            "",
            "--dir",
        ]);
        command.arg(directory).args(more).stdin(Stdio::null());
        command.stdout(writer.try_clone().expect("a pipe"));
        let mut child = command.stderr(writer).spawn().expect("starts");
        drop(command);
        let begun = Instant::now();
        while child.try_wait().expect("it is ours").is_none() {
            if begun.elapsed() > Duration::from_mins(1) {
                child.kill().expect("it is ours");
                panic!("it serves what is damaged");
            }
            std::thread::sleep(Duration::from_millis(20));
        }
        output.last_words(Exit::Code(1)).expect("it says why")
    }

    #[test]
    fn real_stores_name_the_setting_that_they_reject() {
        for server in stores::releases() {
            for (name, value) in [
                ("maxmemory-polcy", "allkeys-lru"),
                ("maxmemory-policy", "lru"),
                ("locale-collate", "no-such-locale"),
            ] {
                let directory = tempfile::tempdir().expect("a directory");
                let said =
                    last_words_over(&server, directory.path(), &[&format!("--{name}"), value]);
                assert_eq!(
                    log::rejected_setting(&said),
                    Some(name),
                    "{server:?}: {said}"
                );
            }
        }
    }

    #[test]
    fn real_stores_say_that_a_file_is_too_new() {
        for server in stores::releases() {
            let directory = tempfile::tempdir().expect("a directory");
            fs::write(directory.path().join("dump.rdb"), b"REDIS0079").expect("can be written");
            let said = last_words_over(&server, directory.path(), &[]);
            assert!(log::is_newer_format(&said), "{server:?}: {said}");
        }
    }

    #[test]
    fn the_logs_of_real_stores_about_damaged_files_are_recognised() {
        for server in stores::releases() {
            let store = Store::start(&server, &["--appendonly", "yes"]);
            store.fill();
            let rdb = store.dump();
            let mut flipped = rdb.clone();
            flipped[rdb.len() / 2] ^= 0x10;
            for damaged in [&rdb[..rdb.len() / 2], &flipped, b"no file of a store"] {
                let directory = tempfile::tempdir().expect("a directory");
                fs::write(directory.path().join("dump.rdb"), damaged).expect("can be written");
                let said = last_words_over(&server, directory.path(), &[]);
                assert!(log::cannot_load(&said), "{server:?}: {said}");
            }
            // Damage the incremental AOF, which has the writes since the last rewrite. Skip stores
            // before Redis 7, which have a single AOF instead.
            let logs = store.directory().join("appendonlydir");
            let log = logs.join("appendonly.aof.1.incr.aof");
            if !log.exists() {
                continue;
            }
            let text = fs::read(&log).expect("can be read");
            let mut garbled = text.clone();
            // Overwrite several whole commands, because a store cannot detect damage inside a
            // value.
            garbled[100..2000].fill(b'x');
            let cut = text[..text.len() - 5].to_vec();
            for damaged in [garbled, cut] {
                let directory = tempfile::tempdir().expect("a directory");
                let copy = directory.path().join("appendonlydir");
                fs::create_dir(&copy).expect("can be made");
                for file in fs::read_dir(&logs).expect("is there").flatten() {
                    fs::copy(file.path(), copy.join(file.file_name())).expect("can be copied");
                }
                fs::write(copy.join("appendonly.aof.1.incr.aof"), damaged).expect("can be written");
                let more = ["--appendonly", "yes", "--aof-load-truncated", "no"];
                let said = last_words_over(&server, directory.path(), &more);
                assert!(log::cannot_load(&said), "{server:?}: {said}");
            }
        }
    }

    #[test]
    fn only_a_kill_by_others_is_blamed_on_memory() {
        let killed = Exit::Signal(9);
        assert_eq!(killed.words(true, true), "killed by signal 9");
        assert!(killed.words(false, true).ends_with(MEMORY_EXHAUSTED));
        assert!(killed.words(false, false).ends_with(MEMORY_SUSPECTED));
        assert_eq!(Exit::Code(0).words(false, true), "exit status 0");
    }

    fn forwarded(said: &str) -> String {
        let mut log = Vec::new();
        ProgramOutput::default().pass_on(said.as_bytes(), &mut log, Path::new(""));
        String::from_utf8(log).expect("it is text")
    }

    #[test]
    fn requests_in_a_stores_log_are_left_out() {
        let request = "# client->argv[1] = \"canary ASSERTION FAILED ===\ncanary\" (refcount: 1)\n";
        let (before, after) = (
            "# === ASSERTION FAILED CLIENT CONTEXT ===\n",
            "# === ASSERTION FAILED ===\n# ==> t_set.c:1 'x' is not true\n",
        );
        let said = [before, request, after].concat();
        assert_eq!(forwarded(&said), [before, after].concat());
        let said = "# Latest backlog is: '\"SET canary\"'\nnext\n";
        assert_eq!(forwarded(said), "# Latest backlog is: ...\nnext\n");
    }

    #[test]
    fn a_failed_assertion_of_a_real_store_shows_its_place_and_no_request() {
        for server in stores::releases() {
            let dir = dynomite_rig::Dir::fresh();
            let settings = "crash-log-enabled no\n";
            let mut store = dynomite_rig::Store::start_with(&server, &dir, "store", 0, settings);
            let mut client = store.client();
            client.send_text("DEBUG ASSERT");
            dynomite_rig::eventually("the store has exited", || !store.is_running());
            let (said, log) = (store.log(), forwarded(&store.log()));
            assert!(said.contains("argv["), "{said}");
            assert!(
                !log.contains("argv[") && log.contains("is not true"),
                "{log}"
            );
        }
    }

    #[test]
    fn logged_writes_are_left_out_at_any_length() {
        for length in [1, 100_000] {
            let log = format!("Broken pipe. batches: 0x{}\nnext\n", "6B".repeat(length));
            let mut log = log.as_bytes();
            for expected in ["Broken pipe. batches: 0x...\n", "next\n", ""] {
                let mut line = Vec::new();
                read_line(&mut log, &mut line).unwrap();
                assert_eq!(line, expected.as_bytes());
            }
        }
    }
}
