//! Writes test data of every Redis type, and computes digests that show whether the data is still
//! the same.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};

use crate::{TestCluster, TestRing, wait_for};

/// How long replicas may take to get in sync when no writes are waiting to be replicated.
const IN_SYNC_TIMEOUT: Duration = Duration::from_mins(1);

/// An expiry time far after the end of the test.
const FAR: u64 = 4_102_444_800_000;

/// A Lua script that hashes every key with its type, content and expiry time, regardless of its
/// encoding. The hashes are summed in 40-bit parts, so that Lua's floating-point numbers hold the
/// sums exactly. Adding the sums of several shards therefore gives the same result as one store
/// with all keys.
const DIGEST: &str = r"
local content = {
  string = function(key) return {redis.call('GET', key)} end,
  hyperloglog = function(key) return {redis.call('PFCOUNT', key)} end,
  list = function(key) return redis.call('LRANGE', key, 0, -1) end,
  zset = function(key) return redis.call('ZRANGE', key, 0, -1, 'WITHSCORES') end,
  stream = function(key)
    local entries, groups = redis.call('XRANGE', key, '-', '+'), redis.call('XINFO', 'GROUPS', key)
    return {cmsgpack.pack(entries), cmsgpack.pack(groups)}
  end,
  set = function(key)
    local list = redis.call('SMEMBERS', key)
    table.sort(list)
    return list
  end,
  hash = function(key)
    local list, out = redis.call('HGETALL', key), {}
    for i = 1, #list, 2 do out[#out + 1] = list[i] .. '\0' .. list[i + 1] end
    table.sort(out)
    return out
  end,
}
local seen, keys, sums, cursor = {}, 0, {0, 0, 0, 0}, '0'
repeat
  local page = redis.call('SCAN', cursor, 'MATCH', ARGV[1], 'COUNT', 1000)
  cursor = page[1]
  for _, key in ipairs(page[2]) do
    if not seen[key] then
      seen[key] = true
      keys = keys + 1
      local kind = redis.call('TYPE', key).ok
      local value = redis.sha1hex(table.concat(content[kind](key), '\1'))
      local ends = tostring(redis.call('PEXPIRETIME', key))
      local digest = redis.sha1hex(key .. '\0' .. kind .. '\0' .. value .. '\0' .. ends)
      for i = 1, 4 do
        sums[i] = (sums[i] + tonumber(digest:sub(i * 10 - 9, i * 10), 16)) % 2^40
      end
    end
  end
until cursor == '0'
return string.format('%d %.0f %.0f %.0f %.0f', keys, unpack(sums))
";

/// A digest of the data of one or several stores.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct DataDigest {
    /// The number of keys.
    pub keys: u64,
    sums: [u64; 4],
}

impl std::iter::Sum for DataDigest {
    fn sum<I: Iterator<Item = Self>>(all: I) -> Self {
        all.fold(Self::default(), |mut whole, part| {
            whole.keys += part.keys;
            for (sum, more) in whole.sums.iter_mut().zip(part.sums) {
                *sum = (*sum + more) % (1 << 40);
            }
            whole
        })
    }
}

impl std::str::FromStr for DataDigest {
    type Err = anyhow::Error;

    fn from_str(text: &str) -> Result<Self> {
        let numbers: Result<Vec<u64>, _> = text.split_whitespace().map(str::parse).collect();
        let [keys, sums @ ..] = numbers
            .ok()
            .and_then(|numbers| <[u64; 5]>::try_from(numbers).ok())
            .with_context(|| format!("no digest: {text}"))?;
        Ok(Self { keys, sums })
    }
}

/// Writes data of every type through a node's engine. That is `keys` keys, plus a few extra keys.
///
/// The same `seed` gives the same data.
pub fn fill(
    cluster: &TestCluster,
    ring: &TestRing<'_>,
    pod: &str,
    seed: &str,
    keys: usize,
) -> Result<()> {
    ask_engine(cluster, ring, pod, &commands(seed, keys)).map(drop)
}

/// Sends each line of `text` as a command through a node's engine, and returns the replies. Fails
/// if any command fails.
pub fn ask_engine(
    cluster: &TestCluster,
    ring: &TestRing<'_>,
    pod: &str,
    text: &str,
) -> Result<String> {
    let access = ring.get()?["status"]["access"].take();
    let is_open = access["passwordRequired"] != true && access["clientTls"] != "required";
    let [flag, address] = if is_open {
        ["-p", "8102"]
    } else {
        ["-s", "/run/dynomite/engine.sock"]
    };
    let args = [
        "exec",
        "-i",
        "-n",
        ring.namespace(),
        pod,
        "-c",
        "store",
        "--",
        "redis-cli",
        flag,
        address,
    ];
    let said = cluster.try_kubectl(&args, Some(text))?;
    ensure!(said.success, "redis-cli: {}", said.stderr);
    let wrong = said
        .stdout
        .lines()
        .find(|line| line.contains("ERR") || line.contains("rror"));
    ensure!(wrong.is_none(), "a command was refused: {wrong:?}");
    ensure!(
        said.stdout.lines().count() >= text.lines().count(),
        "{} commands, but {} answers",
        text.lines().count(),
        said.stdout.lines().count()
    );
    Ok(said.stdout.trim().to_owned())
}

/// Returns an RDB file with the data of [`fill`], written by a standalone Redis. That Redis runs in
/// a temporary pod, with the same image as the ring's stores.
pub fn foreign(
    cluster: &TestCluster,
    ring: &TestRing<'_>,
    seed: &str,
    keys: usize,
) -> Result<Vec<u8>> {
    let (namespace, pod) = (ring.namespace(), "outside");
    let pods = ring.pods()?;
    let mut containers = pods
        .iter()
        .filter_map(|pod| pod["spec"]["containers"].as_array());
    let store = containers.find_map(|all| all.iter().find(|one| one["name"] == "store"));
    let image = store
        .and_then(|store| store["image"].as_str())
        .context("a store")?;
    cluster.apply(namespace, &redis(pod, image))?;
    let ready = [
        "wait",
        "-n",
        namespace,
        "--for=condition=Ready",
        "--timeout=180s",
    ];
    cluster.kubectl(&[&ready[..], &[&format!("pod/{pod}")]].concat())?;
    let cli = ["exec", "-i", "-n", namespace, pod, "--", "redis-cli"];
    let said = cluster.try_kubectl(&cli, Some(&commands(seed, keys)))?;
    ensure!(
        said.success && !said.stdout.contains("ERR"),
        "redis-cli: {said:?}"
    );
    let output = cluster.command(&cli).args(["--rdb", "-"]).output()?;
    let mut file = output.stdout;
    ensure!(
        output.status.success() && file.starts_with(b"REDIS"),
        "no RDB: {}",
        String::from_utf8_lossy(&output.stderr)
    );
    // When writing to a pipe, redis-cli appends the 40-byte EOF marker of the RDB transfer. Remove
    // it.
    file.truncate(file.len() - 40);
    cluster.kubectl(&["delete", "pod", pod, "-n", namespace, "--wait=false"])?;
    Ok(file)
}

fn redis(pod: &str, image: &str) -> String {
    format!(
        r"
apiVersion: v1
kind: Pod
metadata: {{name: {pod}}}
spec:
  automountServiceAccountToken: false
  terminationGracePeriodSeconds: 1
  securityContext: {{runAsNonRoot: true, runAsUser: 999, seccompProfile: {{type: RuntimeDefault}}}}
  volumes: [{{name: data, emptyDir: {{}}}}]
  containers:
    - name: redis
      image: {image}
      imagePullPolicy: Never
      command: [redis-server, --dir, /data]
      securityContext: {{allowPrivilegeEscalation: false, capabilities: {{drop: [ALL]}}}}
      volumeMounts: [{{name: data, mountPath: /data}}]
      readinessProbe: {{exec: {{command: [redis-cli, PING]}}, periodSeconds: 1}}
"
    )
}

fn commands(seed: &str, keys: usize) -> String {
    let mut text = String::new();
    let mut line = |command: String| {
        text.push_str(&command);
        text.push('\n');
    };
    for i in 0..keys {
        line(format!("SET {seed}:plain:{i} value-{i}"));
    }
    for i in 0..20 {
        line(format!("SET {seed}:{{tag{i}}} tagged-{i}"));
        line(format!("SET {seed}:number:{i} {}", i * 1_000_003));
        line(format!("SET {seed}:ends:{i} v{i} PXAT {}", FAR + i));
        line(format!(
            "SET \"{seed}:\\x00\\xff\\r\\n{i}\" \"\\x00\\x01\\xfe{i}\""
        ));
        line(format!("SADD {seed}:numbers:{i} 1 2 3 {i}"));
        line(format!("SADD {seed}:set:{i} a b c {i}"));
        line(format!("HSET {seed}:hash:{i} a 1 b 2 c {i}"));
        line(format!("ZADD {seed}:scores:{i} 1.5 a -inf b {i} c"));
        line(format!("RPUSH {seed}:list:{i} a b c {i}"));
        line(format!("PFADD {seed}:hll:{i} a b c {i}"));
        line(format!("XADD {seed}:stream:{i} 1-{} field value", i + 1));
        line(format!("XADD {seed}:stream:{i} 2-1 field value other {i}"));
        line(format!(
            "XGROUP CREATE {seed}:stream:{i} readers 1-{}",
            i + 1
        ));
    }
    // Also write collections that are too large for Redis' compact encodings, such as listpack.
    for (command, key) in [
        ("RPUSH", "list"),
        ("SADD", "set"),
        ("HSET", "hash"),
        ("ZADD", "scores"),
    ] {
        let mut long = format!("{command} {seed}:large:{key}");
        for i in 0..600 {
            // Ignore the result, because writing to a string cannot fail.
            let _ = match command {
                "HSET" => write!(long, " field{i} {i}"),
                "ZADD" => write!(long, " {i} member{i}"),
                _ => write!(long, " member{i}"),
            };
        }
        line(long);
    }
    line(format!("SETRANGE {seed}:large:string 1048575 x"));
    line(format!("PEXPIREAT {seed}:large:hash {FAR}"));
    text
}

/// The data digest of each node's store, by node.
pub fn held(ring: &TestRing<'_>) -> Result<BTreeMap<String, DataDigest>> {
    held_of(ring, "*")
}

fn held_of(ring: &TestRing<'_>, pattern: &str) -> Result<BTreeMap<String, DataDigest>> {
    let pods = ring.pod_uids()?;
    pods.into_keys()
        .map(|pod| {
            let said = ring.redis_cli(&pod, &["EVAL", DIGEST, "0", pattern])?;
            let held = said
                .parse()
                .with_context(|| format!("the store of {pod}"))?;
            Ok((pod, held))
        })
        .collect()
}

/// Waits until all racks hold the same data. Returns each token's digest, in the order of the pods'
/// ordinals.
pub fn in_sync(ring: &TestRing<'_>) -> Result<Vec<DataDigest>> {
    in_sync_for(ring, "*")
}

/// Like [`in_sync`], for the keys that match a pattern.
pub fn in_sync_for(ring: &TestRing<'_>, pattern: &str) -> Result<Vec<DataDigest>> {
    wait_for("all racks to hold the same", IN_SYNC_TIMEOUT, || {
        let all = held_of(ring, pattern)?;
        let mut tokens = BTreeMap::new();
        for (pod, held) in &all {
            let ordinal = pod.rsplit('-').next().unwrap_or_default();
            tokens.entry(ordinal).or_insert_with(Vec::new).push(*held);
        }
        let same = tokens.values().all(|of| of.iter().all(|one| *one == of[0]));
        Ok(if same {
            Ok(tokens.values().map(|of| of[0]).collect())
        } else {
            Err(format!("{all:?}"))
        })
    })
}

/// The names of all keys in a node's store.
pub fn key_names(ring: &TestRing<'_>, pod: &str) -> Result<Vec<Vec<u8>>> {
    const AS_BYTES: &str = "local keys = redis.call('KEYS', '*')
        for i, key in ipairs(keys) do keys[i] = cjson.encode({key:byte(1, -1)}) end
        return keys";
    let names = ring.redis_cli(pod, &["EVAL", AS_BYTES, "0"])?;
    names
        .lines()
        .map(|name| Ok(serde_json::from_str(name)?))
        .collect()
}
