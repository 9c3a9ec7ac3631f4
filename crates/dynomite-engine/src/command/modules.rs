//! Lists what the engine must know about the commands of Redis modules, beyond what the store
//! reports in `COMMAND`.
//!
//! Clients can use a module's command only if the store lists it. Still, every write has an entry
//! here, because replicated commands are also parsed where there is no store to ask. For a write
//! without an entry, any argument is treated as a possible key. Writes that use the clock or random
//! numbers are listed in `store/redis/order/faults/table.rs`.

use super::Access::{Read, Write};
use super::Class::{Keyed, Refused, Split, WholeRing};
use super::Keys::{CountedWithDestination, First, FirstTwo, Second, Triples};
use super::table::{only, row};
use super::{Command, Gather, Refusal};

const RULES: &str = "a rule writes to a key that no command names, and is lost when its key is repaired or moved; \
    use the option AGGREGATION when you read";
const LOADS: &str = "followers would get an almost empty filter; use DUMP and RESTORE";

const BLOCKS: &str = "it would hold up every other request to the store; use TS.RANGE";

const fn writes(name: &'static str) -> Command {
    row(name, -2, Write, Keyed(First))
}

const fn reads_all(name: &'static str) -> Command {
    row(name, -2, Read, WholeRing(Gather::OneNode))
}

#[rustfmt::skip]
const COMMANDS: &[Command] = &[
    // These entries override the store's description. Some module releases declare only the first
    // key of these commands, or declare a write as a read.
    row("json.mset", -4, Write, Keyed(Triples)), row("ts.deleterule", 3, Write, Keyed(FirstTwo)),
    row("cms.merge", -4, Write, Keyed(CountedWithDestination)),
    row("tdigest.merge", -4, Write, Keyed(CountedWithDestination)), writes("cf.compact"),
    only(&["depth", "fields", "memory"], row("json.debug", -2, Read, Keyed(Second))),
    // `TS.MADD` may be split across nodes, because each of its samples succeeds or fails by itself.
    row("ts.madd", -4, Write, Split(super::Split::Samples)),
    // These commands select their keys by labels, so they work only if one node has all keys.
    reads_all("ts.mget"), reads_all("ts.mrange"), reads_all("ts.mrevrange"), reads_all("ts.queryindex"),
    row("ts.createrule", -1, Write, Refused(Refusal::OfModule(RULES))),
    row("ts.read", -1, Read, Refused(Refusal::OfModule(BLOCKS))),
    // Refuse `BF.LOAD`, because valkey-bloom replicates it as an insertion of the whole payload as
    // one item.
    row("bf.load", -1, Write, Refused(Refusal::OfModule(LOADS))),
    // The remaining writes, whose only key is their first argument. The JSON writes that Netflix's
    // Dynomite knows are in `table.rs`.
    writes("json.arrpop"), writes("json.arrtrim"), writes("json.clear"), writes("json.forget"), writes("json.merge"),
    writes("json.numincrby"), writes("json.nummultby"), writes("json.numpowby"), writes("json.strappend"),
    writes("json.toggle"), writes("bf.add"), writes("bf.insert"), writes("bf.loadchunk"),
    writes("bf.madd"), writes("bf.reserve"), writes("cf.add"), writes("cf.addnx"), writes("cf.del"),
    writes("cf.insert"), writes("cf.insertnx"), writes("cf.loadchunk"), writes("cf.reserve"), writes("cms.incrby"),
    writes("cms.initbydim"), writes("cms.initbyprob"), writes("topk.add"), writes("topk.incrby"),
    writes("topk.reserve"), writes("tdigest.add"), writes("tdigest.create"), writes("tdigest.reset"),
    writes("ts.add"), writes("ts.alter"), writes("ts.create"), writes("ts.decrby"), writes("ts.del"),
    writes("ts.incrby"),
];

/// Whether a command belongs to a module. Such names have a prefix and a dot, as in `json.set`, and
/// built-in commands never do.
pub(crate) fn is_of_module(name: &[u8]) -> bool {
    name.contains(&b'.')
}

pub(super) fn find(name: &[u8]) -> Option<&'static Command> {
    let commands = is_of_module(name).then_some(COMMANDS)?;
    commands
        .iter()
        .chain(super::search::COMMANDS)
        .find(|it| it.name.as_bytes().eq_ignore_ascii_case(name))
}
