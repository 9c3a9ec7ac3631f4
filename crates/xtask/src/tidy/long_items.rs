//! Lists long functions and files, as a hint for review. They never fail the check.

use super::rust_source::Source;

/// Lines a function may have before it is listed.
const FUNCTION_LINES: usize = 70;

/// Lines a file may have before it is listed; tests at its end count too.
const FILE_LINES: usize = 500;

/// One line for each long function and file.
pub(crate) fn long(sources: &[Source]) -> Vec<String> {
    sources
        .iter()
        .flat_map(|source| {
            let path = source.path.display();
            let lines = source.text.lines().count();
            let file = (lines > FILE_LINES).then(|| format!("{path}: {lines} lines"));
            let functions = source
                .functions
                .iter()
                .map(|it| (it.lines.start(), &it.name, it.lines.clone().count()))
                .filter(|(_, _, lines)| *lines > FUNCTION_LINES)
                .map(|(line, name, lines)| format!("{path}:{line}: fn {name}: {lines} lines"))
                .collect::<Vec<_>>();
            file.into_iter().chain(functions)
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::path::PathBuf;

    #[test]
    fn long_function_and_file_are_listed() {
        let body = "    x();\n".repeat(FUNCTION_LINES);
        let text =
            format!("fn short() {{}}\ntrait T {{ fn none(&self); }}\nfn long() {{\n{body}}}\n");
        let listed = long(&[Source::new(PathBuf::from("a.rs"), &text)]);
        assert_eq!(listed, ["a.rs:3: fn long: 72 lines"]);
        let text = "\n".repeat(FILE_LINES + 1);
        let listed = long(&[Source::new(PathBuf::from("b.rs"), &text)]);
        assert_eq!(listed, ["b.rs: 501 lines"]);
    }
}
