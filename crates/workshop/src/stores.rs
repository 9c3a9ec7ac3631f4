//! Downloads releases of Redis, Valkey and the other stores, and runs them directly on this machine
//! for tests without a cluster.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};

use crate::image::{self, Name, unpacked};
use crate::prebuilt::{self, Package, PackageSet, VALKEY, VALKEY_WITH_LIBRARIES};
use crate::process;
use crate::stage::Stages;

/// The newest and the oldest supported release of Redis and of Valkey. Valkey 8 is left out,
/// because it is taken from its container image. The list also has the Redis release from which a
/// test upgrades a ring to the newest Redis.
const ENDS: &[PackageSet] = &[
    PackageSet {
        name: "redis",
        version: "8.8.0",
        packages: &[Package {
            file: "redis-server-8.8.0-h9a70dda_0.conda",
            digest: "5b3e688329464e616cb933e24486ddb267390a742d37a4a72be98ddf586f51a7",
        }],
    },
    PackageSet {
        name: "redis",
        version: "6.2.6",
        packages: &[Package {
            file: "redis-server-6.2.6-h28343ad_0.tar.bz2",
            digest: "ee982c33f084375641edf8b4c2beae6141905e3f7f15e8d74afab00b7d8bc090",
        }],
    },
    VALKEY,
    PackageSet {
        name: "redis",
        version: "7.2.11",
        packages: &[Package {
            file: "redis-server-7.2.11-h26f9b46_0.conda",
            digest: "b3c7deed195bd314ae452ba917863039351946188284667556ecdd102e2cf704",
        }],
    },
];

/// The releases between the oldest and the newest for which conda-forge has a package.
const BETWEEN: &[PackageSet] = &[
    PackageSet {
        name: "redis",
        version: "7.0.12",
        packages: &[Package {
            file: "redis-server-7.0.12-h06160fa_0.conda",
            digest: "249629ac67a149179cb30bfa98802a61c2b8d6ed46e467c040bcc83f36401f60",
        }],
    },
    PackageSet {
        name: "redis",
        version: "7.4.7",
        packages: &[Package {
            file: "redis-server-7.4.7-h35e630c_0.conda",
            digest: "c49d1f8c19a5f045bf7526825429fd94c520e2081c1246734301aeb2006aa6b6",
        }],
    },
    PackageSet {
        name: "redis",
        version: "8.6.2",
        packages: &[Package {
            file: "redis-server-8.6.2-h9a70dda_0.conda",
            digest: "b756b10e6af5d2a3dabd859709d5f5ab246f6023b846deb783790e52cd003626",
        }],
    },
    PackageSet {
        name: "valkey",
        version: "9.0.3",
        packages: &[Package {
            file: "valkey-server-9.0.3-h519b1b1_0.conda",
            digest: "46600b724d469a75efdcc1a001b50228167a5e6fb41fbfce5f693242d6b91e9a",
        }],
    },
];

/// The paths of the store servers that tests run. Each server has its client, `redis-cli` or
/// `memccapable`, in the same directory.
pub struct StoreServers {
    /// The releases of Redis and Valkey: the default store first, then the newest and oldest
    /// supported releases.
    pub releases: Vec<PathBuf>,
    /// The servers and tools that only some tests need. Each comes with the name of the environment
    /// variable in which the tests find its path.
    pub named: Vec<(&'static str, PathBuf)>,
}

/// The paths of a Valkey or Redis server and of its client, which run without a container image.
pub struct PlainStore {
    pub server: PathBuf,
    pub client: PathBuf,
}

/// Downloads Valkey into the cache, which needs neither root nor a particular distribution. If the
/// downloaded programs do not run here, falls back to a Valkey or Redis on the search path.
pub fn plain(stages: &mut Stages) -> Result<PlainStore> {
    let of = |find: &dyn Fn(String) -> Option<PathBuf>, vendor| {
        let (server, client) = (format!("{vendor}-server"), format!("{vendor}-cli"));
        let (server, client) = find(server).zip(find(client))?;
        let runs = process::succeeds(Command::new(&server).arg("--version")).ok()?;
        runs.then_some(PlainStore { server, client })
    };
    let installed = || {
        let mut vendors = ["valkey", "redis"].into_iter();
        vendors.find_map(|vendor| of(&|name| process::find(&name), vendor))
    };
    let fetched = VALKEY_WITH_LIBRARIES.ensure(stages).and_then(|programs| {
        of(&|name| Some(programs.join(name)), "valkey").context("it does not run on this machine")
    });
    let found = fetched.or_else(|error| installed().ok_or(error));
    found.context("no store could be fetched: install Valkey or Redis, with its client")
}

/// Fetches the servers. With `all`, also fetches the releases between the oldest and the newest.
pub fn servers(all: bool, stages: &mut Stages) -> Result<StoreServers> {
    let need = "the tests' stores need Debian or Ubuntu on x86-64; `cargo test` takes those of this machine";
    ensure!(prebuilt::run_here(), need);
    image::check_prerequisites().context(need)?;
    let redis = image::server(Name::Redis, "redis-server", stages)?;
    let root = redis.parent().context("an image has a directory")?;
    let mut releases = vec![image::server(Name::Valkey8, "valkey-server", stages)?];
    for release in ENDS.iter().chain(if all { BETWEEN } else { &[] }) {
        releases.push(server(release, root, stages)?);
    }
    let kvrocks = image::server(Name::Kvrocks, "kvrocks", stages)?;
    let memcached = image::server(Name::Memcached, "memcached", stages)?;
    let tester = memcached.with_file_name("memccapable");
    let named = vec![
        ("DYNOMITE_KVROCKS", kvrocks),
        ("DYNOMITE_MEMCCAPABLE", tester),
        ("DYNOMITE_MEMCACHED", memcached),
    ];
    Ok(StoreServers { releases, named })
}

/// Fetches a release, and returns the path of its server. The server runs with the shared libraries
/// of the unpacked container image in `root`, so that no library has to be installed.
fn server(release: &PackageSet, root: &Path, stages: &mut Stages) -> Result<PathBuf> {
    let (programs, name) = (release.ensure(stages)?, release.name);
    let directory = root.join(format!("{name}-{}", release.version));
    fs::create_dir_all(&directory)?;
    let server = directory.join(format!("{name}-server"));
    unpacked::wrap(&programs.join(format!("{name}-server")), root, &server)?;
    let client = directory.join(unpacked::CLIENT);
    unpacked::wrap(&programs.join(format!("{name}-cli")), root, &client)?;
    Ok(server)
}
