//! A public type has a name of its own in the workspace, so that a search finds one meaning.

use std::collections::BTreeMap;

use super::Findings;
use super::rust_source::{Source, is_word, line, words};

const DECLARATIONS: [&str; 4] = ["pub struct", "pub enum", "pub trait", "pub type"];

/// Both `Token`s are a position on the ring. The API's has a schema, which the engine must not need.
const SAME_MEANING: [&str; 1] = ["Token"];

/// One finding for each name that several public types share.
pub(crate) fn check(sources: &[Source]) -> Findings {
    let mut places: BTreeMap<String, Vec<String>> = BTreeMap::new();
    // Nothing can import the types of a test program, which lies outside `src`.
    let in_src = |source: &&Source| source.path.iter().any(|part| part == "src");
    for source in sources.iter().filter(in_src) {
        let code = source.shipped();
        for declaration in DECLARATIONS {
            for start in words(&code, declaration) {
                let rest = code[start + declaration.len()..].trim_start();
                let name: String = rest.chars().take_while(|&c| is_word(c)).collect();
                let place = format!("{}:{}", source.path.display(), line(&code, start));
                places.entry(name).or_default().push(place);
            }
        }
    }
    // A macro declares `pub struct $name`, which reads as an empty name.
    places.remove("");
    places
        .into_iter()
        .filter(|(name, places)| places.len() > 1 && !SAME_MEANING.contains(&name.as_str()))
        .map(|(name, places)| {
            let places = places.join(", ");
            format!("{places}: public types share the name `{name}`: name each for what it is")
        })
        .collect()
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
                "a/src/lib.rs:1, b/src/lib.rs:2: public types share the name `Ring`: name each for what it is"
            ]
        );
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
