//! Checks the layering of modules. A module may use only the modules in the layers below it, and
//! must not expose its struct fields to other layers.
//!
//! The layers of a crate or a folder are listed in its documentation, in the table after the
//! heading `# Layers`. So the table that people read is the table that is checked.

use std::path::Path;

use super::Findings;
use super::rust_source::{Source, outside_tests};

/// The crates in which each layer must also keep its fields private from the other layers.
const WITH_PARTS: [&str; 3] = ["dynomite-engine", "dynomite-lifecycle", "dynomite-order"];
/// The crates in which the order of layers is checked, but fields may be visible across layers.
/// Their layers share plain data types.
const WITH_LAYERS: [&str; 5] = [
    "dynomite-operator",
    "dynomite-planner",
    "dynomite-recovery",
    "dynomite-sidecar",
    "dynomite-snapshot",
];

pub(crate) fn check(sources: &[Source]) -> Findings {
    let sources: Vec<_> = outside_tests(sources).collect();
    let mut findings = Vec::new();
    for parent in &sources {
        let (folder, layers) = (parent.module_path(), layers_of(parent));
        let root_of = parent.package().filter(|_| parent.path.ends_with("lib.rs"));
        let has_parts = root_of.is_some_and(|it| WITH_PARTS.contains(&it));
        if layers.is_empty() && !has_parts && root_of.is_none_or(|it| !WITH_LAYERS.contains(&it)) {
            continue;
        }
        for source in &sources {
            let Some(own) = child(&folder, &source.module_path()) else {
                continue;
            };
            let mut report = |line, what: &str| {
                findings.push(format!("{}:{line}: {what}", source.path.display()));
            };
            let Some(rank) = layers.iter().position(|layer| *layer == own) else {
                report(
                    1,
                    &format!("add `{own}` to the layers in {}", parent.path.display()),
                );
                continue;
            };
            let outward = source
                .shipped_names()
                .filter(|it| matches!(&*it.segments[0], "crate" | "super"));
            for path in outward {
                // Using a re-export of the parent module is rejected too, because it would hide
                // which layer the item belongs to.
                if let Some(name) = child(&folder, &source.resolve(path))
                    && !layers[rank..].contains(&&*name)
                {
                    report(path.line, &format!("`{name}` is not a layer below `{own}`"));
                }
            }
            for scope in source.shipped_field_scopes().filter(|_| has_parts) {
                if scope.segments != ["super"] || source.resolve(scope) == folder {
                    report(
                        scope.line,
                        "other layers can change this field: make it private",
                    );
                }
            }
        }
    }
    findings
}

/// The module names in the first column of the `# Layers` table in a file's documentation, from the
/// top layer to the bottom layer.
fn layers_of(source: &Source) -> Vec<&str> {
    let lines = source.text.lines().skip_while(|it| *it != "//! # Layers");
    lines
        .skip_while(|it| !it.starts_with("//! |"))
        .map_while(|it| it.strip_prefix("//! |")?.split('|').next())
        .flat_map(|cell| cell.split('`').skip(1).step_by(2))
        .map(|name| name.trim_end_matches('/'))
        .collect()
}

/// The name of the direct child of `folder` that contains `path`.
fn child(folder: &Path, path: &Path) -> Option<String> {
    let name = path.strip_prefix(folder).ok()?.iter().next()?;
    Some(name.to_str()?.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    const ROOT: &str = "//! # Layers\n//!\n//! | module | |\n//! | `top` | `new` |\n//! | `mid`, [`low`] | |\n\
        pub use crate::top::A;\n#[cfg(test)]\nmod tests;";

    fn source(file: &str, text: &str) -> Source {
        Source::new(format!("crates/dynomite-{file}").into(), text)
    }

    fn found(file: &str, text: &str) -> Findings {
        check(&[
            source("engine/src/lib.rs", ROOT),
            source(&format!("engine/src/{file}"), text),
        ])
    }

    #[test]
    fn a_folder_can_have_layers_of_its_own() {
        let text = "use crate::a::{top, low};\nuse crate::b::top;\nuse super::top::B;";
        let sources = [
            source("planner/src/a/mod.rs", ROOT),
            source("planner/src/a/mid.rs", text),
        ];
        assert_eq!(check(&sources).len(), 2);
    }

    #[test]
    fn a_deciding_crate_cannot_drop_its_table() {
        for name in ["engine", "lifecycle", "order", "planner"] {
            let sources = ["lib", "a"].map(|it| source(&format!("{name}/src/{it}.rs"), ""));
            assert_eq!(check(&sources).len(), 1, "{name}");
        }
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
        assert!(found("new.rs", "")[0].contains("add `new` to the layers"));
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
