//! The engine's layers: a module uses only the modules below it, and owns its fields.

use super::Findings;
use super::rust_source::{Source, is_word, line, outside_tests, words};

const ENGINE: &str = "crates/dynomite-engine/src";

/// The engine's top-level modules, from top to bottom.
pub(crate) const LAYERS: &[&str] = &[
    "engine",
    "feature",
    "route",
    "rescale",
    "replicate",
    "job",
    "users",
    "session",
    "link",
    "ring",
    "answer",
    "store",
    "command",
    "buffer",
    "budget",
    "interface",
    "error_text",
    "limits",
];

/// The words that follow the visibility of an item. Any other word begins a field.
const ITEMS: [&str; 10] = [
    "async", "const", "enum", "fn", "mod", "static", "struct", "trait", "type", "use",
];

pub(crate) fn check(layers: &[&str], sources: &[Source]) -> Findings {
    let mut findings = Vec::new();
    for source in outside_tests(sources) {
        let module = source.module_path();
        let Ok(module) = module.strip_prefix(ENGINE) else {
            continue;
        };
        let Some(own) = module.iter().next().and_then(|it| it.to_str()) else {
            continue;
        };
        let code = source.shipped();
        let mut report = |at, what: &str| {
            findings.push(format!(
                "{}:{}: {what}",
                source.path.display(),
                line(&code, at)
            ));
        };
        let Some(rank) = layers.iter().position(|layer| *layer == own) else {
            report(0, &format!("add `{own}` to LAYERS in tidy/layers.rs"));
            continue;
        };
        let inner: Vec<_> = source.modules().collect();
        let depth =
            |at| module.iter().count() + inner.iter().filter(|it| it.range.contains(&at)).count();
        let starts = words(&code, "crate::").chain(words(&code, "super::"));
        for at in starts.filter(|at| !code[..*at].ends_with("super::")) {
            for name in top_level_names(&code[at..], depth(at)) {
                // A re-export of lib.rs is refused too, because it would hide its layer.
                if !layers[rank..].contains(&name) {
                    report(at, &format!("`{name}` is not a layer below `{own}`"));
                }
            }
        }
        for at in words(&code, "pub(") {
            let (scope, rest) = code[at..].split_once(')').unwrap_or_default();
            let stays_in_layer = scope == "pub(super" && depth(at) > 1;
            if !stays_in_layer && !ITEMS.contains(&first_word(rest.trim_start())) {
                report(at, "other layers can change this field: make it private");
            }
        }
    }
    findings
}

/// The names in the crate's root that a path reaches from a module `depth` levels below the root.
fn top_level_names(path: &str, depth: usize) -> Vec<&str> {
    let path = path.trim_start();
    if let Some(rest) = path.strip_prefix("crate::") {
        top_level_names(rest, 0)
    } else if let Some(rest) = path.strip_prefix("super::") {
        top_level_names(rest, depth.saturating_sub(1))
    } else if path.starts_with('{') {
        let (mut names, mut open) = (Vec::new(), 0);
        for (at, sign) in path.match_indices(['{', ',', '}']) {
            open += i32::from(sign == "{") - i32::from(sign == "}");
            match open {
                0 => break,
                1 if sign != "}" => names.extend(top_level_names(&path[at + 1..], depth)),
                _ => {}
            }
        }
        names
    } else if depth == 0 && !path.starts_with('}') {
        vec![first_word(path)]
    } else {
        Vec::new()
    }
}

fn first_word(code: &str) -> &str {
    code.split(|it| !is_word(it) && it != '*')
        .next()
        .unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn found(file: &str, text: &str) -> Findings {
        let source = |file, text| Source::new(format!("{ENGINE}/{file}").into(), text);
        let root = source("lib.rs", "pub use crate::top::A;\n#[cfg(test)]\nmod tests;");
        check(&["top", "mid", "low"], &[root, source(file, text)])
    }

    #[test]
    fn a_module_names_only_itself_and_lower_layers() {
        for (file, text, count) in [
            ("mid/a.rs", "use crate::{low::{top, B}, mid::C,};", 0),
            ("mid/a.rs", "use crate::{low::{A, B},\n top::C};", 1),
            ("mid/a.rs", "fn f() { crate::top::g() }", 1),
            ("mid/a.rs", "use crate::A; use crate::*;", 2),
            ("mid/a.rs", "use super::top; // crate::top", 0),
            ("mid/a.rs", "use super::super::{low, top};", 1),
            ("mid/mod.rs", "use super::top;", 1),
            (
                "mid.rs",
                "mod a { use super::B; use super::super::top; }",
                1,
            ),
            ("mid.rs", "#[cfg(test)]\nmod tests { use crate::top; }", 0),
            ("tests/a.rs", "use crate::top;", 0),
        ] {
            assert_eq!(found(file, text).len(), count, "{file}: {text}");
        }
    }

    #[test]
    fn every_module_is_a_layer() {
        assert!(found("new.rs", "")[0].contains("add `new` to LAYERS"));
    }

    #[test]
    fn no_field_is_open_to_other_layers() {
        for (file, text, count) in [
            ("low/a.rs", "pub(crate) struct A { pub(super) a: u8 }", 0),
            ("low/mod.rs", "struct A { pub(super) a: u8 }", 1),
            ("low/a.rs", "struct A { pub(crate) a: u8 }", 1),
            ("low/a.rs", "struct A(pub(in crate::low) [u8; 2]);", 1),
        ] {
            assert_eq!(found(file, text).len(), count, "{file}: {text}");
        }
    }
}
