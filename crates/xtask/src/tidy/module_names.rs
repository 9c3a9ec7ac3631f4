//! A module's name has one meaning in the workspace, so that a file's name says what it holds.

use std::collections::BTreeMap;

use super::Findings;
use super::rust_source::{Source, line, outside_tests};

/// The names that several modules may share, each with its one meaning.
const SAME_MEANING: &[(&str, &str)] = &[
    ("access", "users, passwords and TLS of a ring"),
    ("backup", "a `DynomiteBackup`"),
    ("catalog", "the backups that a bucket holds"),
    ("comparison", "of a token's replicas, key by key"),
    ("cut", "where a warm-up takes over from its donor"),
    ("driver", "the loop that does the IO for a crate without IO"),
    ("engine", "the Dynomite engine"),
    ("error", "the errors of the parent module"),
    ("flags", "the command line of a program"),
    ("http", "an HTTP server"),
    ("limits", "the named limits of the parent module"),
    ("merge", "the freshest replica takes missing values"),
    ("metrics", "figures for Prometheus"),
    ("order", "one order for the writes of a token"),
    ("process", "starting child processes"),
    ("refresh", "a scheduled restore from another ring"),
    ("report", "the node report"),
    ("restore", "loading a backup into a ring"),
    ("settings", "settings of engine or store"),
    ("snapshot", "the saved data of one store"),
    ("status", "the status of a `DynomiteCluster`"),
    ("store", "the Redis or Valkey behind an engine"),
    ("token", "a position on the ring"),
    ("warm_up", "a node copies a donor"),
    ("write_numbers", "the numbers of a coordinator's writes"),
];

/// One finding for each shared name that the table lacks, and for each row that no name needs.
pub(crate) fn check(sources: &[Source]) -> Findings {
    compare(sources, SAME_MEANING)
}

fn compare(sources: &[Source], table: &[(&str, &str)]) -> Findings {
    let mut places: BTreeMap<&str, Vec<String>> = BTreeMap::new();
    for source in outside_tests(sources).filter(|source| source.package().is_some()) {
        let path = source.path.display();
        if let Some(name) = name_of_file(source) {
            places.entry(name).or_default().push(path.to_string());
        }
        for module in source.modules().filter(|it| it.is_inline && !it.is_test) {
            let place = format!("{path}:{}", line(&source.code, module.range.start));
            places.entry(module.name).or_default().push(place);
        }
    }
    places.retain(|_, places| places.len() > 1);
    let mut findings = Vec::new();
    for (name, meaning) in table {
        if places.remove(name).is_none() {
            findings.push(format!(
                "{}: only one module is `{name}` ({meaning}): remove its row",
                file!()
            ));
        }
    }
    findings.extend(places.into_iter().map(|(name, places)| {
        format!(
            "{}: modules share the name `{name}`: name each for what it holds, or state their \
             one meaning in {}",
            places.join(", "),
            file!()
        )
    }));
    findings
}

/// The name of the module that is this file; `None` for the root of a crate.
fn name_of_file(source: &Source) -> Option<&str> {
    match source.path.file_stem()?.to_str()? {
        "lib" | "main" => None,
        "mod" => source.path.parent()?.file_name()?.to_str(),
        name => Some(name),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn beside_a_log(path: &str, text: &str, table: &[(&str, &str)]) -> Findings {
        let sources = [
            Source::new("crates/a/src/lib.rs".into(), "#[cfg(test)]\nmod world;"),
            Source::new("crates/a/src/log.rs".into(), ""),
            Source::new(path.into(), text),
        ];
        compare(&sources, table)
    }

    #[test]
    fn a_file_a_folder_and_an_inline_module_are_found_with_both_places() {
        for (path, text) in [
            ("crates/a/src/store/log.rs", ""),
            ("crates/b/src/log/mod.rs", ""),
            ("crates/b/src/lib.rs", "pub mod log {}"),
        ] {
            let findings = beside_a_log(path, text, &[]);
            assert_eq!(findings.len(), 1, "{path}");
            assert!(findings[0].starts_with(&format!("crates/a/src/log.rs, {path}")));
        }
    }

    #[test]
    fn roots_declarations_and_tests_pass() {
        for (path, text) in [
            ("crates/b/src/lib.rs", "mod log;"),
            ("crates/b/src/lib.rs", "#[cfg(test)]\nmod log {}"),
            ("crates/a/src/world/log.rs", ""),
            ("crates/a/tests/log.rs", ""),
            ("tests/e2e/src/log.rs", ""),
        ] {
            assert_eq!(beside_a_log(path, text, &[]), Findings::new(), "{path}");
        }
    }

    #[test]
    fn the_table_allows_a_shared_name_and_keeps_no_stale_row() {
        let table = [("log", "the entries of a replica")];
        assert!(beside_a_log("crates/b/src/log.rs", "", &table).is_empty());
        let findings = beside_a_log("crates/b/src/entries.rs", "", &table);
        assert_eq!(findings.len(), 1);
        assert!(findings[0].ends_with("remove its row"));
    }
}
