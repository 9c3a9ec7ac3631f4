//! Lists the arguments and key contents from which random requests are built.

/// For each data type, the syntax of the requests that create the key `KEY`. Sets hold a few
/// numbers, because every store returns such sets in the same order.
#[rustfmt::skip]
pub(crate) const CONTENTS: &[(&str, &str)] = &[
    ("missing", ""),
    ("string", "set KEY $value [; pexpireat KEY $moment_ms]"),
    ("number", "set KEY $integer"),
    ("list", "rpush KEY {$member} {$member} {$member}"),
    ("set", "sadd KEY {$member} {$member}"),
    ("hash", "hset KEY {$member $value} {$member $integer}"),
    ("zset", "zadd KEY {$score $member} {$score $member}"),
    ("hll", "pfadd KEY {$member}"),
    ("geo", "geoadd KEY $longitude $latitude 1 $longitude $latitude 2 {$longitude $latitude $member}"),
    ("json", "json.set KEY $root $object"),
    ("bloom", "bf.madd KEY {$member}"),
    ("integers", "siadd KEY 1 [2] [10]"),
    ("sketch", "tdigest.create KEY; tdigest.add KEY {$member}"),
    ("array", "arset KEY 0 {$member} {$member}"),
    ("vectors", "vadd KEY values 2 1 0 1 setattr $object; vadd KEY values 2 1 1 2 [; vadd KEY values 2 0 1 3]"),
    ("stream", "xadd KEY 1-1 f $value; xadd KEY 2-1 f $value g $value; xadd KEY 3-1 f v; \
        xgroup create KEY g 0; xreadgroup group g c count 2 streams KEY > [; xdel KEY 2-1]"),
];

/// The data types whose content includes no timestamp.
pub(super) const TIMELESS_TYPES: &[&str] = &["missing", "string", "list", "set", "hash", "zset"];

/// Invalid arguments for malformed requests. There is no number of 0 or above, because it could
/// become a timeout that blocks, or an expiry that races with the test. The word `store` is left
/// out, because the engine refuses a destination key with that name.
pub(super) const GARBAGE: &[&str] = &[
    "",
    "x",
    "-1",
    "nan",
    "a b\r\n",
    "1e",
    "store2",
    "withscores",
];

#[rustfmt::skip]
pub(crate) const POOLS: &[(&str, &[&str])] = &[
    ("value", &["", "v", "10", "-2.5", "some text", "$-1\r\n", "*-1\r\n", "\0\u{ff}", "nx"]),
    ("member", &["1", "2", "3", "4", "5"]),
    ("integer", &["0", "1", "7", "-3", "9223372036854775807"]),
    ("index", &["0", "0", "1", "2", "-1", "-1", "-2", "100"]),
    ("count", &["0", "1", "1", "2", "3", "100"]),
    ("signed", &["0", "1", "2", "100", "-1", "-3"]),
    ("score", &["0", "1", "1.5", "-2", "0.1", "1e30", "inf", "-inf"]),
    ("low", &["-inf", "0", "(0", "-2", "1"]),
    ("high", &["+inf", "1.5", "(1.5", "100"]),
    ("first", &["-", "[1", "(2"]),
    ("last", &["+", "[4", "(3"]),
    ("ttl", &["1000000", "2000000", "1000000", "0", "-5", "9223372036854775807"]),
    ("moment", &["4102444800", "4202444800", "1"]),
    ("moment_ms", &["4102444800000", "4202444800000"]),
    ("pattern", &["*", "[1-3]", "1*", "?", "none"]),
    ("key_pattern", &["*", "*list*", "*[01]", "none"]),
    ("bit", &["0", "1"]),
    ("bits", &["u8", "i5", "i64", "u1"]),
    ("offset", &["0", "3", "17", "100"]),
    ("longitude", &["13.361389", "15.087269", "14", "-0.5"]),
    ("latitude", &["38.115556", "37.502669", "38"]),
    ("radius", &["1", "200", "5000"]),
    ("unit", &["km", "km", "m", "MI", "ft"]),
    ("id", &["0", "1-1", "2-1", "2", "3-1", "9-9"]),
    ("newest", &["$"]),
    ("group", &["g", "g", "g", "streams"]),
    ("consumer", &["c", "c", "block"]),
    ("side", &["left", "RIGHT"]),
    ("timeout", &["0.01"]),
    ("channel", &["news", "news", "other", "a b"]),
    ("root", &["$"]),
    ("path", &["$", "$.a", "$.a", "$.*", "$.none"]),
    ("object", &[r#"{"a":[1,2],"b":true,"n":3,"s":"x"}"#]),
    ("document", &["1", "[]", "null", r#"{"a":1}"#]),
    ("name", &["me", "", "a b"]),
    // The answer of `DUMP` for the number 10.
    ("dump", &["\0\u{c0}\n\t\0\u{be}m\u{6}\u{89}Z(\0\n"]),
    ("reading_script", &[
        "return 1", "return nil", "return {1,'a',{false,2.5},KEYS[1],ARGV[1]}", "return true",
        "return redis.call('type',KEYS[1])", "return redis.pcall('get',KEYS[1])",
        "return redis.call('hgetall',KEYS[1])", "return redis.status_reply('fine')",
        "return redis.error_reply('MY error')", "return (",
    ]),
    ("writing_script", &[
        "return redis.call('append',KEYS[1],'x')", "return {redis.pcall('lpop',KEYS[1]),1}",
        "redis.call('del',KEYS[1]) error('late')",
    ]),
    ("crossing_script", &[
        "redis.call('select',ARGV[2]) return redis.pcall('append',ARGV[1],'x')",
        "return redis.call('move',ARGV[1],ARGV[2])",
        "return redis.call('copy',ARGV[1],ARGV[1],'db',ARGV[2],'replace')",
    ]),
    ("typed_script", &[
        "return {double=1.5}", "return {map={a={set={b=true}}}}", "return {big_number='123'}",
        "return {verbatim_string={format='txt',string='a'}}", "redis.setresp(3) return {true,false}",
        "redis.setresp(3) return redis.pcall('zrange',KEYS[1],0,-1,'withscores')",
    ]),
    ("known_script", &["return 1"]),
    ("digest", &[
        "e0e1f9fabfc9d4800c877a703b823ac0578ff8db", "E0E1F9FABFC9D4800C877A703B823AC0578FF8DB",
        "0000000000000000000000000000000000000000",
    ]),
    ("library", &[
        "#!lua name=l\nredis.register_function{function_name='f',flags={'no-writes'},\
        callback=function(k,a) return {redis.call('type',k[1]),a[1],false} end}",
    ]),
];
