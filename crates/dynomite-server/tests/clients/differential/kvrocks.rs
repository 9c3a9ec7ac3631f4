//! Lists the commands that only Kvrocks has, and the cases in which a ring differs from a
//! standalone Kvrocks.

use super::commands::Likeness::{AnyOrder, Equal, Shape};
use super::commands::{self, Group, all, data, name_of, session, undamaged};

/// The commands for which the random requests of the Redis tests are not used with Kvrocks, each
/// with the reason. Some of them are tested with a narrower syntax below.
const NOT_COMPARED: &[(&str, &str)] = &[
    (
        "auth client command hello quit reset select script subscribe psubscribe ssubscribe \
         unsubscribe punsubscribe sunsubscribe",
        "the engine answers, as Redis does",
    ),
    (
        "brpoplpush flushall flushdb",
        "a ring takes forms that Kvrocks lacks",
    ),
    (
        "hscan sscan zscan",
        "small values have several pages too, and a ring has its own cursors",
    ),
    ("pfmerge", "a key of another type ends the bare store"),
    (
        "xread xreadgroup",
        "after a timeout, the bare store can give further answers",
    ),
    ("blmpop", "the bare store never answers `COUNT 0`"),
    (
        "bitfield bitfield_ro",
        "Kvrocks reads arbitrary bits behind the end of a string",
    ),
    (
        "xpending",
        "Kvrocks answers with an arbitrary count if nothing is pending",
    ),
];

/// The commands that are compared only in RESP2. In RESP3, a ring converts their answers by the
/// rules of Redis, and Kvrocks deviates from those rules.
const ONLY_RESP2: &str = "bzmpop georadius georadius_ro georadiusbymember georadiusbymember_ro \
    geosearch kmetadata srandmember tdigest.info xread xreadgroup zdiff zinter zmpop zpopmax zpopmin zscan \
    eval eval_ro geodist hrandfield zrandmember zunion";

/// The commands that the tests never send malformed. Most of them would hit one of the Kvrocks bugs
/// listed above, or crash the standalone store. A malformed transaction may stay open, and Kvrocks
/// then queues the `QUIT` that ends the test case. `SIADD` and `SIREM` count a repeated integer
/// twice.
const UNDAMAGED: &str = "blmove blmpop blpop brpop bzmpop bzpopmax bzpopmin xpending xrevrange xread \
    xreadgroup siadd sirem multi exec discard watch unwatch";

pub(crate) fn syntaxes() -> Vec<(Group, &'static str)> {
    let is_in = |names: &str, syntax: &str| names.split(' ').any(|it| it == name_of(syntax));
    let mut syntaxes: Vec<_> = all(commands::GROUPS).collect();
    syntaxes.retain(|(_, syntax)| !NOT_COMPARED.iter().any(|(names, _)| is_in(names, syntax)));
    syntaxes.extend(all(GROUPS));
    for (group, syntax) in &mut syntaxes {
        group.may_be_damaged &= !is_in(UNDAMAGED, syntax);
        if is_in(ONLY_RESP2, syntax) {
            group.protocols = &[2];
        }
    }
    syntaxes
}

#[rustfmt::skip]
pub(super) const GROUPS: &[Group] = &[
    undamaged(session(Equal, &[
        "flushall; exists {$anywhere}", "flushdb; exists {$anywhere}", "script load $known_script; script flush",
        "subscribe {$channel}; unsubscribe $channel", "psubscribe {$pattern}; punsubscribe $pattern",
        "hscan $hash 0 [match $pattern] [novalues]", "sscan $set 0 [match $pattern]", "zscan $zset 0 [match $pattern]",
    ])),
    data(Equal, &[
        "bitfield $missing! {get $bits $offset|set $bits $offset $integer}", "bitfield_ro $missing! {get $bits $offset}",
        "blmpop $timeout (1|2 $list) $list! $side [count 2]",
        "xpending $stream! g", "xread [count 2] (streams $stream ($id|$newest)|block 1 streams $stream! $stream 0 $id)",
        "xreadgroup group g $consumer [count 2] [noack] ([block 1] streams $stream! >|streams $stream $stream > $id)",
    ]),
    data(Equal, &[
        "cad $string $value", "cas $string $value $value [ex 1000000]",
        "hrangebylex $hash $first $last [limit $count $count]", "hsetexpire $hash 1000000 {$member $value}",
    ]),
    data(Shape, &["kmetadata $key", "disk usage $key"]),
    data(Equal, &[
        "json.arrappend $json $path {$document}", "json.arrindex $json $path $document",
        "json.arrinsert $json $path $index $document", "json.arrlen $json [$path]", "json.arrpop $json [$path [$index]]",
        "json.arrtrim $json $path $index $index", "json.clear $json [$path]", "json.debug memory $json [$path]",
        "json.del $json [$path]", "json.forget $json [$path]", "json.get $json [{$path}]", "json.info $json",
        "json.merge $json $path $document", "json.mget {$json} $path", "json.mset {$json $path $document}",
        "json.numincrby $json $path $count", "json.nummultby $json $path $count", "json.objkeys $json [$path]",
        "json.objlen $json [$path]", "json.resp $json [$path]", "json.set $json $path $document",
        "json.strlen $json [$path]", "json.toggle $json [$path]", "json.type $json [$path]",
    ]),
    data(Equal, &[
        "bf.add $bloom $member", "bf.card $bloom", "bf.exists $bloom $member", "bf.info $bloom [items]",
        "bf.insert $bloom [capacity 10] items {$member}", "bf.madd $bloom {$member}", "bf.mexists $bloom {$member}",
        "bf.reserve $missing 0.1 $count",
    ]),
    data(Equal, &[
        "siadd $integers $member [4711]", "sicard $integers", "siexists $integers {$member}", "sirem $integers $member [4711]",
        "sirange $integers $count $count", "sirangebyvalue $integers $count $count",
        "sirevrange $integers $count $count", "sirevrangebyvalue $integers $count $count",
    ]),
    data(Equal, &[
        "tdigest.add $sketch {$member}", "tdigest.create $missing [compression 50]", "tdigest.info $sketch",
        "tdigest.max $sketch", "tdigest.merge $missing (1 $sketch|2 $sketch $sketch)", "tdigest.min $sketch",
        "tdigest.quantile $sketch 0.5",
    ]),
    // `AnyOrder` keeps this command out of transactions, where it damages the bare store's key.
    data(AnyOrder, &["tdigest.reset $sketch"]),
];
