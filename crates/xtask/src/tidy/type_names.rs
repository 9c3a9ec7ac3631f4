//! A search for a type finds one meaning: a public type has a name of its own in the workspace,
//! and a type that other modules can see has a name of its own in its crate.

use std::collections::BTreeMap;
use std::path::Path;

use super::Findings;
use super::rust_source::{Source, is_word, line, outside_tests, words};

const KEYWORDS: [&str; 4] = ["struct", "enum", "trait", "type"];

/// The names that several types may share.
const SAME_MEANING: [&str; 2] = [
    // The command line of the module's subcommand.
    "Arguments",
    // A position on the ring. The API's type has a schema, which the engine must not need.
    "Token",
];

/// A type that other modules can see.
struct TypeDeclaration<'source> {
    place: String,
    /// The `src` folder of its crate.
    root: Option<&'source Path>,
    is_public: bool,
}

/// One finding for each name that several types share.
pub(crate) fn check(sources: &[Source]) -> Findings {
    let mut findings = Vec::new();
    for (name, types) in declarations(sources) {
        let is_ambiguous = |one: &&TypeDeclaration| {
            let meets = |other: &&TypeDeclaration| {
                one.root == other.root || one.is_public && other.is_public
            };
            types.iter().filter(meets).count() > 1
        };
        let places: Vec<_> = types
            .iter()
            .filter(is_ambiguous)
            .map(|it| &*it.place)
            .collect();
        if !places.is_empty() && !SAME_MEANING.contains(&name.as_str()) {
            let places = places.join(", ");
            findings.push(format!(
                "{places}: types share the name `{name}`: name each for what it is"
            ));
        }
    }
    findings
}

fn declarations(sources: &[Source]) -> BTreeMap<String, Vec<TypeDeclaration<'_>>> {
    let mut types: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for source in outside_tests(sources) {
        let code = source.shipped();
        for start in words(&code, "pub") {
            let mut rest = &code[start + "pub".len()..];
            let is_public = !rest.starts_with('(');
            if !is_public {
                rest = rest.split_once(')').unwrap_or_default().1;
            }
            let mut item = rest.trim_start().split(|it| !is_word(it));
            // A macro declares `pub struct $name`, which reads as an empty name.
            if let (Some(keyword), Some(name)) = (item.next(), item.next())
                && KEYWORDS.contains(&keyword)
                && !name.is_empty()
            {
                types
                    .entry(name.to_owned())
                    .or_default()
                    .push(TypeDeclaration {
                        place: format!("{}:{}", source.path.display(), line(&code, start)),
                        root: source.path.ancestors().find(|it| it.ends_with("src")),
                        is_public,
                    });
            }
        }
    }
    types
}

#[cfg(test)]
mod tests {
    use super::*;

    fn beside_a_ring(path: &str, text: &str) -> Findings {
        check(&[
            Source::new("a/src/lib.rs".into(), "pub struct Ring<'a>(&'a str);"),
            Source::new(path.into(), text),
        ])
    }

    #[test]
    fn a_shared_name_is_found_with_both_places() {
        assert_eq!(
            beside_a_ring("b/src/lib.rs", "\npub enum Ring {}"),
            [
                "a/src/lib.rs:1, b/src/lib.rs:2: types share the name `Ring`: name each for what it is"
            ]
        );
    }

    #[test]
    fn a_restricted_type_is_found_within_its_crate() {
        for visibility in ["pub(crate)", "pub(super)", "pub(in crate::b)"] {
            let findings = beside_a_ring("a/src/b/c.rs", &format!("{visibility} struct Ring;"));
            assert_eq!(findings.len(), 1, "{visibility}");
        }
        assert!(beside_a_ring("a/src/b/c.rs", "struct Ring;").is_empty());
    }

    #[test]
    fn other_names_private_types_and_tests_pass() {
        for (path, text) in [
            ("b/src/lib.rs", "pub struct RingShape;"),
            ("b/src/lib.rs", "pub(crate) struct Ring;"),
            ("b/src/lib.rs", "// pub struct Ring;"),
            (
                "b/src/lib.rs",
                "#[cfg(test)] mod tests { pub struct Ring; }",
            ),
            ("b/tests/main.rs", "pub struct Ring;"),
        ] {
            assert_eq!(beside_a_ring(path, text), Findings::new(), "{path}: {text}");
        }
    }
}
