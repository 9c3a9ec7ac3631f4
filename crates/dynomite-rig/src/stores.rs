//! The programs of stores. A test that finds no program prints why, and passes.

use std::collections::BTreeMap;
use std::env;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Mutex;

/// The releases of Redis and Valkey that `DYNOMITE_STORES` names, with colons between the paths,
/// or else those of this machine.
pub fn all() -> Vec<PathBuf> {
    if let Some(named) = env::var_os("DYNOMITE_STORES") {
        return env::split_paths(&named).collect();
    }
    let path = env::var_os("PATH").unwrap_or_default();
    let found = |name| {
        let mut all = env::split_paths(&path).map(|directory| directory.join(name));
        all.find(|server| server.is_file())
    };
    let names = ["redis-server", "valkey-server"];
    let servers: Vec<_> = names.into_iter().filter_map(found).collect();
    if servers.is_empty() {
        println!("no store on this machine: set DYNOMITE_STORES");
    }
    servers
}

pub fn first() -> Option<PathBuf> {
    all().into_iter().next()
}

pub fn kvrocks() -> Option<PathBuf> {
    named_by("DYNOMITE_KVROCKS")
}

pub fn memcached() -> Option<PathBuf> {
    named_by("DYNOMITE_MEMCACHED")
}

/// The path in a variable.
pub fn named_by(variable: &str) -> Option<PathBuf> {
    let path = env::var_os(variable).filter(|it| !it.is_empty());
    if path.is_none() {
        println!("skipped: {variable} is not set");
    }
    path.map(PathBuf::from)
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
    /// Each start of a store asks for its release, and would otherwise cost two processes.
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

/// The stores of two series such as `8.1`, among [`all`] and `DYNOMITE_OLDER_STORE`.
pub fn pair(series: [&str; 2]) -> Option<[PathBuf; 2]> {
    let mut programs = all();
    programs.extend(named_by("DYNOMITE_OLDER_STORE"));
    let found = series.map(|series| programs.iter().find(|it| is_release(it, series)).cloned());
    println!("stores of {series:?}: {found:?}");
    let [first, second] = found;
    Some([first?, second?])
}
