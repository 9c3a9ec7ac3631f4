//! Lists the words that are kept when a store's errors and log lines are redacted.

/// The allowed words, in lower case. Add a word if a redacted error does not show its cause without
/// that word.
const WORDS: &str = "\
    'maxmemory' --fix > a aborting about accept access address after against alive allocate \
    allocating allow allowed already an and another aof append append-only are args argument arguments as at \
    authentication background backup bad batch be because been before beginning between bgsave \
    bind block buffer busy busygroup busykey but by bye bytes cache call can can't cannot check \
    checksum child chunk client client_error clients closed column command commands compaction \
    config configuration configure configured connect connected connection consumer context \
    continue corrupt corrupted corruption could couldn't crashed crc create creating crossslot \
    current currently data database databases dataset datastore db decode decrement denied \
    details detected device directory disabled discarded disk does down dump duplicate \
    duplicated during either element empty enabled encoding end enough eof equal err error \
    errors exceeded exceeds execabort executed exist exists exit exiting expected expire fail \
    failed fails failure families fatal field file files find float flush for format found from \
    fsync fullresync function good greater group handle has have holding id if illegal immutable in \
    increment index input/output instance integer integrity internal invalid io is it it's item \
    items key keys kill kind kvrocks large larger left length libraries library limit line link \
    listen listening load loaded loading locale lock log logs long lua make manifest many master \
    masterdown match max maximum may memcached memory misconf mismatch missing modify module \
    more must no noauth node nogroup nomasterlink noperm noreplicas nosave noscript not notbusy \
    now number object obtain of offset ok on only oom open opening operation option options or \
    out overflow pair parameter parse payload peer permission permitted persist please pong port \
    possible previous primary process progress protocol psync queued quota range rdb reach \
    reached read read-only reading readonly ready reason recover redis redis-check-aof refused \
    replconf replica replicas replicate replication report request required resource rewrite \
    rewriting rocksdb running save saving script scripts sequence server server_error set shared \
    short should shutdown signal signature size smaller snapshot snapshots snapshotting socket sorry space \
    specified start state stop stop-writes-on-bgsave-error storage store storing stream string \
    subcommand such support supported sync syntax system table target temporarily terminating \
    than that the then this time timed timeout to too top transaction try tryagain trying ttl \
    type unable unavailable unexpected unkillable unknown unrecognized unrecoverable unsupported \
    use used using valid valkey valkey-check-aof value version wait was when while will with \
    without would write writes writing wrong wrongpass wrongtype you your";

pub(super) fn is_known(word: &str) -> bool {
    WORDS.split(' ').any(|it| it.eq_ignore_ascii_case(word))
}
