//! Generates the store's `redis.conf`, and quotes its arguments so that the store reads them back
//! exactly.

use std::fmt::Write as _;

use dynomite_api::contract::{NodeDesired, Persistence};
use dynomite_api::settings::{SettingError, backlog_bytes, store_lines};
use dynomite_lifecycle::buffer_limit;
use dynomite_protocol::database::{Database, ENGINE_DATABASES};
use dynomite_protocol::store::lifted_limits::BUFFER_LIMIT;

use crate::site::Site;

/// One line of the file: a name and its arguments.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Directive {
    /// The directive's name, in lower case.
    name: String,
    arguments: Vec<String>,
}

impl Directive {
    fn new(name: &str, arguments: &[&str]) -> Self {
        Self {
            name: name.to_owned(),
            arguments: arguments.iter().map(|&text| text.to_owned()).collect(),
        }
    }
}

/// The text of the store's configuration. An error says what to change in the DynomiteCluster.
pub(crate) fn store_conf(desired: &NodeDesired, site: &Site) -> Result<String, SettingError> {
    Ok(text(&store_directives(desired, site)?))
}

/// The configuration of a scratch store, a temporary store that verifies a backup or replays
/// archived writes. It saves nothing and has no `maxmemory`.
pub(crate) fn scratch_conf(site: &Site, databases: u32) -> String {
    let mut directives = place(site);
    directives.extend(replication(0, Persistence::None));
    directives.extend([
        Directive::new("databases", &[&databases.to_string()]),
        Directive::new("appendonly", &["no"]),
        Directive::new("rdb-del-sync-files", &["yes"]),
        Directive::new("save", &[""]),
    ]);
    text(&directives)
}

fn text(directives: &[Directive]) -> String {
    let mut text = String::new();
    for directive in directives {
        text.push_str(&directive.name);
        for argument in &directive.arguments {
            text.push(' ');
            quote(argument, &mut text);
        }
        text.push('\n');
    }
    text
}

fn store_directives(desired: &NodeDesired, site: &Site) -> Result<Vec<Directive>, SettingError> {
    let mut directives = place(site);
    let (memory, kept) = (desired.store.max_memory_bytes, desired.store.persistence);
    directives.push(Directive::new("maxmemory", &[&memory.to_string()]));
    directives.push(Directive::new("databases", &[&Database::COUNT.to_string()]));
    directives.extend(replication(memory, kept));
    directives.extend(persistence(kept));
    for (name, value) in &desired.store.settings {
        let lines = store_lines(name, value, kept)?;
        let name = name.to_ascii_lowercase();
        // A setting in the DynomiteCluster replaces our default. The output buffer limit is an
        // exception, because the last line for each client class wins. So our limit for replicas
        // stays, unless the DynomiteCluster sets that class.
        directives.retain(|directive| directive.name != name || name == BUFFER_LIMIT);
        directives.extend(lines.into_iter().map(|arguments| Directive {
            name: name.clone(),
            arguments,
        }));
    }
    if desired.keeps_position() {
        let feed = site.feed();
        directives.push(Directive::new(
            "replicaof",
            &[&feed.ip().to_string(), &feed.port().to_string()],
        ));
    }
    // Always configure all databases, those for clients and the engine's internal ones. A donor's
    // copy or old files may contain any of them, even in a ring that offers only database 0.
    for directive in &mut directives {
        if directive.name == "databases"
            && let [count] = &mut directive.arguments[..]
            && let Ok(declared) = count.parse::<u32>()
        {
            let for_clients = declared.max(Database::COUNT.into());
            *count = for_clients.saturating_add(ENGINE_DATABASES).to_string();
        }
    }
    Ok(directives)
}

/// Where the store listens, where it keeps its files, and what it logs.
fn place(site: &Site) -> Vec<Directive> {
    let socket = site.store_private_socket();
    let dir = site.store_dir();
    vec![
        Directive::new("port", &["0"]),
        Directive::new("unixsocket", &[&socket.to_string_lossy()]),
        Directive::new("unixsocketperm", &["700"]),
        Directive::new("protected-mode", &["yes"]),
        Directive::new("daemonize", &["no"]),
        Directive::new("supervised", &["no"]),
        Directive::new("logfile", &[""]),
        // A crash report has the current request, and memory with keys and values. Only newer
        // releases know `hide-user-data-from-log`, and older ones would not start with it.
        Directive::new("crash-log-enabled", &["no"]),
        Directive::new("dir", &[&dir.to_string_lossy()]),
        Directive::new("dbfilename", &["dump.rdb"]),
        Directive::new("appendfilename", &["appendonly.aof"]),
    ]
}

/// The replication settings. A full sync starts at once and bypasses the donor's disk. It also
/// bypasses this node's disk if the store is empty. With RDB persistence, however, the data goes
/// through this node's disk, because the received file is the store's only file until the next
/// save. Old data is freed in the background, so that the store does not block.
fn replication(max_memory: u64, persistence: Persistence) -> Vec<Directive> {
    let load = match persistence {
        Persistence::Rdb => "disabled",
        Persistence::None | Persistence::Aof => "on-empty-db",
    };
    let backlog = backlog_bytes(max_memory);
    let limit = buffer_limit(max_memory);
    vec![
        Directive::new("repl-backlog-size", &[&backlog.to_string()]),
        Directive::new("repl-backlog-ttl", &["600"]),
        Directive::new("repl-diskless-sync", &["yes"]),
        Directive::new("repl-diskless-sync-delay", &["0"]),
        Directive::new("repl-diskless-load", &[load]),
        Directive::new("replica-lazy-flush", &["yes"]),
        Directive::new("replica-read-only", &["yes"]),
        Directive::new(BUFFER_LIMIT, &limit.split_whitespace().collect::<Vec<_>>()),
    ]
}

fn persistence(persistence: Persistence) -> Vec<Directive> {
    match persistence {
        Persistence::None => vec![
            Directive::new("appendonly", &["no"]),
            // Delete the RDB file of a full sync, because the store would later load it as stale
            // data.
            Directive::new("rdb-del-sync-files", &["yes"]),
            Directive::new("save", &[""]),
        ],
        // One line for each rule, because stores before Redis 7 read only one rule per line.
        Persistence::Rdb => vec![
            Directive::new("appendonly", &["no"]),
            Directive::new("save", &["3600", "1"]),
            Directive::new("save", &["300", "100"]),
            Directive::new("save", &["60", "10000"]),
        ],
        Persistence::Aof => vec![
            Directive::new("appendonly", &["yes"]),
            Directive::new("appendfsync", &["everysec"]),
            Directive::new("save", &[""]),
        ],
    }
}

/// Writes one argument so that a store reads back exactly these bytes.
fn quote(argument: &str, text: &mut String) {
    let plain = |byte: u8| byte.is_ascii_alphanumeric() || b"-_./:".contains(&byte);
    if !argument.is_empty() && argument.bytes().all(plain) {
        text.push_str(argument);
        return;
    }
    text.push('"');
    for byte in argument.bytes() {
        match byte {
            b'"' | b'\\' => {
                text.push('\\');
                text.push(char::from(byte));
            }
            b' '..=b'~' => text.push(char::from(byte)),
            other => {
                // Writing to a string cannot fail.
                let _ = write!(text, "\\x{other:02x}");
            }
        }
    }
    text.push('"');
}

#[cfg(test)]
mod tests {
    use dynomite_api::contract::{DesiredWriteOrder, StoreSettings};
    use dynomite_api::settings::VALUE_LIMIT;
    use proptest::prelude::*;

    use super::*;
    use crate::fixture::{desired, site};

    fn with(persistence: Persistence, settings: &[(&str, &str)]) -> Result<String, SettingError> {
        let mut desired = desired();
        desired.store = StoreSettings {
            persistence,
            max_memory_bytes: 1 << 20,
            settings: settings
                .iter()
                .map(|&(name, value)| (name.to_owned(), value.to_owned()))
                .collect(),
            ..StoreSettings::default()
        };
        store_conf(&desired, &site())
    }

    #[test]
    fn a_store_has_the_databases_of_the_clients_and_of_the_engine() {
        for (declared, given) in [("1", "18"), ("16", "18"), ("17", "19"), ("two", "two")] {
            let text = with(Persistence::Aof, &[("Databases", declared)]).unwrap();
            let counts = text.lines().filter_map(|it| it.strip_prefix("databases "));
            assert_eq!(counts.collect::<Vec<_>>(), [given]);
        }
    }

    #[test]
    fn a_store_that_keeps_its_position_starts_as_a_replica() {
        let mut desired = desired();
        desired.order = DesiredWriteOrder::One { wait_seconds: None };
        desired.log.backlog_bytes = Some(0);
        for (persistence, follows) in [(Persistence::Rdb, true), (Persistence::None, false)] {
            desired.store.persistence = persistence;
            let text = store_conf(&desired, &site()).unwrap();
            assert_eq!(text.contains("\nreplicaof "), follows, "{text}");
        }
    }

    /// Reads a configuration as Redis does: lines, then arguments in the
    /// manner of its `sdssplitargs`.
    fn parse(text: &str) -> Vec<Vec<Vec<u8>>> {
        text.split('\n')
            .map(|line| line.trim_matches([' ', '\t', '\r', '\n']))
            .filter(|line| !line.is_empty() && !line.starts_with('#'))
            .map(arguments)
            .collect()
    }

    fn arguments(line: &str) -> Vec<Vec<u8>> {
        let bytes = line.as_bytes();
        let (mut found, mut at) = (Vec::new(), 0);
        while at < bytes.len() {
            if bytes[at].is_ascii_whitespace() {
                at += 1;
                continue;
            }
            let mut argument = Vec::new();
            if bytes[at] != b'"' {
                assert_ne!(
                    bytes[at], b'\'',
                    "a single quote opens another kind of text"
                );
                while at < bytes.len() && !bytes[at].is_ascii_whitespace() {
                    argument.push(bytes[at]);
                    at += 1;
                }
                found.push(argument);
                continue;
            }
            at += 1;
            while bytes[at] != b'"' {
                if bytes[at] == b'\\' && bytes[at + 1] == b'x' {
                    let hex = &line[at + 2..at + 4];
                    argument.push(u8::from_str_radix(hex, 16).unwrap());
                    at += 4;
                } else if bytes[at] == b'\\' {
                    argument.push(match bytes[at + 1] {
                        b'n' => b'\n',
                        b'r' => b'\r',
                        b't' => b'\t',
                        b'b' => 8,
                        b'a' => 7,
                        other => other,
                    });
                    at += 2;
                } else {
                    argument.push(bytes[at]);
                    at += 1;
                }
            }
            at += 1;
            assert!(at == bytes.len() || bytes[at].is_ascii_whitespace());
            found.push(argument);
        }
        found
    }

    #[test]
    fn a_store_that_keeps_a_log() {
        let want = "\
port 0
unixsocket /run/dynomite/private/store.sock
unixsocketperm 700
protected-mode yes
daemonize no
supervised no
logfile \"\"
crash-log-enabled no
dir /data/store
dbfilename dump.rdb
appendfilename appendonly.aof
maxmemory 1048576
databases 18
repl-backlog-size 4194304
repl-backlog-ttl 600
repl-diskless-sync yes
repl-diskless-sync-delay 0
repl-diskless-load on-empty-db
replica-lazy-flush yes
replica-read-only yes
client-output-buffer-limit replica 16777216 0 0
appendonly yes
appendfsync everysec
save \"\"
";
        assert_eq!(with(Persistence::Aof, &[]).unwrap(), want);
    }

    #[test]
    fn persistence_decides_what_is_written() {
        let saves = |persistence, settings: &[(&str, &str)]| -> Vec<String> {
            let text = with(persistence, settings).unwrap();
            let lines = text.lines().filter(|line| line.starts_with("save"));
            lines.map(str::to_owned).collect()
        };
        assert_eq!(saves(Persistence::None, &[]), ["save \"\""]);
        let defaults = ["save 3600 1", "save 300 100", "save 60 10000"];
        assert_eq!(saves(Persistence::Rdb, &[]), defaults);
        let load = |persistence| with(persistence, &[]).unwrap().contains("load on-empty-db");
        let without = [Persistence::None, Persistence::Aof].map(load);
        assert_eq!((without, load(Persistence::Rdb)), ([true; 2], false));
        let own = [("save", "900 1  60 5")];
        assert_eq!(saves(Persistence::Rdb, &own), ["save 900 1", "save 60 5"]);
        assert!(with(Persistence::Aof, &own).is_err());
        for bad in ["900", "900 x", "0 1", "-1 2", "900 1\nport 6379"] {
            assert!(with(Persistence::Rdb, &[("save", bad)]).is_err(), "{bad:?}");
        }
    }

    #[test]
    fn the_resource_overrides_defaults_and_nothing_else() {
        let settings = [
            ("appendfsync", "always"),
            ("client-output-buffer-limit", "replica 256mb 64mb 60"),
            ("maxmemory-policy", "allkeys-lru"),
            ("proc-title-template", "{title} now"),
        ];
        let text = with(Persistence::Aof, &settings).unwrap();
        let lines: Vec<&str> = text.lines().collect();
        assert!(lines.contains(&"appendfsync always"));
        assert!(!text.contains("everysec"));
        let limit = lines.iter().rfind(|line| line.starts_with(BUFFER_LIMIT));
        assert_eq!(
            limit,
            Some(&"client-output-buffer-limit replica 256mb 64mb 60")
        );
        assert!(lines.contains(&"proc-title-template \"{title} now\""));
    }

    #[test]
    fn the_sidecars_own_settings_are_refused() {
        let defaults = [
            "appendfsync",
            "crash-log-enabled",
            "databases",
            BUFFER_LIMIT,
            "replica-lazy-flush",
            "repl-backlog-size",
            "repl-backlog-ttl",
            "repl-diskless-load",
            "rdb-del-sync-files",
        ];
        for persistence in [Persistence::None, Persistence::Aof] {
            for line in parse(&with(persistence, &[]).unwrap()) {
                let name = String::from_utf8(line[0].clone()).unwrap();
                let outcome = with(persistence, &[(&name, "1")]);
                let refused = matches!(outcome, Err(SettingError::Owned { .. }));
                assert_eq!(refused, !defaults.contains(&&*name), "{name}");
            }
        }
        for name in [
            "Include",
            "REPLICAOF",
            "tls-port",
            "cluster-enabled",
            "loadmodule",
        ] {
            let outcome = with(Persistence::Aof, &[(name, "1")]);
            assert!(matches!(outcome, Err(SettingError::Owned { .. })), "{name}");
        }
        for name in ["", "a b", "hz\nport", "# x"] {
            let outcome = with(Persistence::Aof, &[(name, "1")]);
            assert!(
                matches!(outcome, Err(SettingError::Unknown { .. })),
                "{name}"
            );
        }
    }

    proptest! {
        #[test]
        fn no_value_reaches_beyond_its_argument(value in any::<String>()) {
            let bare = parse(&with(Persistence::Aof, &[]).unwrap());
            if let Ok(text) = with(Persistence::Aof, &[("proc-title-template", &value)]) {
                let mut lines = parse(&text);
                let last = lines.pop().unwrap();
                prop_assert_eq!(lines, bare);
                prop_assert_eq!(last, vec![b"proc-title-template".to_vec(), value.into_bytes()]);
            } else {
                prop_assert!(value.contains('\0') || value.len() > VALUE_LIMIT);
            }
        }

        #[test]
        fn no_name_reaches_beyond_its_line(name in any::<String>()) {
            let bare = parse(&with(Persistence::Aof, &[]).unwrap());
            if let Ok(text) = with(Persistence::Aof, &[(&name, "1")]) {
                prop_assert_eq!(parse(&text).len(), bare.len() + 1);
            }
        }

        #[test]
        fn several_arguments_are_read_back(words in prop::collection::vec("[^\\s\\x00]{1,8}", 1..5)) {
            let value = words.join(" ");
            let text = with(Persistence::Aof, &[("oom-score-adj-values", &value)]).unwrap();
            let last = parse(&text).pop().unwrap();
            let want: Vec<Vec<u8>> = value.split_whitespace().map(|word| word.as_bytes().to_vec()).collect();
            prop_assert_eq!(&last[1..], &want[..]);
        }
    }
}
