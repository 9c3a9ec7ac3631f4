//! Finds comments that mark unfinished work. Clippy finds the macros that mark it, such as
//! `unimplemented!`.

use super::Findings;
use super::rust_source::Source;

const MARKS: [&str; 3] = ["TODO", "FIXME", "XXX"];

pub(crate) fn check(sources: &[Source]) -> Findings {
    let mut findings = Vec::new();
    for source in sources {
        for (line, text) in (1..).zip(source.text.lines()) {
            let comment = text.split_once("//").unwrap_or_default().1;
            let words = comment.split(|it: char| !it.is_alphanumeric());
            for mark in words.filter(|it| MARKS.contains(it)) {
                findings.push(format!(
                    "{}:{line}: `{mark}` is left over",
                    source.path.display()
                ));
            }
        }
    }
    findings
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn leftovers_are_found_everywhere() {
        for mark in MARKS {
            let source = Source::new("a.rs".into(), &format!("// {mark}: later"));
            assert_eq!(check(&[source]).len(), 1, "{mark}");
        }
    }
}
