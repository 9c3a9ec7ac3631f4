//! Formats the report of a failed test binary. The report starts with the error messages, because
//! the full output can contain hundreds of lines that describe a ring.

/// Each line of an error message is truncated to this many characters, because it may quote a
/// ring's whole status.
const LINE_CHARS: usize = 600;
/// The heading in a report that separates the error messages from the test binary's output.
const OUTPUT_HEADING: &str = "\nThe end of its output:\n";

/// Builds a report from the error messages found in a test binary's `output`, followed by the
/// `tail` of that output.
pub(super) fn report(program: &str, output: &str, tail: &str) -> String {
    format!(
        "{program}:\n{}{OUTPUT_HEADING}{tail}",
        causes(output).join("\n")
    )
}

/// Shortens a report to its error messages, without the test binary's output.
pub(super) fn summary(report: &str) -> &str {
    report
        .split_once(OUTPUT_HEADING)
        .map_or(report, |(causes, _)| causes)
}

/// Extracts from `output` each failed test's name, its error or panic, and the first line of each
/// cause in the error chain.
fn causes(output: &str) -> Vec<String> {
    let mut causes = Vec::new();
    let mut previous = "";
    for line in output.lines() {
        let is_name = line.starts_with("---- ") && line.ends_with(" ----");
        let is_error = line.starts_with("Error: ") || line.contains(" panicked at ");
        let is_message = previous == "Caused by:" || previous.contains(" panicked at ");
        if is_name || is_error || is_message || is_numbered_cause(line) {
            causes.push(line.chars().take(LINE_CHARS).collect());
        }
        previous = line;
    }
    causes
}

/// Whether `line` is a numbered cause in an anyhow error chain, such as `    1: timed out`.
fn is_numbered_cause(line: &str) -> bool {
    let number = line.strip_prefix("    ").and_then(|it| it.split_once(": "));
    number.is_some_and(|(number, _)| number.parse::<u8>().is_ok())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn causes_are_found_behind_a_long_description() {
        let description = "2m40s  Normal  Pulled  pod/ring-a-0\n".repeat(300);
        let output = format!(
            "---- chaos stdout ----\nError: the power was cut\n{description}\n\
             Caused by:\n    0: a ring\n{description}    1: waited 60 s\n\n\
             ---- roll stdout ----\nthread 'roll' panicked at roll.rs:7:5:\ntwo nodes were away\n"
        );
        let report = report("e2e", &output, "the tail");
        assert_eq!(
            summary(&report),
            "e2e:\n---- chaos stdout ----\nError: the power was cut\n    0: a ring\n    1: waited 60 s\n\
             ---- roll stdout ----\nthread 'roll' panicked at roll.rs:7:5:\ntwo nodes were away"
        );
        assert!(report.ends_with("the tail"));
    }
}
