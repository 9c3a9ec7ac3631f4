//! Tests the answers and errors that the engine generates itself, by comparing them with those of a
//! standalone store.
//!
//! The requests come from the store's own list of commands. [`INTENDED`] lists all allowed
//! differences.

use std::collections::{BTreeMap, BTreeSet};
use std::io::ErrorKind;
use std::net::SocketAddr;

use dynomite_rig::{Answer, Connection, Reply, stores};

use self::Difference::{Figures, Refused, Served, Worded};
use crate::clients::grid::Grid;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Difference {
    /// Only the ring refuses the request. If the ring's error is its own (`ERR Dynomite: ...`), the
    /// test does not send the request to the standalone store, because it could stop or change that
    /// store.
    Refused,
    /// The ring and the standalone store both answer, but with different content.
    Figures,
    /// The ring answers the request, although some stores refuse it.
    Served,
    /// The ring and the standalone store both refuse the request, but with different error texts.
    Worded,
}

/// The intended differences from a standalone store. Each has the prefixes of the affected
/// requests, how the answers differ, and why.
#[rustfmt::skip]
const INTENDED: &[(&str, Difference, &str)] = &[
    ("bgrewriteaof, bgsave, save, shutdown, debug, pfdebug, pfselftest, memory purge, client pause, \
      client import-source, commandlog, hotkeys, script debug, script show",
        Refused, "It would change, stop or show one store."),
    ("replicaof, slaveof, failover, sync, psync, replconf, migrate, restore-asking, swapdb, trimslots, sflush",
        Refused, "The ring's replication owns the stores' data."),
    ("config set, config rewrite, module load, module loadex, module unload, acl setuser, acl deluser, acl load, acl save",
        Refused, "The ring's resource decides settings and users."),
    ("acl log", Refused, "Each node sees only its own refusals. The metrics count them."),
    ("memory stats", Refused, "It has one store's numbers of keys and databases. INFO memory has its other figures."),
    ("stralgo, cluster keyslot", Refused, "Only one release has it outside a cluster, and it has no fixed keys or none."),
    ("client kill id 0", Refused, "Redis 6.2 disconnects every client for it."),
    ("multi; client nosuch", Refused, "Redis 6.2 refuses it only within EXEC. A ring aborts the transaction, as later stores do."),
    ("scan 1", Refused, "A cursor names its node, so a made-up cursor is none."),
    ("post, host:", Refused, "Both close the connection. A ring says why."),
    ("acl list, acl getuser, acl cat", Figures, "Rules are in one form for all stores, and may name the commands of any."),
    ("client id, client info, client list, hello, info, time, lastsave, lolwut, latency doctor, latency histogram, \
      memory doctor, memory malloc-stats, acl genpass, config get",
        Figures, "It describes the client, the node or the moment."),
    ("role", Figures, "A ring has no offset that holds for all nodes."),
    ("readonly, readwrite, client capa, client maint_notifications, client no-evict, client no-touch, client setinfo",
        Served, "Libraries send it when they connect, and it does no harm."),
    ("acl dryrun, command docs, command list, command info, waitaof, ssubscribe, sunsubscribe, spublish, \
      pubsub shardchannels, pubsub shardnumsub, client kill, client list",
        Served, "The engine has one release's commands and options for all stores."),
    ("sentinel", Worded, "Redis' error is followed by the advice to drop the settings for Sentinel."),
    ("waitaof", Worded, "The ring's resource decides whether stores sync, and the error names its field."),
    ("evalsha, evalsha_ro, fcall, fcall_ro, function restore x x, function restore 1 1", Worded,
        "Of two mistakes, the engine names the one that keeps it from routing. Valkey shortens NOSCRIPT."),
    ("client kill id, msetex, expire, pexpire, multi; multi, multi; watch", Worded,
        "The stores differ among themselves, and a ring has the words of Redis 8."),
];

/// Further requests to test, which cannot be derived from the store's list of commands.
#[rustfmt::skip]
const FURTHER: &[&str] = &[
    "nosuch", "nosuch a b c d e f g", "sentinel get-master-addr-by-name x", "cluster slots", "hello 2 setname",
    "hello 4", "auth a b c", "select 99", "client setinfo lib-name a~b", "client setname a~b",
    "client tracking on redirect 999", "client tracking on redirect x", "client tracking on redirect 99999999999",
    "client unblock 99999999999", "client unblock 1 x", "client kill id 0", "client kill id x", "client kill type x",
    "client kill user nosuch", "client list type x", "client list id 999", "client maint_notifications on",
    "config set appendonly NO", "config set maxmemory 0mb", "config set nosuch 1", "config set a 1 b",
    "command list filterby pattern lpo*", "command list filterby module none", "command getkeys get k",
    "command info get nosuch", "subscribe c; get k", "subscribe c; client id", "multi; exec x; exec",
    "multi; client nosuch; exec", "multi; client id x; exec", "multi; nosuch; exec", "multi; multi; exec",
    "multi; watch k; exec", "hello 3; module list", "hello 3; command count",
];

/// Builds requests with too few, enough and too many arguments for a command or subcommand. A
/// command with keys gets only the wrong argument counts, because a store, not the engine, would
/// answer a valid request.
fn requests_for(description: &Reply, out: &mut Vec<String>) {
    let fields = description.list();
    let name = fields[0].text().replace('|', " ");
    let arity: i64 = fields[1].text().parse().unwrap();
    let (least, given) = (arity.abs(), 1 + i64::from(name.contains(' ')));
    for count in (least - 1..=least + 1).filter(|it| *it >= given) {
        let is_wrong = count < least || arity > 0 && count > least;
        for word in [" x", " 1"] {
            if is_wrong || fields[3].text() == "0" {
                out.push(name.clone() + &word.repeat(usize::try_from(count - given).unwrap()));
            }
        }
    }
    for subcommand in fields.get(9).map_or_default(Reply::list) {
        requests_for(subcommand, out);
    }
}

/// Sends the requests over a new connection, and returns all answers.
fn answers(address: SocketAddr, requests: &str) -> Vec<Answer> {
    let mut wire = Connection::to(address).unwrap();
    wire.send_text(&format!("{requests}; quit"));
    let next = || match wire.next_answer() {
        Err(error) if error.kind() == ErrorKind::ConnectionReset => None,
        answer => answer.unwrap(),
    };
    let mut answers: Vec<Answer> = std::iter::from_fn(next).map(Answer::sorted).collect();
    // Drop the answer to `HELLO`, because it contains the client id.
    if requests.starts_with("hello 3;") {
        answers.remove(0);
    }
    answers
}

fn is_intended(request: &str, difference: Difference) -> bool {
    let rows = INTENDED.iter().filter(|row| row.1 == difference);
    let mut starts = rows.flat_map(|row| row.0.split(", "));
    starts.any(|start| {
        let rest = request.strip_prefix(start.trim());
        rest.is_some_and(|it| it.is_empty() || it.starts_with([' ', ';']))
    })
}

/// Sends a request to the ring and to the standalone store. Returns a description if their answers
/// differ in a way that [`INTENDED`] does not list.
fn compare(ring: SocketAddr, bare: SocketAddr, request: &str) -> Option<String> {
    let ours = answers(ring, request);
    let errors = |answers: &[Answer]| answers.iter().filter(|it| it.error().is_some()).count();
    let is_advice = |it: &Answer| {
        it.error()
            .is_some_and(|it| it.starts_with("ERR Dynomite: "))
    };
    if ours.iter().any(is_advice) && is_intended(request, Refused) {
        return None;
    }
    let theirs = answers(bare, request);
    let difference = match (errors(&ours), errors(&theirs)) {
        (0, 0) => Figures,
        (0, _) => Served,
        (_, 0) => Refused,
        _ => Worded,
    };
    // Allow the ring to answer differently if the store does not have the command, because that
    // store cannot validate the arguments.
    let lacks = |it: &Answer| it.error().is_some_and(|it| it.contains("nknown "));
    let is_served = theirs.iter().any(lacks) && is_intended(request, Served);
    // Compare the sorted bytes of the answers, because each store lists its commands in a different
    // order.
    let letters = |answers| {
        let mut letters = format!("{answers:?}").into_bytes();
        letters.sort_unstable();
        letters
    };
    let is_equal =
        ours == theirs || request.starts_with("command") && letters(&ours) == letters(&theirs);
    let is_fine = is_equal || is_served || is_intended(request, difference);
    let shown = |answers| format!("{answers:?}").chars().take(200).collect::<String>();
    (!is_fine).then(|| format!("\n  ring {}\n  bare {}", shown(&ours), shown(&theirs)))
}

#[test]
fn the_engine_answers_and_refuses_in_the_words_of_its_store() {
    let mut differences = BTreeMap::new();
    for program in stores::each_release() {
        let grid = Grid::start(&program, (1, 1));
        grid.set_order(true);
        let (store, mut bare) = grid.bare_store(&program, "bare");
        // Turn the slow log off, because on a busy machine any command could appear in it.
        grid.configure_stores("slowlog-log-slower-than", "-1");
        bare.ask_text("CONFIG SET slowlog-log-slower-than -1; SLOWLOG RESET");
        grid.ask_stores(&["SLOWLOG", "RESET"]);
        let mut requests: Vec<String> = FURTHER.iter().map(|it| (*it).to_owned()).collect();
        for description in bare.ask(&["COMMAND"]).list() {
            requests_for(description, &mut requests);
        }
        assert!(requests.len() > 500, "{requests:?}");
        for request in BTreeSet::from_iter(requests) {
            if let Some(why) = compare(grid.node(0).clients, store.address(), &request) {
                differences.insert(request, format!("{why}\n  with {}", program.display()));
            }
        }
    }
    let lines: Vec<String> = differences.iter().map(|(a, b)| format!("{a}{b}")).collect();
    assert!(lines.is_empty(), "\n{}", lines.join("\n"));
}
