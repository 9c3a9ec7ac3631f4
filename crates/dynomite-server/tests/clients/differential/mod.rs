//! Every command of the table with random arguments, through a ring and to a store on its own.
//!
//! `DYNOMITE_TEST_LONG=1` runs more rounds, and each kind of ring with each store.
//!
//! - `commands`: the syntax of each command, and how alike its answers must be
//! - `kvrocks`: the same for Kvrocks
//! - `databases`: the database of each case, and the commands that cross databases
//! - `syntax`, `words`: random requests from a syntax
//! - `pair`: sends one case to both servers, and compares answers and data
//! - `rules`: whether users may send the same requests

pub(crate) mod commands;
mod databases;
pub(crate) mod kvrocks;
mod pair;
mod rules;
pub(crate) mod syntax;
pub(crate) mod words;

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use dynomite_rig::{stores, strings};

use self::commands::{GROUPS, Group, NOT_COMPARED, name_of};
use self::databases::Stage;
use self::pair::Pair;
use self::syntax::Generator;
use crate::clients::grid::{BOTH_KINDS, Grid};
use crate::is_long;

/// A round is one case for each syntax and protocol. The cases of every third round are damaged.
#[derive(Clone, Copy)]
struct Rounds {
    first_ring: usize,
    long: usize,
}

#[test]
fn every_command_of_the_table_has_a_syntax_or_a_reason() {
    for program in stores::release("8.8").into_iter().chain(stores::kvrocks()) {
        let grid = Grid::start(&program, (1, 1));
        let syntaxes = GROUPS
            .iter()
            .chain(kvrocks::GROUPS)
            .chain(databases::GROUPS)
            .flat_map(|group| group.syntaxes);
        let mut known: BTreeSet<&str> = syntaxes.map(|syntax| name_of(syntax)).collect();
        known.extend(NOT_COMPARED.iter().flat_map(|(names, _)| names.split(' ')));
        let mut table = table(&grid);
        table.retain(|name| !known.contains(name.as_str()));
        assert!(
            table.is_empty(),
            "add {table:?} to differential/commands.rs"
        );
    }
}

/// The commands that the ring does not refuse. Inside a transaction, the engine lists them itself.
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
    // The shortest example for each command.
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
                        // Each stage makes all cases, so that the stages draw the same lots.
                        let case = generator.case(database.unwrap_or(0), is_damaged);
                        let Some(Err(why)) = database.map(|_| pair.compare(group, &case)) else {
                            continue;
                        };
                        // A leader deletes the empty hash that this error leaves in Redis 6.2.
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
