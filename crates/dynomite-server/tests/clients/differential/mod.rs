//! Tests that a ring behaves like a standalone (*bare*) store. Every command that the engine knows
//! is sent to both with random arguments, and the results are compared.
//!
//! `DYNOMITE_TEST_LONG=1` runs more rounds, and each kind of ring with each store.
//!
//! - `commands`: the syntax of each command, and how alike its answers must be
//! - `newest`, `kvrocks`: the same for the newest stores, and for Kvrocks
//! - `differences`: the intended differences
//! - `databases`: the database of each case, and the commands that cross databases
//! - `syntax`, `words`: random requests from a syntax
//! - `pair`: sends one case to both servers, and compares answers, events and data
//! - `wake_ups`: whether a request unblocks the same clients
//! - `rules`: whether users may send the same requests

pub(crate) mod commands;
mod databases;
mod differences;
pub(crate) mod kvrocks;
mod newest;
mod pair;
mod rules;
pub(crate) mod syntax;
mod wake_ups;
pub(crate) mod words;

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use dynomite_rig::{Connection, stores, strings};

use self::commands::{GROUPS, Group, name_of};
use self::databases::Stage;
use self::pair::Pair;
use self::syntax::Generator;
use crate::clients::grid::{BOTH_KINDS, Grid};
use crate::is_long;

/// How many rounds the test runs. A round is one random test case for each command syntax and RESP
/// version. In every third round, the requests are deliberately malformed ("damaged").
#[derive(Clone, Copy)]
struct Rounds {
    first_ring: usize,
    long: usize,
}

fn newest_stores() -> impl Iterator<Item = PathBuf> {
    ["8.8", "9.1"].into_iter().filter_map(stores::release)
}

fn newest_syntaxes() -> impl Iterator<Item = (Group, &'static str)> {
    [GROUPS, databases::GROUPS, newest::GROUPS]
        .into_iter()
        .flat_map(commands::all)
}

#[test]
fn every_command_has_a_syntax_or_a_reason() {
    for program in newest_stores().chain(stores::kvrocks()) {
        let grid = Grid::start(&program, (1, 1));
        let syntaxes = newest_syntaxes().chain(commands::all(kvrocks::GROUPS));
        let known: BTreeSet<&str> = syntaxes.map(|(_, syntax)| name_of(syntax)).collect();
        let mut names = table(&grid);
        if !stores::is_kvrocks(&program) {
            names.extend(commands_of(&mut grid.store(0)));
        }
        names.retain(|name| !known.contains(name.as_str()) && !differences::is_not_compared(name));
        assert!(names.is_empty(), "add {names:?} to differential/newest.rs");
    }
}

fn commands_of(store: &mut Connection) -> Vec<String> {
    let names = strings(&store.ask_text("COMMAND LIST")).into_iter();
    names
        .filter(|it| !it.contains('|'))
        .map(|it| it.to_ascii_lowercase())
        .collect()
}

#[test]
fn the_newest_stores_have_the_same_types_and_events_in_a_ring() {
    let rounds = if is_long() { 60 } else { 6 };
    for program in newest_stores() {
        let grid = Grid::start(&program, (3, 1));
        let (bare, mut client) = grid.bare_store(&program, "bare");
        let (names, tags) = (commands_of(&mut client), grid.tags());
        let mut pair = Pair::new(&grid, (3, 1), &bare, 3).with_events();
        let mut differences = Vec::new();
        for (group, syntax) in newest_syntaxes() {
            let mut generator = Generator::new(0, syntax, &tags, Stage::OneNode.neighbours());
            let rounds = (0..rounds).filter(|_| names.iter().any(|it| it == name_of(syntax)));
            let mut cases = rounds.map(|_| {
                let database =
                    Stage::OneNode.database_of(&group, syntax, generator.lot(Stage::LOTS));
                generator.case(database.unwrap_or(0), false)
            });
            differences.extend(cases.find_map(|case| {
                let why = pair.compare(&group, &case).err()?;
                Some(format!("{case}\n{why}"))
            }));
        }
        assert!(
            differences.is_empty(),
            "{}\n{}",
            program.display(),
            differences.join("\n")
        );
        grid.wait_until_equal();
    }
}

/// The names of the commands that the ring does not refuse. It sends `COMMAND LIST` inside a
/// transaction, because only there does the engine answer from its own command table.
fn table(grid: &Grid) -> Vec<String> {
    let names = strings(&grid.client(0).ask_text("MULTI; COMMAND LIST; EXEC"));
    assert!(names.len() > 200, "{names:?}");
    names
}

#[test]
fn random_requests_get_the_answers_of_a_bare_store() {
    let rounds = Rounds {
        first_ring: 3,
        long: 18,
    };
    compare_with(
        &stores::each_release(),
        rounds,
        &commands::all(GROUPS)
            .chain(commands::all(databases::GROUPS))
            .collect::<Vec<_>>(),
    );
}

#[test]
fn random_requests_get_the_answers_of_a_bare_kvrocks() {
    let rounds = Rounds {
        first_ring: 1,
        long: 9,
    };
    compare_with(stores::kvrocks().as_slice(), rounds, &kvrocks::syntaxes());
}

fn compare_with(programs: &[PathBuf], rounds: Rounds, syntaxes: &[(Group, &'static str)]) {
    // For each command that behaves differently, keep only the shortest example.
    let mut differences: BTreeMap<&str, String> = BTreeMap::new();
    let mut seed = 0;
    for program in programs {
        for shape in BOTH_KINDS {
            let rounds = match (is_long(), seed) {
                (true, _) => rounds.long,
                (false, 0) => rounds.first_ring,
                (false, _) => 1,
            };
            let grid = Grid::start(program, shape);
            let (bare, _) = grid.bare_store(program, "bare");
            let table = table(&grid);
            let tags = grid.tags();
            let stages: &[Stage] = match shape {
                _ if stores::is_kvrocks(program) => &[Stage::OneDatabase],
                (1, _) => &[Stage::Classical, Stage::SeveralNodes],
                _ => &[Stage::OneNode],
            };
            for (stage, protocol) in stages.iter().flat_map(|it| [(*it, 2), (*it, 3)]) {
                if stage == Stage::SeveralNodes && protocol == 2 {
                    grid.set_order(true);
                }
                let seed = seed + u64::from(protocol) - 1;
                let mut pair = Pair::new(&grid, shape, &bare, protocol);
                for (group, syntax) in syntaxes
                    .iter()
                    .filter(|(it, _)| it.protocols.contains(&protocol))
                {
                    let name = name_of(syntax);
                    let mut generator = Generator::new(seed, syntax, &tags, stage.neighbours());
                    for round in (0..rounds).filter(|_| table.iter().any(|it| it == name)) {
                        let is_damaged = round % 3 == 2 && group.may_be_damaged;
                        let database = stage.database_of(group, syntax, generator.lot(Stage::LOTS));
                        // Generate a case even if this ring configuration skips it, so that all
                        // configurations draw the same random numbers.
                        let case = generator.case(database.unwrap_or(0), is_damaged);
                        let Some(Err(why)) = database.map(|_| pair.compare(group, &case)) else {
                            continue;
                        };
                        // Ignore a bug of Redis 6.2, where this error leaves an empty hash behind.
                        // A ring's leader deletes that hash, so the data differs.
                        if name == "hincrbyfloat"
                            && why.contains("both answer [-ERR increment would")
                            && stores::is_redis_6(program)
                        {
                            continue;
                        }
                        let place = format!(
                            "RESP{protocol}, {shape:?}, {stage:?}, {}",
                            program.display()
                        );
                        let example = format!("{case}\n{why}\n  with {place}");
                        if differences
                            .get(name)
                            .is_none_or(|it| it.len() > example.len())
                        {
                            differences.insert(name, example);
                        }
                    }
                }
            }
            seed += 2;
            grid.wait_until_equal();
        }
    }
    let examples: Vec<String> = differences.into_values().collect();
    assert!(examples.is_empty(), "\n{}", examples.join("\n"));
}
