//! Passes histories of requests to an external program that checks whether they are linearizable.
//!
//! `DYNOMITE_CHECKER` is the path of that program. It reads one operation per line as JSON, and
//! prints a line for each history that is not linearizable. It exits with 1 if it has printed any.

use std::fmt::Write as _;
use std::io::Write as _;
use std::path::PathBuf;
use std::process::{Command, Stdio};

use crate::ring::Ring;

pub struct Checker {
    program: PathBuf,
    lines: String,
}

fn json(text: Option<&str>) -> String {
    text.map_or("null".to_owned(), |text| format!("\"{text}\""))
}

impl Checker {
    pub fn from_environment() -> Option<Self> {
        Some(Self {
            program: test_tier::path_in("DYNOMITE_CHECKER")?,
            lines: String::new(),
        })
    }

    /// Adds the ring's operations on registers (keys `r…`) and counters (keys `c…`) to the
    /// checker's input, as one history.
    pub fn add(&mut self, seed: u64, ring: &Ring) {
        for operation in ring.histories().iter().flatten() {
            let (command, key) = (operation.word(0).to_lowercase(), operation.word(1));
            let is_known = operation.is_acknowledged();
            // Skip the other keys. Also skip reads without a result, because they do not constrain
            // the history.
            if !key.starts_with(['r', 'c']) || (command == "get" && !is_known) {
                continue;
            }
            let returned = is_known.then(|| operation.returned.as_micros().to_string());
            writeln!(
                self.lines,
                "{{\"history\":\"seed {seed}\",\"client\":{},\"key\":\"{key}\",\"op\":\"{command}\",\
                 \"arg\":{},\"call\":{},\"return\":{},\"result\":{}}}",
                operation.client,
                json(Some(operation.word(2)).filter(|it| !it.is_empty())),
                operation.called.as_micros(),
                returned.as_deref().unwrap_or("null"),
                json(operation.text()),
            )
            .unwrap();
        }
    }

    /// Checks the histories since the last call, and returns a line for each history that fails.
    pub fn check(&mut self) -> Vec<String> {
        let mut child = Command::new(&self.program)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .expect("DYNOMITE_CHECKER names a program");
        let (mut input, lines) = (child.stdin.take().unwrap(), std::mem::take(&mut self.lines));
        let writer = std::thread::spawn(move || input.write_all(lines.as_bytes()));
        let output = child.wait_with_output().unwrap();
        writer.join().unwrap().expect("the checker reads all lines");
        let text = String::from_utf8_lossy(&output.stdout);
        let failed: Vec<String> = text.lines().map(str::to_owned).collect();
        let expected = i32::from(!failed.is_empty());
        assert_eq!(output.status.code(), Some(expected), "checker: {text}");
        failed
    }
}
