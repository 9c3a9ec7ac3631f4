//! Every command of the table with random arguments, through a ring and to a store on its own.
//!
//! `DYNOMITE_TEST_LONG=1` runs more rounds, and each kind of ring with each store.
//!
//! - `commands`: the syntax of each command, and how alike its answers must be
//! - `syntax`, `words`: random requests from a syntax
//! - `answer`: answers with their exact types
//! - `pair`: sends one case to both servers, and compares answers and data
//! - `rules`: whether users may send the same requests

mod answer;
mod commands;
mod pair;
mod rules;
mod syntax;
mod words;

use std::collections::{BTreeMap, BTreeSet};

use self::commands::{GROUPS, NOT_COMPARED, name_of};
use self::pair::Pair;
use self::syntax::Generator;
use crate::client::strings;
use crate::grid::{BOTH_KINDS, Grid};
use crate::server::programs;

/// A round is one case for each syntax and protocol. The cases of every third round are damaged.
const FIRST_RING_ROUNDS: usize = 3;
const LONG_ROUNDS: usize = 18;

#[test]
fn every_command_of_the_table_has_a_syntax_or_a_reason() {
    for grid in Grid::each(&[(1, 1)]) {
        let syntaxes = GROUPS.iter().flat_map(|group| group.syntaxes);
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

/// The commands that the ring does not refuse.
fn table(grid: &Grid) -> Vec<String> {
    let names = strings(&grid.client(0).ask("COMMAND LIST"));
    assert!(names.len() > 200, "{names:?}");
    names
}

#[test]
fn random_requests_get_the_answers_of_a_bare_store() {
    let is_long = std::env::var_os("DYNOMITE_TEST_LONG").is_some();
    // The shortest example for each command.
    let mut differences: BTreeMap<&str, String> = BTreeMap::new();
    let mut seed = 0;
    for (index, program) in programs().iter().enumerate() {
        // Stores differ in their answers, and rings in their paths. An election takes seconds.
        let kinds = if is_long || index == 0 { 2 } else { 1 };
        for &shape in &BOTH_KINDS[..kinds] {
            let rounds = match (is_long, seed) {
                (true, _) => LONG_ROUNDS,
                (false, 0) => FIRST_RING_ROUNDS,
                (false, _) => 1,
            };
            let grid = Grid::start(program, shape);
            let (bare, _) = grid.bare_store(program, "bare");
            let table = table(&grid);
            let tags = grid.tags();
            for protocol in [2, 3] {
                seed += 1;
                let mut pair = Pair::new(&grid, shape, &bare, protocol);
                for (group, syntax) in commands::all() {
                    let name = name_of(syntax);
                    let mut generator = Generator::new(seed, syntax, &tags);
                    for round in (0..rounds).filter(|_| table.iter().any(|it| it == name)) {
                        let is_damaged = round % 3 == 2 && group.may_be_damaged;
                        let case = generator.case(is_damaged);
                        let Err(why) = pair.compare(group, &case) else {
                            continue;
                        };
                        let place = format!("RESP{protocol}, {shape:?}, {}", program.display());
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
            grid.wait_until_equal();
        }
    }
    let examples: Vec<String> = differences.into_values().collect();
    assert!(examples.is_empty(), "\n{}", examples.join("\n"));
}
