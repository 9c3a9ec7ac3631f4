//! Implements `dynomite-sidecar export`, which writes a backup as Redis commands, for people to
//! read, search or pipe into a server. A backup that consists of a store's own files is written as
//! a tar archive instead.
//!
//! The command needs neither a ring nor Kubernetes. It takes the bucket's credentials from
//! environment variables. These have the same names as the entries of the Secret that a ring uses
//! for the bucket.

use std::collections::BTreeMap;
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::{Context, bail};
use bytes::BytesMut;
use clap::Args;
use dynomite_api::contract::{BackupPlace, MAX_SMALL_OBJECT, Provider, StoreCredentials};
use dynomite_bucket::{Bucket, ENTRY_CA, entry_names};
use dynomite_snapshot::commands::{Commands, LARGEST};
use dynomite_snapshot::envelope::EncryptionKey;
use dynomite_snapshot::manifest::{Manifest, Snapshot};

use crate::raw_snapshot::RawSnapshot;
use dynomite_sidecar::snapshot::APPEND_ONLY_ADVICE;

/// Size of the buffers for reading an RDB file and for writing the output.
const PIECE: usize = 256 << 10;

/// The arguments of `dynomite-sidecar export`.
#[derive(Args, Clone, Debug)]
pub struct Arguments {
    /// The location of the backup: `status.location` of its `DynomiteBackup` (`s3://`, `gs://`,
    /// `azure://`, `file://`), its directory on this machine, or a single RDB file
    location: String,
    /// Export only the data of this token (default: all tokens)
    #[arg(long)]
    token: Vec<u32>,
    /// Export only the keys that match this pattern, as for KEYS; a DEL precedes each key
    #[arg(long = "match")]
    pattern: Option<String>,
    /// An encryption key: its id, and a file with its 32 bytes
    #[arg(long, value_name = "ID=FILE", value_parser = key)]
    key: Vec<(String, PathBuf)>,
    /// A custom endpoint URL, for a service other than the cloud provider's own
    #[arg(long)]
    endpoint: Option<String>,
    /// The region of the bucket (S3 only)
    #[arg(long)]
    region: Option<String>,
    /// Put the bucket in the URL's path instead of its host name (S3 only)
    #[arg(long)]
    path_style: bool,
    /// A file with the CA certificates of the endpoint, if its CA is not public
    #[arg(long)]
    ca: Option<PathBuf>,
}

impl Arguments {
    fn commands(&self) -> Commands {
        let mut commands = Commands::new(LARGEST);
        if let Some(pattern) = self.pattern.clone() {
            commands.choose(move |key| dynomite_engine::archive::matches(pattern.as_bytes(), key));
        }
        commands
    }
}

fn key(text: &str) -> anyhow::Result<(String, PathBuf)> {
    let (id, file) = text
        .split_once('=')
        .context("give the id, `=`, and a file")?;
    Ok((id.to_owned(), PathBuf::from(file)))
}

/// Writes the commands to standard output. After an error the output is incomplete.
pub async fn main(arguments: &Arguments) -> anyhow::Result<ExitCode> {
    let mut out = io::BufWriter::with_capacity(PIECE, io::stdout().lock());
    export(arguments, &mut out).await?;
    out.flush()?;
    Ok(ExitCode::SUCCESS)
}

/// Writes the commands of a backup, or of an RDB file.
pub(crate) async fn export(arguments: &Arguments, out: &mut impl Write) -> anyhow::Result<()> {
    let file = Path::new(&arguments.location);
    if file.exists() && !file.is_dir() {
        return plain(arguments, file, out);
    }
    let (provider, directory) = place(arguments)?;
    let entries = entries(arguments)?;
    let credentials = StoreCredentials {
        id: "environment".to_owned(),
        entries,
    };
    let held = !credentials.entries.is_empty();
    let place = BackupPlace {
        store: "export".to_owned(),
        provider,
        prefix: String::new(),
        proxy: None,
        credentials: if held {
            credentials.id.clone()
        } else {
            String::new()
        },
    };
    let bucket = Bucket::open(&place, Some(&credentials))?;
    let key = format!("{directory}manifest.json");
    let Some(text) = bucket.get(&key, MAX_SMALL_OBJECT).await? else {
        bail!("there is no {key}: give the directory of a backup, which has a manifest");
    };
    let manifest = Manifest::read(&text)?;
    let has = |token: &u32| manifest.snapshots.iter().any(|part| part.token.0 == *token);
    let tokens = manifest.ring.tokens.iter().map(ToString::to_string);
    let tokens = tokens.collect::<Vec<_>>().join(", ");
    if let Some(missing) = arguments.token.iter().find(|token| !has(token)) {
        bail!("the backup has no token {missing}: its tokens are {tokens}");
    }
    if let [first, _, ..] = &manifest.snapshots[..]
        && first.tar.is_some()
        && arguments.token.len() != 1
    {
        bail!(
            "each token of this backup is a tar archive of its own: give one of {tokens} as --token"
        );
    }
    for snapshot in &manifest.snapshots {
        if arguments.token.is_empty() || arguments.token.contains(&snapshot.token.0) {
            let done = object(arguments, &bucket, &directory, &manifest, snapshot, out).await;
            done.with_context(|| format!("token {}: the output is incomplete", snapshot.token))?;
        }
    }
    Ok(())
}

/// Exports a single RDB file that is not part of a backup.
fn plain(arguments: &Arguments, path: &Path, out: &mut impl Write) -> anyhow::Result<()> {
    let mut file = io::BufReader::new(std::fs::File::open(path)?);
    if io::BufRead::fill_buf(&mut file)?.starts_with(b"*") {
        bail!("{} {APPEND_ONLY_ADVICE}", path.display());
    }
    let (mut commands, mut text) = (arguments.commands(), BytesMut::new());
    let mut buffer = vec![0; PIECE];
    loop {
        let length = io::Read::read(&mut file, &mut buffer)?;
        if length == 0 {
            break;
        }
        commands.push(&buffer[..length], &mut text)?;
        out.write_all(&text)?;
        text.clear();
    }
    commands.finish(&mut text)?;
    Ok(out.write_all(&text)?)
}

async fn object(
    arguments: &Arguments,
    bucket: &Bucket,
    directory: &str,
    manifest: &Manifest,
    snapshot: &Snapshot,
    out: &mut impl Write,
) -> anyhow::Result<()> {
    let key = snapshot.encryption.as_ref();
    let key = key
        .map(|with| encryption_key(arguments, &with.key_id))
        .transpose()?;
    if snapshot.tar.is_some() && arguments.pattern.is_some() {
        bail!("this backup consists of a store's files: leave out --match");
    }
    let mut raw = RawSnapshot::open(bucket, directory, manifest, snapshot, key.as_ref()).await?;
    let (mut commands, mut text) = (arguments.commands(), BytesMut::new());
    while let Some(piece) = raw.next_piece().await? {
        if snapshot.tar.is_some() {
            out.write_all(piece)?;
        } else {
            commands.push(piece, &mut text)?;
        }
        out.write_all(&text)?;
        text.clear();
    }
    if snapshot.tar.is_none() {
        commands.finish(&mut text)?;
    }
    Ok(out.write_all(&text)?)
}

fn encryption_key(arguments: &Arguments, id: &str) -> anyhow::Result<EncryptionKey> {
    let Some((_, file)) = arguments.key.iter().find(|(given, _)| given == id) else {
        bail!("it is encrypted with the key `{id}`: give it by --key {id}=FILE");
    };
    let bytes = std::fs::read(file).with_context(|| file.display().to_string())?;
    let bytes: [u8; 32] = bytes
        .try_into()
        .map_err(|_| anyhow::anyhow!("{} does not have 32 bytes", file.display()))?;
    Ok(EncryptionKey::new(bytes))
}

/// Parses the backup's location into the storage provider, and the prefix of the backup's object
/// keys.
fn place(arguments: &Arguments) -> anyhow::Result<(Provider, String)> {
    let location = arguments.location.as_str();
    let endpoint = arguments.endpoint.clone().map(Into::into);
    let Some((scheme, rest)) = location.split_once("://") else {
        return Ok((directory(location), String::new()));
    };
    let (first, path) = rest.split_once('/').unwrap_or((rest, ""));
    let keys = |path: &str| match path.trim_matches('/') {
        "" => String::new(),
        path => format!("{path}/"),
    };
    Ok(match scheme {
        "file" => (directory(rest), String::new()),
        "s3" => {
            let provider = Provider::S3 {
                bucket: first.to_owned(),
                region: arguments.region.clone(),
                endpoint,
                path_style: arguments.path_style,
                identity: None,
            };
            (provider, keys(path))
        }
        "gs" => {
            let bucket = first.to_owned();
            (Provider::Google { bucket, endpoint }, keys(path))
        }
        "azure" => {
            let (container, path) = path.split_once('/').unwrap_or((path, ""));
            let provider = Provider::Azure {
                account: first.to_owned(),
                container: container.to_owned(),
                endpoint,
            };
            (provider, keys(path))
        }
        _ => bail!("{location}: give s3://, gs://, azure:// or file://, or a path"),
    })
}

fn directory(path: &str) -> Provider {
    Provider::Local {
        path: path.to_owned(),
        volume: None,
    }
}

fn entries(arguments: &Arguments) -> anyhow::Result<BTreeMap<String, String>> {
    let given = |name: &str| Some((name.to_owned(), std::env::var(name).ok()?));
    let mut entries: BTreeMap<String, String> = entry_names().filter_map(given).collect();
    if let Some(file) = &arguments.ca {
        let text = std::fs::read_to_string(file).with_context(|| file.display().to_string())?;
        entries.insert(ENTRY_CA.to_owned(), text);
    }
    Ok(entries)
}

#[cfg(test)]
mod tests {
    use std::io::Read as _;
    use std::os::unix::net::UnixStream;

    use dynomite_rig::stores;
    use dynomite_snapshot::contents::{Extent, SnapshotFormat};
    use dynomite_snapshot::envelope::{SALT, Secret, context};
    use dynomite_snapshot::manifest::Compression;
    use dynomite_snapshot::transfer::SnapshotEncoder;
    use jiff::Timestamp;
    use serde_json::json;

    use super::*;
    use dynomite_sidecar::fixture::real_store::Store;

    const UID: &str = "0d3f8a6e-1f0b-4c55-9d9e-0a5a3a1c2b3d";
    const ID: &str = "20261120T000000Z-00c0ffee00c0ffee-before-upgrade";

    /// Writes a backup with one token into a directory, as a node and the operator do.
    fn lay(directory: &Path, rdb: &[u8], key: &EncryptionKey) {
        let bound = context(UID, ID, dynomite_protocol::token::Token(7));
        let secret = Secret {
            key,
            salt: [1; SALT],
            context: &bound,
        };
        let now = Timestamp::UNIX_EPOCH;
        let mut upload =
            SnapshotEncoder::new(SnapshotFormat::Rdb, Compression::Zstd, Some(&secret), now)
                .expect("begins");
        let mut object = Vec::new();
        upload.push(rdb, &mut object).expect("it is an RDB");
        let (contents, stored) = upload.finish(&mut object).expect("it is whole");
        let summary = contents.rdb.expect("it is an RDB");
        let at = "2026-11-20T00:00:00Z";
        let manifest = json!({
            "formatVersion": 1,
            "backup": {"id": ID, "startedAt": at, "finishedAt": at, "operatorVersion": "0.1.0"},
            "ring": {
                "cluster": "ring", "namespace": "shop", "uid": UID, "datacenter": "dc1",
                "racks": ["a"], "nodesPerRack": 1, "tokens": [7], "hash": "murmur",
            },
            "snapshots": [{
                "token": 7, "object": "7-0.rdb.zst.enc", "stored": stored,
                "raw": Extent::from(&summary), "checksum": summary.checksum,
                "rdb": summary.version, "keys": summary.databases, "functions": 0,
                "source": {
                    "node": "ring-a-0", "rack": "a", "replicationId": "8".repeat(40),
                    "offset": 1, "storeVersion": "7.0.15",
                },
                "compression": "zstd",
                "encryption": {"cipher": "AES-256-GCM-STREAM", "keyId": "2026"},
                "startedAt": at, "finishedAt": at,
            }],
        });
        std::fs::write(directory.join("manifest.json"), manifest.to_string()).expect("written");
        std::fs::write(directory.join("7-0.rdb.zst.enc"), object).expect("written");
    }

    /// A digest of a store's data that ignores order and consumer groups.
    fn digest(store: &Store) -> String {
        store.ask(&[b"DEBUG", b"DIGEST"])
    }

    #[tokio::test]
    async fn an_export_piped_into_a_store_gives_the_data_of_the_backup() {
        for server in stores::each() {
            let origin = Store::start(&server, &[]);
            origin.fill();
            let directory = tempfile::tempdir().expect("a directory");
            lay(
                directory.path(),
                &origin.dump(),
                &EncryptionKey::new([7; 32]),
            );
            let file = directory.path().join("key");
            std::fs::write(&file, [7; 32]).expect("can be written");
            let mut asked = arguments(&directory.path().to_string_lossy());
            let refused = export(&asked, &mut Vec::new()).await;
            let refused = format!("{:#}", refused.expect_err("there is no key"));
            assert!(refused.contains("--key 2026="), "{refused}");
            asked.key.push(("2026".to_owned(), file));
            let mut commands = Vec::new();
            export(&asked, &mut commands).await.expect("it is whole");

            let target = Store::start(&server, &[]);
            pipe(commands, &target);
            assert_eq!(digest(&target), digest(&origin), "{server:?}");

            target.ask::<()>(&[b"RPUSH", b"list:2", b"wrong"]);
            for store in [&origin, &target] {
                store.ask::<()>(&[b"DEL", b"hash:2"]);
            }
            asked.pattern = Some("list:?".to_owned());
            let mut commands = Vec::new();
            export(&asked, &mut commands).await.expect("it is whole");
            pipe(commands, &target);
            assert_eq!(digest(&target), digest(&origin), "{server:?}");

            // Flip one bit of the object.
            let object = directory.path().join("7-0.rdb.zst.enc");
            let mut bytes = std::fs::read(&object).expect("it is there");
            let middle = bytes.len() / 2;
            bytes[middle] ^= 1;
            std::fs::write(&object, bytes).expect("can be written");
            let refused = export(&asked, &mut Vec::new()).await;
            let refused = format!("{:#}", refused.expect_err("it was changed"));
            assert!(refused.contains("is incomplete"), "{refused}");
        }
    }

    #[tokio::test]
    async fn a_backup_of_files_is_exported_as_its_archive() {
        let backup = concat!(
            env!("CARGO_MANIFEST_DIR"),
            "/../dynomite-snapshot/fixtures/kvrocks-2.14"
        );
        let mut archive = Vec::new();
        export(&arguments(backup), &mut archive)
            .await
            .expect("it is whole");
        let object = std::fs::File::open(format!("{backup}/7-0.tar.zst")).expect("it is there");
        assert!(archive == zstd::decode_all(object).expect("zstd reads it"));
    }

    /// An append-only file that extends one key's TTL, removes another key's TTL, and has a
    /// transaction.
    fn append_only_file() -> Vec<u8> {
        let commands = "SELECT 0
            SET session alive
            PEXPIREAT session 1000
            PEXPIREAT session 4102444800000
            HSET cart early 1
            PEXPIREAT cart 1000
            PERSIST cart
            MULTI
            HSET cart late 2
            INCR orders
            EXEC";
        let pack = |line: &str| {
            let words: Vec<&str> = line.split_whitespace().collect();
            redis::Cmd::new().arg(words).get_packed_command()
        };
        commands.lines().flat_map(pack).collect()
    }

    async fn export_file(content: &[u8], out: &mut Vec<u8>) -> anyhow::Result<()> {
        let file = tempfile::NamedTempFile::new().expect("a file");
        std::fs::write(&file, content).expect("can be written");
        export(&arguments(&file.path().to_string_lossy()), out).await
    }

    #[tokio::test]
    async fn an_append_only_file_is_refused_with_advice() {
        let mut out = Vec::new();
        let refused = export_file(&append_only_file(), &mut out).await;
        let refused = refused.expect_err("a replay would lose keys").to_string();
        assert!(refused.contains("redis-cli SAVE"), "{refused}");
        assert_eq!(out, b"");
    }

    /// Tests the procedure for append-only files that docs/guides/migrate.md describes.
    #[tokio::test]
    async fn an_append_only_file_that_a_store_has_loaded_keeps_extended_expiries() {
        for server in stores::each() {
            let mut loader = Store::start(&server, &[]);
            let file = loader.directory().join("appendonly.aof");
            std::fs::write(file, append_only_file()).expect("can be written");
            let settings = ["--appendonly", "yes", "--aof-load-truncated", "no"];
            loader.restart(&server, &settings);
            let rdb = loader.dump();
            let mut commands = Vec::new();
            export_file(&rdb, &mut commands).await.expect("it is whole");

            let target = Store::start(&server, &[]);
            pipe(commands, &target);
            assert_eq!(target.ask::<String>(&[b"GET", b"session"]), "alive");
            assert!(target.ask::<i64>(&[b"TTL", b"session"]) > 0);
            assert_eq!(target.ask::<i64>(&[b"HLEN", b"cart"]), 2);
            assert_eq!(target.ask::<i64>(&[b"TTL", b"cart"]), -1);
            assert_eq!(target.ask::<i64>(&[b"GET", b"orders"]), 1);

            // Since Redis 5, an append-only file begins with an RDB preamble. The export must
            // refuse such a file, instead of silently dropping the commands after the preamble.
            let with_preamble = [rdb, append_only_file()].concat();
            assert!(export_file(&with_preamble, &mut Vec::new()).await.is_err());
        }
    }

    /// Does what `redis-cli --pipe` does, and expects `errors: 0`.
    fn pipe(commands: Vec<u8>, target: &Store) {
        let mut stream = UnixStream::connect(target.socket()).expect("it listens");
        let mut writer = stream.try_clone().expect("a second end");
        let write = std::thread::spawn(move || {
            writer.write_all(&commands).expect("it takes them");
            writer.write_all(b"QUIT\r\n").expect("it takes it");
        });
        let mut answers = Vec::new();
        stream.read_to_end(&mut answers).expect("it answers");
        write.join().expect("all is written");
        let answers = String::from_utf8_lossy(&answers);
        assert_eq!(answers.lines().find(|line| line.starts_with('-')), None);
    }

    fn arguments(location: &str) -> Arguments {
        Arguments {
            location: location.to_owned(),
            token: Vec::new(),
            pattern: None,
            key: Vec::new(),
            endpoint: None,
            region: None,
            path_style: false,
            ca: None,
        }
    }

    #[test]
    fn a_location_is_read_as_the_status_writes_it() {
        let of = |text| place(&arguments(text)).expect("it can be read");
        let (provider, keys) = of("s3://backups/team/data/ring/uid/id/");
        assert!(matches!(provider, Provider::S3 { bucket, .. } if bucket == "backups"));
        assert_eq!(keys, "team/data/ring/uid/id/");
        let (provider, keys) = of("azure://account/container/ring/id/");
        assert!(matches!(provider, Provider::Azure { container, .. } if container == "container"));
        assert_eq!(keys, "ring/id/");
        for text in ["file:///backups/nas/ring/id", "/backups/nas/ring/id"] {
            let expected = directory("/backups/nas/ring/id");
            assert_eq!(of(text), (expected, String::new()));
        }
        assert!(place(&arguments("ftp://host/dir")).is_err());
    }
}
