//! Tests that a ring without Kubernetes is safe by default, and that it serves on a real network.

mod files;
mod laptop;
mod machines;
mod network;

use std::process::Command;

const PROGRAM: &str = env!("CARGO_BIN_EXE_dynomite-local");

/// Runs a command that must succeed, and returns its output.
#[track_caller]
fn run(command: &mut Command) -> String {
    let output = command.output().unwrap();
    assert!(output.status.success(), "{command:?}: {output:?}");
    String::from_utf8(output.stdout).unwrap()
}

/// Runs a command that must fail with an error that contains `expected`.
#[track_caller]
fn refuse(command: &mut Command, expected: &str) {
    let output = command.output().unwrap();
    let error = String::from_utf8_lossy(&output.stderr);
    let is_refused = !output.status.success() && error.contains(expected);
    assert!(is_refused, "{command:?}: {error}");
}
