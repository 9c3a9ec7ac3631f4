//! Tests third-party Redis clients against the Service of a ring.

use std::fmt::Write as _;
use std::io::{BufRead as _, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context as _, Result, ensure};
use dynomite_e2e::cluster::{run, variable};
use dynomite_e2e::harm::{self, ENGINE};
use dynomite_e2e::ring::READY_TIMEOUT;
use dynomite_e2e::{Load, TestCluster, TestRing, data, prepare, wait_for};

/// A long-running pod that has Redis' command-line tools.
fn client_pod(image: &str) -> String {
    format!(
        r"
apiVersion: v1
kind: Pod
metadata: {{name: client}}
spec:
  automountServiceAccountToken: false
  terminationGracePeriodSeconds: 0
  securityContext: {{runAsNonRoot: true, runAsUser: 999, seccompProfile: {{type: RuntimeDefault}}}}
  containers:
  - name: client
    image: {image}
    imagePullPolicy: IfNotPresent
    command: [redis-server, --save, '']
    workingDir: /tmp
    securityContext: {{allowPrivilegeEscalation: false, capabilities: {{drop: [ALL]}}}}
"
    )
}

#[test]
fn clients_of_others_work_through_the_service() -> Result<()> {
    let (cluster, namespace) = prepare("e2e-clients")?;
    let ring = TestRing::example(&cluster, &namespace, "memory-only.yaml")?;
    cluster.apply(
        &namespace.name,
        &client_pod(&variable("DYNOMITE_E2E_STORE_IMAGE")?),
    )?;
    ring.wait_ready()?;
    cluster.kubectl(&[
        "wait",
        "--for=condition=Ready",
        "pod/client",
        "-n",
        &namespace.name,
        "--timeout=60s",
    ])?;
    let service = ring.name.clone();
    let client = |args: &[&str]| -> Result<String> {
        let mut all = vec!["exec", "client", "-n", &namespace.name, "--"];
        all.extend(args);
        cluster.kubectl(&all)
    };
    // Retry the first connection, because kube-proxy updates a Service's rules a moment after its
    // endpoints change.
    wait_for("the Service to take connections", READY_TIMEOUT, || {
        client(&["redis-cli", "-h", &service, "-p", "8102", "PING"]).map(Ok)
    })?;
    redis_cli(&cluster, &ring)?;
    redis_cli_pipe(&cluster, &ring)?;
    redis_benchmark(&service, &client).with_context(|| {
        let pods = ring.pod_uids().unwrap_or_default().into_keys();
        pods.map(|pod| ring.logs(&pod)).collect::<String>()
    })?;
    redis_rs(&ring)?;
    let python = python_with_redis_py()?;
    redis_py(&ring, &python)?;
    readme_example_leaves_a_stopped_node(&ring, &python)
}

/// Pipes a text into redis-cli in the client's pod, and returns the output.
fn feed_redis_cli(
    cluster: &TestCluster,
    ring: &TestRing,
    flags: &[&str],
    text: &str,
) -> Result<String> {
    let exec = ["exec", "-i", "client", "-n", ring.namespace(), "--"];
    let cli = ["redis-cli", "-h", &ring.name, "-p", "8102"];
    let output = cluster.try_kubectl(&[&exec[..], &cli, flags].concat(), Some(text))?;
    ensure!(output.success, "{}", output.stderr);
    Ok(output.stdout)
}

fn redis_cli(cluster: &TestCluster, ring: &TestRing) -> Result<()> {
    let rows: &[(&[&str], &str)] = &[
        (&["PING"], "PONG"),
        (&["SET", "greeting", "hello"], "OK"),
        (&["GET", "greeting"], "hello"),
        (&["MSET", "a", "1", "b", "2", "c", "3"], "OK"),
        (&["MGET", "a", "b", "c"], "1\n2\n3"),
        (&["DEL", "a", "b", "c"], "3"),
        (&["INCR", "counter"], "1"),
        (&["HSET", "hash", "f", "v", "g", "w"], "2"),
        (&["HGET", "hash", "g"], "w"),
        (&["RPUSH", "list", "x", "y"], "2"),
        (&["LRANGE", "list", "0", "-1"], "x\ny"),
        (&["SADD", "set", "m"], "1"),
        (&["ZADD", "sorted", "1.5", "m"], "1"),
        (&["EXPIRE", "greeting", "100"], "1"),
        (&["SELECT", "0"], "OK"),
        (&["ECHO", "there"], "there"),
        (&["NOSUCHCOMMAND"], "unknown command"),
        (&["FLUSHALL"], "ERR"),
    ];
    // Send all commands over one connection. A new connection might reach a rack that does not have
    // the last write yet.
    let text: String = rows.iter().map(|row| row.0.join(" ") + "\n").collect();
    let said = feed_redis_cli(cluster, ring, &[], &text)?;
    let mut lines = said.lines().filter(|line| !line.is_empty());
    for (command, wanted) in rows {
        let answer: Vec<_> = lines.by_ref().take(wanted.lines().count()).collect();
        assert!(
            answer.join("\n").contains(wanted),
            "{command:?}: {answer:?} instead of {wanted:?}"
        );
    }
    Ok(())
}

/// Checks that `redis-cli --pipe` can load commands like those that `dynomite-sidecar export`
/// writes.
fn redis_cli_pipe(cluster: &TestCluster, ring: &TestRing) -> Result<()> {
    const KEYS: usize = 500;
    let mut commands = vec!["SELECT 0".to_owned()];
    for key in 0..KEYS {
        commands.extend([
            format!("SET moved:{key} {key}"),
            format!("PEXPIREAT moved:{key} 4102444800000"),
            format!("RPUSH moved:list:{key} a b c"),
            format!("SADD moved:set:{key} a b"),
            format!("HMSET moved:hash:{key} f {key} g w"),
            format!("ZADD moved:sorted:{key} 1.5 a 2 b"),
        ]);
    }
    let mut file = String::new();
    for command in &commands {
        let words: Vec<&str> = command.split(' ').collect();
        write!(file, "*{}\r\n", words.len())?;
        for word in words {
            write!(file, "${}\r\n{word}\r\n", word.len())?;
        }
    }
    let said = feed_redis_cli(cluster, ring, &["--pipe"], &file)?;
    let wanted = format!("errors: 0, replies: {}", commands.len());
    ensure!(said.contains(&wanted), "{said}");
    let last = KEYS - 1;
    // Wait until the racks are in sync, because at DC_ONE a write is acknowledged before the other
    // racks have it.
    data::in_sync_for(ring, &format!("moved:*{last}"))?;
    let asked = format!(
        "GET moved:{last}\nLRANGE moved:list:{last} 0 -1\nSCARD moved:set:{last}\n\
         HGET moved:hash:{last} f\nZSCORE moved:sorted:{last} a\nPEXPIRETIME moved:{last}\n"
    );
    let said = feed_redis_cli(cluster, ring, &[], &asked)?;
    let wanted = format!("{last}\na\nb\nc\n2\n{last}\n1.5\n4102444800000");
    ensure!(said.trim() == wanted, "{said}");
    Ok(())
}

fn redis_benchmark(service: &str, client: &dyn Fn(&[&str]) -> Result<String>) -> Result<()> {
    let said = client(&[
        "redis-benchmark",
        "-h",
        service,
        "-p",
        "8102",
        "-n",
        "20000",
        "-c",
        "20",
        "-P",
        "16",
        "-r",
        "1000",
        "--csv",
        "-t",
        "ping,set,get,incr,lpush,rpush,lpop,rpop,sadd,hset,spop,zadd,zpopmin,lrange_100,mset",
    ])?;
    println!("{said}");
    for test in ["SET", "GET", "LPUSH", "HSET", "MSET"] {
        let row = said
            .lines()
            .find(|line| line.contains(&format!("\"{test}")));
        let rate = row.and_then(|row| row.split(',').nth(1));
        let rate: f64 = rate
            .with_context(|| format!("{test} is not in: {said}"))?
            .trim_matches('"')
            .parse()?;
        assert!(rate > 100.0, "{test}: {rate} a second");
    }
    Ok(())
}

fn redis_rs(ring: &TestRing) -> Result<()> {
    let targets = ring.rack_targets()?;
    let wrote = Load::run(&["fill", "--target", &targets[0], "--keys", "500"])?;
    // Wait until the racks are in sync, because at DC_ONE a write is acknowledged before the other
    // racks have it.
    data::in_sync_for(ring, "key:*")?;
    let read = Load::run(&["verify", "--target", &targets[2], "--keys", "500"])?;
    assert_eq!((wrote.acknowledged, read.right, read.wrong), (500, 500, 0));
    Ok(())
}

/// Installs redis-py, the most popular Python client, from the package index into a virtual
/// environment. Returns the path of that environment's Python.
fn python_with_redis_py() -> Result<PathBuf> {
    let place: PathBuf = std::env::temp_dir().join("dynomite-e2e-python");
    let python = place.join("bin/python");
    if !place.join("ready").exists() {
        let mut venv = Command::new("python3");
        venv.args(["-m", "venv"]).arg(&place);
        let made =
            run(venv, None).context("python3 with venv is needed: apt-get install python3-venv")?;
        ensure!(made.success, "python3 -m venv: {}", made.stderr);
        let mut pip = Command::new(&python);
        pip.args(["-m", "pip", "install", "--quiet", "redis==5.2.1"]);
        let installed = run(pip, None)?;
        ensure!(installed.success, "pip install redis: {}", installed.stderr);
        std::fs::write(place.join("ready"), "")?;
    }
    Ok(python)
}

fn redis_py(ring: &TestRing, python: &Path) -> Result<()> {
    let host = format!("{}.{}.svc.cluster.local", ring.name, ring.namespace());
    let program = format!(
        r"
import redis
r = redis.Redis(host='{host}', port=8102, decode_responses=True, socket_timeout=10)
assert r.ping()
assert r.set('py', 'thon', ex=100)
assert r.get('py') == 'thon'
assert r.mset({{f'py:{{i}}': i for i in range(100)}})
assert r.mget([f'py:{{i}}' for i in range(100)]) == [str(i) for i in range(100)]
with r.pipeline(transaction=False) as p:
    for i in range(200):
        p.hset('py:hash', i, i * i)
    p.hlen('py:hash')
    assert p.execute()[-1] == 200
assert r.zadd('py:sorted', {{'a': 1, 'b': 2}}) == 2
assert r.zrange('py:sorted', 0, -1, withscores=True) == [('a', 1.0), ('b', 2.0)]
assert r.delete(*[f'py:{{i}}' for i in range(100)]) == 100
try:
    r.execute_command('NOSUCH')
    raise SystemExit('an unknown command was accepted')
except redis.ResponseError:
    pass
assert r.get('py') == 'thon'
print('well')
"
    );
    let mut command = Command::new(variable("DYNOMITE_E2E_XTASK")?);
    command
        .args(["cluster", "exec", "--"])
        .arg(python)
        .args(["-c", &program]);
    let output = run(command, None)?;
    ensure!(
        output.stdout.trim() == "well",
        "redis-py: {}{}",
        output.stdout,
        output.stderr
    );
    Ok(())
}

/// Checks that the manual's Python example recovers from a frozen node. This needs a timeout in the
/// example, because a frozen node keeps its connections open, and redis-py 5 has no timeout by
/// default.
fn readme_example_leaves_a_stopped_node(ring: &TestRing, python: &Path) -> Result<()> {
    const GUIDE_SECRET: &str = "/bindings/ring";
    const AFTERWARDS: &str = r#"
import signal, sys
print(len(ring.lolwut()), flush=True)
sys.stdin.read()
signal.alarm(45)
assert ring.set("greeting", "again") and ring.get("greeting") == b"again"
"#;
    let guide = Path::new(&variable("DYNOMITE_E2E_ROOT")?).join("docs/guides/connect.md");
    let guide = std::fs::read_to_string(guide)?;
    let mut blocks = guide.split("```").filter(|it| it.contains(GUIDE_SECRET));
    let example = blocks
        .find_map(|block| block.strip_prefix("python"))
        .context("the guide has a Python example")?;
    let secret = close_and_mount_secret(ring)?;
    let mut client = Command::new(variable("DYNOMITE_E2E_XTASK")?)
        .args(["cluster", "exec", "--"])
        .arg(python)
        .args(["-c", &(example.replace(GUIDE_SECRET, &secret) + AFTERWARDS)])
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()?;
    let mut line = String::new();
    BufReader::new(client.stdout.take().context("Python has an output")?).read_line(&mut line)?;
    ensure!(!line.is_empty(), "the guide's example failed");
    // Find the node that the client is connected to. The client has sent `LOLWUT`, which only that
    // node's store executes.
    let is_contacted = |pod: &str| {
        let info = ring.redis_cli(pod, &["INFO", "commandstats"]);
        info.is_ok_and(|info| info.contains("cmdstat_lolwut"))
    };
    let uids = ring.pod_uids()?;
    let contacted = uids.iter().find(|(pod, _)| is_contacted(pod));
    let (_, uid) = contacted.context("no store has got the client's command")?;

    let engine = harm::processes(uid, ENGINE)?;
    harm::signal_all([uid].into_iter(), "STOP")?;
    // `wait` closes the client's standard input, which lets the client continue.
    let ended = client.wait();
    let engine_afterwards = harm::processes(uid, ENGINE);
    harm::signal_all([uid].into_iter(), "CONT")?;
    ensure!(ended?.success(), "the guide's example hung or failed");
    ensure!(
        engine_afterwards? == engine,
        "the engine's end freed the client, not a timeout"
    );
    Ok(())
}

/// Turns on a password and TLS. Then writes the ring's Secret for applications
/// into a folder, like a mounted Secret, and returns that folder.
fn close_and_mount_secret(ring: &TestRing) -> Result<String> {
    ring.patch(&serde_json::json!({"spec": {"access": {"passwordRequired": true, "overlapSeconds": 0}, "tls": {"clients": "required", "peers": "required"}}}))?;
    ring.wait_status(&["AllClosed"], READY_TIMEOUT)?;
    let name = format!("{}-app", ring.name);
    let folder = format!("{}/{name}", env!("CARGO_TARGET_TMPDIR"));
    std::fs::create_dir_all(&folder)?;
    let secret = ring.secret(&name)?;
    for entry in ["uri", "ca.crt"] {
        std::fs::write(format!("{folder}/{entry}"), &secret[entry])?;
    }
    Ok(folder)
}
