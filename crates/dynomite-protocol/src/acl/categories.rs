//! Lists the commands that an ACL rule can refer to, and their categories.

use std::collections::BTreeMap;
use std::sync::LazyLock;

/// The categories, in the order of `ACL CAT`.
#[rustfmt::skip]
pub const CATEGORIES: &[&str] = &[
    "keyspace", "read", "write", "set", "sortedset", "list", "hash", "string", "bitmap",
    "hyperloglog", "geo", "stream", "pubsub", "admin", "fast", "slow", "blocking", "dangerous",
    "connection", "transaction", "scripting", "array", "json", "search", "timeseries", "bloom",
    "cuckoo", "cms", "topk", "tdigest",
];

/// The modules of Redis 8: the prefix of each module's commands, and its category.
#[rustfmt::skip]
const MODULES: &[(&str, &str)] = &[
    ("json.", "json"), ("ft.", "search"), ("_ft.", "search"), ("search.", "search"),
    ("ts.", "timeseries"), ("timeseries.", "timeseries"), ("bf.", "bloom"), ("cf.", "cuckoo"),
    ("cms.", "cms"), ("topk.", "topk"), ("tdigest.", "tdigest"),
];

/// Commands that only some stores have: vector sets, and three names of Redis 6.2.
const OF_SOME_STORES: &str = "vadd vcard vdim vemb vgetattr vinfo vismember vlinks vrandmember \
    vrange vrem vsetattr vsim host: post stralgo";

/// The category of the module that has this command.
pub(super) fn module_category(name: &str) -> Option<usize> {
    let (_, category) = MODULES.iter().find(|(start, _)| name.starts_with(start))?;
    find_category(category)
}

/// Whether a supported store may have this command, although it is missing from the table of
/// [`AclCommand`]s.
pub(super) fn is_unlisted(name: &str) -> bool {
    module_category(name).is_some() || OF_SOME_STORES.split(' ').any(|it| it == name)
}

/// The table of commands. Each entry has a list of ACL categories, and the commands that are in
/// exactly those categories. A subcommand is written as `command|subcommand`.
#[rustfmt::skip]
const GROUPS: &[(&str, &str)] = &[
    ("keyspace read fast", "dbsize exists expiretime pexpiretime pttl touch ttl type"),
    ("keyspace read slow",
        "clusterscan dump object|encoding object|freq object|idletime object|refcount randomkey \
         scan"),
    ("keyspace read slow dangerous", "keys"),
    ("keyspace write admin slow dangerous", "cluster|flushslot"),
    ("keyspace write fast", "expire expireat move persist pexpire pexpireat renamenx unlink"),
    ("keyspace write fast dangerous", "swapdb"),
    ("keyspace write slow", "copy del rename"),
    ("keyspace write slow dangerous", "flushall flushdb migrate restore restore-asking trimslots"),
    ("keyspace slow", "object|help"),
    ("read set sortedset list slow dangerous", "sort_ro"),
    ("read set fast", "scard sismember smismember"),
    ("read set slow", "sdiff sinter sintercard smembers srandmember sscan sunion"),
    ("read sortedset fast", "zcard zcount zlexcount zmscore zrank zrevrank zscore"),
    ("read sortedset slow",
        "zdiff zinter zintercard zrandmember zrange zrangebylex zrangebyscore zrevrange \
         zrevrangebylex zrevrangebyscore zscan zunion"),
    ("read list fast", "llen"),
    ("read list slow", "lindex lpos lrange"),
    ("read hash fast", "hexists hexpiretime hget hlen hmget hpexpiretime hpttl hstrlen httl"),
    ("read hash slow", "hgetall hkeys hrandfield hscan hvals"),
    ("read string fast", "digest get mget strlen"),
    ("read string slow", "getrange lcs substr"),
    ("read bitmap fast", "bitfield_ro getbit"),
    ("read bitmap slow", "bitcount bitpos"),
    ("read hyperloglog slow", "pfcount"),
    ("read geo slow", "geodist geohash geopos georadius_ro georadiusbymember_ro geosearch"),
    ("read stream fast", "xlen"),
    ("read stream slow", "xinfo|consumers xinfo|groups xinfo|stream xpending xrange xrevrange"),
    ("read stream slow blocking", "xread"),
    ("read fast", "lolwut"),
    ("read fast array", "arcount arget arlen armget arnext"),
    ("read slow", "memory|usage"),
    ("read slow array", "argetrange argrep arinfo arlastitems arop arscan"),
    ("read slow json", "json.arrlen json.get json.mget json.objkeys json.objlen json.type"),
    ("write set sortedset list slow dangerous", "sort"),
    ("write set fast", "sadd smove spop srem"),
    ("write set slow", "sdiffstore sinterstore sunionstore"),
    ("write sortedset fast", "zadd zincrby zpopmax zpopmin zrem"),
    ("write sortedset fast blocking", "bzpopmax bzpopmin"),
    ("write sortedset slow",
        "zdiffstore zinterstore zmpop zrangestore zremrangebylex zremrangebyrank zremrangebyscore \
         zunionstore"),
    ("write sortedset slow blocking", "bzmpop"),
    ("write list fast", "lpop lpush lpushx rpop rpush rpushx"),
    ("write list slow", "linsert lmove lmpop lrem lset ltrim rpoplpush"),
    ("write list slow blocking", "blmove blmpop blpop brpop brpoplpush"),
    ("write hash fast",
        "hdel hexpire hexpireat hgetdel hgetex hincrby hincrbyfloat hmset hpersist hpexpire \
         hpexpireat hset hsetex hsetnx"),
    ("write string fast",
        "append decr decrby delex delifeq getdel getex getset incr incrby incrbyfloat increx \
         setnx"),
    ("write string slow", "mset msetex msetnx psetex set setex setrange"),
    ("write bitmap slow", "bitfield bitop setbit"),
    ("write hyperloglog admin slow dangerous", "pfdebug"),
    ("write hyperloglog fast", "pfadd"),
    ("write hyperloglog slow", "pfmerge"),
    ("write geo slow", "geoadd georadius georadiusbymember geosearchstore"),
    ("write stream fast",
        "xack xackdel xadd xautoclaim xcfgset xclaim xdel xdelex xidmprecord xnack xsetid"),
    ("write stream slow",
        "xgroup|create xgroup|createconsumer xgroup|delconsumer xgroup|destroy xgroup|setid xtrim"),
    ("write stream slow blocking", "xreadgroup"),
    ("write fast array", "ardel arinsert armset arseek arset"),
    ("write slow scripting", "function|delete function|flush function|load function|restore"),
    ("write slow array", "ardelrange arring"),
    ("write slow json", "json.arrappend json.arrinsert json.del json.set"),
    ("hyperloglog admin slow dangerous", "pfselftest"),
    ("stream slow", "xgroup|help xinfo|help"),
    ("pubsub fast", "publish spublish"),
    ("pubsub slow",
        "psubscribe pubsub|channels pubsub|numpat pubsub|numsub pubsub|shardchannels \
         pubsub|shardnumsub punsubscribe ssubscribe subscribe sunsubscribe unsubscribe"),
    ("admin fast dangerous", "lastsave role"),
    ("admin slow dangerous",
        "acl|deluser acl|dryrun acl|getuser acl|list acl|load acl|log acl|save acl|setuser \
         acl|users bgrewriteaof bgsave cluster|addslots cluster|addslotsrange cluster|bumpepoch \
         cluster|cancelslotmigrations cluster|count-failure-reports cluster|delslots \
         cluster|delslotsrange cluster|failover cluster|flushslots cluster|forget \
         cluster|getslotmigrations cluster|meet cluster|migrateslots cluster|migration \
         cluster|replicas cluster|replicate cluster|reset cluster|saveconfig \
         cluster|set-config-epoch cluster|setslot cluster|slaves cluster|syncslots commandlog|get \
         commandlog|len commandlog|reset config|get config|resetstat config|rewrite config|set \
         debug dyno_rescale:obstacles failover hotkeys|get hotkeys|reset hotkeys|start hotkeys|stop \
         latency|doctor latency|graph latency|histogram latency|history latency|latest \
         latency|reset module|list module|load module|loadex module|unload monitor psync replconf \
         replicaof save shutdown slaveof slowlog|get slowlog|len slowlog|reset sync"),
    ("admin slow dangerous connection",
        "client|kill client|list client|no-evict client|pause client|unblock client|unpause"),
    ("fast", "time"),
    ("fast connection",
        "asking auth dyno_config:conn_consistency echo hello ping quit readonly readwrite reset \
         select"),
    ("fast transaction", "discard multi unwatch watch"),
    ("slow",
        "acl acl|cat acl|genpass acl|help acl|whoami client cluster cluster|countkeysinslot \
         cluster|getkeysinslot cluster|help cluster|info cluster|keyslot cluster|links \
         cluster|myid cluster|myshardid cluster|nodes cluster|shards cluster|slot-stats \
         cluster|slots commandlog commandlog|help config config|help function hotkeys \
         hotkeys|help latency latency|help memory memory|doctor memory|help memory|malloc-stats \
         memory|purge memory|stats module module|help object pubsub pubsub|help script slowlog \
         slowlog|help xgroup xinfo"),
    ("slow blocking connection", "waitaof"),
    ("slow dangerous", "info"),
    ("slow connection",
        "client|caching client|capa client|getname client|getredir client|help client|id \
         client|import-source client|info client|no-touch client|reply client|setinfo \
         client|setname client|tracking client|trackinginfo command command|count command|docs \
         command|getkeys command|getkeysandflags command|help command|info command|list wait"),
    ("slow transaction", "exec"),
    ("slow scripting",
        "eval eval_ro evalsha evalsha_ro fcall fcall_ro function|dump function|help function|kill \
         function|list function|stats script|debug script|exists script|flush script|help \
         script|kill script|load script|show"),
];

/// A command or subcommand that ACL rules can refer to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct AclCommand {
    /// The name in lower case, such as `get` or `config|get`.
    pub name: &'static str,
    /// Whether its first argument is a subcommand.
    pub has_subcommands: bool,
    /// A bit set of the command's categories, with one bit for each entry of [`CATEGORIES`].
    categories: u32,
}

static BY_NAME: LazyLock<BTreeMap<&[u8], AclCommand>> = LazyLock::new(|| {
    let mut all = BTreeMap::new();
    for (categories, names) in GROUPS {
        let places = categories.split(' ').filter_map(find_category);
        let categories = places.map(|place| 1 << place).sum();
        for name in names.split(' ') {
            let command = AclCommand {
                name,
                has_subcommands: false,
                categories,
            };
            all.insert(name.as_bytes(), command);
        }
    }
    let parents = all.values().filter_map(|it| it.name.split_once('|'));
    for (parent, _) in parents.collect::<Vec<_>>() {
        if let Some(parent) = all.get_mut(parent.as_bytes()) {
            parent.has_subcommands = true;
        }
    }
    all
});

pub fn find_category(name: &str) -> Option<usize> {
    let mut all = CATEGORIES.iter();
    all.position(|category| category.eq_ignore_ascii_case(name))
}

impl AclCommand {
    /// Every command and subcommand, sorted.
    pub fn all() -> impl Iterator<Item = &'static Self> {
        BY_NAME.values()
    }

    /// Looks up a command by its name, which must be in lower case.
    pub fn named(name: &[u8]) -> Option<&'static Self> {
        BY_NAME.get(name)
    }

    /// Finds a subcommand of this command by its name, ignoring case.
    pub fn subcommand(&self, word: &[u8]) -> Option<&'static Self> {
        let mut name = [self.name.as_bytes(), b"|", word].concat();
        name.make_ascii_lowercase();
        Self::named(&name)
    }

    /// Whether the command is in the category with this index in [`CATEGORIES`].
    pub fn is_in(&self, category: usize) -> bool {
        self.categories >> category & 1 == 1
    }
}
