//! Finds the binaries of stores. A test whose store is missing is [skipped](test_tier::skip).

use std::collections::BTreeMap;
use std::env;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Mutex;

use test_tier::{is_long, or_skip, path_in};

/// All available releases of Redis and Valkey, for tests of their differences. `DYNOMITE_STORES`
/// lists their paths, separated by colons, with the default store first. Without that variable,
/// they are searched in `PATH`.
pub fn releases() -> Vec<PathBuf> {
    let servers: Vec<_> = if let Some(named) = env::var_os("DYNOMITE_STORES") {
        env::split_paths(&named).filter(|it| it.is_file()).collect()
    } else {
        let path = env::var_os("PATH").unwrap_or_default();
        let found = |name| {
            let mut all = env::split_paths(&path).map(|directory| directory.join(name));
            all.find(|server| server.is_file())
        };
        let names = ["valkey-server", "redis-server"];
        names.into_iter().filter_map(found).collect()
    };
    let why = "there is no store: name valkey-server or redis-server in DYNOMITE_STORES";
    or_skip(servers.first(), why);
    servers
}

/// The stores with which a test repeats itself. Normally that is only the default store. The long
/// test tier adds the next three [`releases`], which are at the ends of the supported range of
/// versions.
pub fn each() -> Vec<PathBuf> {
    first_or(4)
}

/// The stores for tests that look for bugs in the stores themselves: normally only the default
/// store, and all [`releases`] in the long test tier.
pub fn each_release() -> Vec<PathBuf> {
    first_or(usize::MAX)
}

fn first_or(in_long_runs: usize) -> Vec<PathBuf> {
    let count = if is_long() { in_long_runs } else { 1 };
    releases().into_iter().take(count).collect()
}

/// The default store.
pub fn first() -> Option<PathBuf> {
    releases().into_iter().next()
}

/// The store binary of a release series such as `8.1`. Skips the test if there is none.
pub fn release(series: &str) -> Option<PathBuf> {
    let found = releases().into_iter().find(|it| is_release(it, series));
    or_skip(found, &format!("DYNOMITE_STORES has no release {series}"))
}

pub fn pair(series: [&str; 2]) -> Option<[PathBuf; 2]> {
    println!("stores of {series:?}");
    Some([release(series[0])?, release(series[1])?])
}

pub fn kvrocks() -> Option<PathBuf> {
    path_in("DYNOMITE_KVROCKS")
}

pub fn memcached() -> Option<PathBuf> {
    path_in("DYNOMITE_MEMCACHED")
}

pub fn is_kvrocks(program: &Path) -> bool {
    is_named(program, "kvrocks")
}

pub fn is_memcached(program: &Path) -> bool {
    is_named(program, "memcached")
}

fn is_named(program: &Path, start: &str) -> bool {
    let name = program.file_name().unwrap_or_default();
    name.as_encoded_bytes().starts_with(start.as_bytes())
}

pub fn is_redis_6(program: &Path) -> bool {
    is_release(program, "6")
}

/// Whether the version of a Redis or Valkey begins with these numbers.
pub fn is_release(program: &Path, numbers: &str) -> bool {
    /// Caches the output of `--version` for each binary. Otherwise each start of a store would run
    /// a second process to check the version.
    static VERSIONS: Mutex<BTreeMap<PathBuf, Vec<u8>>> = Mutex::new(BTreeMap::new());
    let known = VERSIONS.lock().unwrap().get(program).cloned();
    let version = known.unwrap_or_else(|| {
        let output = Command::new(program).arg("--version").output().unwrap();
        let mut versions = VERSIONS.lock().unwrap();
        versions.insert(program.to_owned(), output.stdout.clone());
        output.stdout
    });
    String::from_utf8_lossy(&version).contains(&format!(" v={numbers}."))
}
