//! Checks that each crate without IO enables the lints that forbid IO. `.clippy.toml` lists the
//! calls that do IO, but clippy rejects them only in a crate that enables those lints.

use super::rust_source::Source;
use super::{Findings, dependencies};

const REQUEST: &str = "#![cfg_attr(not(test), deny(clippy::disallowed_methods, clippy::disallowed_types))]\n\
    #![cfg_attr(not(test), deny(clippy::print_stdout, clippy::print_stderr))]\n";

pub(crate) fn check(sources: &[Source]) -> Findings {
    let roots = sources.iter().filter(|it| it.path.ends_with("src/lib.rs"));
    roots
        .filter(|it| it.package().is_some_and(dependencies::is_pure) && !it.text.contains(REQUEST))
        .map(|it| format!("{} allows IO; add:\n{REQUEST}", it.path.display()))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_crate_without_io_needs_the_lints() {
        for (name, text, count) in [
            ("planner", "", 1),
            ("planner", REQUEST, 0),
            ("operator", "", 0),
        ] {
            let source = Source::new(format!("crates/dynomite-{name}/src/lib.rs").into(), text);
            assert_eq!(check(&[source]).len(), count, "{name}");
        }
    }
}
