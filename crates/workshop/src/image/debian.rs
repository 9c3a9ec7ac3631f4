//! Gets files out of Debian packages without installing them: downloads and unpacks the packages,
//! and finds the libraries that their programs link.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, bail};

use super::elf;
use super::tree::Tree;
use crate::stage::Stage;
use crate::{filesystem, process, tools, workspace};

/// The maximum depth of dependencies between library packages. Deeper dependencies are treated as
/// an error.
const MAX_DEPTH: usize = 12;

/// The public key with which Debian signs the package lists of Debian 13, valid until 2033. Other
/// distributions do not ship it. Its fingerprint is
/// `4158 7F7D B8C7 74BC CF13 1416 762F 67A0 B2C3 9DE4`.
const RELEASE_KEY: &str = include_str!("../../config/debian-13-release-key.asc");

pub const DEBIAN_13: &str = "trixie";

/// The first required tool that is not installed on this machine.
pub fn missing() -> Option<&'static str> {
    ["apt-get", "dpkg-deb"]
        .into_iter()
        .find(|tool| process::find(tool).is_none())
}

/// Packages unpacked side by side into one directory, with every library package they depend on.
pub struct DebianPackages {
    directory: PathBuf,
    /// The version of each unpacked package, by its name.
    versions: BTreeMap<String, String>,
}

impl DebianPackages {
    /// Downloads and unpacks `packages` below `scratch`, which is emptied first.
    pub fn new(packages: &[&str], scratch: &Path, stage: &Stage) -> Result<Self> {
        filesystem::empty_directory(scratch)?;
        Self::fetch(&Apt::of_machine()?, packages, scratch, stage)
    }

    /// Like [`new`](Self::new), but takes the packages from Debian 13, whatever distribution this
    /// machine runs. Versions are not pinned, because each point release removes the files that it
    /// replaces.
    pub fn of_debian_13(packages: &[&str], scratch: &Path, stage: &Stage) -> Result<Self> {
        let keys = scratch.join("keys");
        filesystem::empty_directory(scratch)?;
        fs::create_dir(&keys)?;
        fs::write(keys.join("release.asc"), RELEASE_KEY)?;
        let trust = vec![
            option("Dir::Etc::TrustedParts", &keys),
            // Download as root, because apt's sandbox user may have no access to the checkout.
            "--option=APT::Sandbox::User=root".to_owned(),
        ];
        let entry =
            format!("deb [target=Packages] http://deb.debian.org/debian {DEBIAN_13} main\n");
        let apt = Apt { options: trust }.with_source(&entry, scratch, stage)?;
        Self::fetch(&apt, packages, scratch, stage)
    }

    fn fetch(apt: &Apt, packages: &[&str], scratch: &Path, stage: &Stage) -> Result<Self> {
        let mut unpacked = Self {
            directory: scratch.to_owned(),
            versions: BTreeMap::new(),
        };
        let mut wanted: BTreeSet<String> =
            packages.iter().map(|&package| package.to_owned()).collect();
        for _ in 0..MAX_DEPTH {
            wanted.retain(|package| !unpacked.versions.contains_key(package));
            if wanted.is_empty() {
                return Ok(unpacked);
            }
            let mut next = BTreeSet::new();
            for (package, file) in download(apt, &wanted, stage)? {
                next.extend(unpacked.unpack(&package, &file)?);
            }
            wanted = next;
        }
        bail!("the packages {packages:?} depend on each other too deeply");
    }

    /// Unpacks one package file, and returns the library packages that it depends on.
    fn unpack(&mut self, package: &str, file: &Path) -> Result<Vec<String>> {
        process::read(
            Command::new("dpkg-deb")
                .arg("-x")
                .arg(file)
                .arg(&self.directory),
        )?;
        let field = |name| process::read(Command::new("dpkg-deb").arg("-f").arg(file).arg(name));
        let version = field("Version")?.trim().to_owned();
        self.versions.insert(package.to_owned(), version);
        Ok(library_packages(&field("Depends")?))
    }

    pub fn version(&self, package: &str) -> Option<&str> {
        self.versions.get(package).map(String::as_str)
    }

    /// The path of an unpacked program.
    pub fn program(&self, name: &str) -> PathBuf {
        self.directory.join("usr/bin").join(name)
    }

    /// Adds the unpacked program `usr/bin/{name}` and the libraries it links to `tree`.
    pub fn add_program(&self, tree: &mut Tree, name: &str) -> Result<()> {
        let binary = self.program(name);
        tree.add_copy(&format!("usr/local/bin/{name}"), &binary)?;
        self.add_libraries(tree, &binary)
    }

    /// Adds the libraries that `binary` links, from the unpacked packages and never from
    /// this machine.
    pub fn add_libraries(&self, tree: &mut Tree, binary: &Path) -> Result<()> {
        let Some(loader) = elf::interpreter(&fs::read(binary)?)? else {
            return Ok(());
        };
        let loader_name = loader.rsplit('/').next().unwrap_or(&loader);
        let multiarch = format!("{}-linux-gnu", std::env::consts::ARCH);
        let directories = ["lib", "usr/lib"].map(|lib| self.directory.join(lib).join(&multiarch));
        let Some(own_loader) = directories
            .iter()
            .map(|directory| directory.join(loader_name))
            .find(|path| path.is_file())
        else {
            bail!("no package brings the loader {loader}");
        };
        let path = std::env::join_paths(&directories)?;
        let listing = process::read(
            Command::new(&own_loader)
                .arg("--list")
                .arg("--library-path")
                .arg(path)
                .arg(binary),
        )?;
        for library in elf::libraries(&listing)? {
            if !library.starts_with(&self.directory) {
                bail!(
                    "{} of {} is in no package",
                    library.display(),
                    binary.display()
                );
            }
            let name = library
                .file_name()
                .and_then(|name| name.to_str())
                .context("a library without a name")?;
            tree.add_copy(&format!("lib/{multiarch}/{name}"), &library)?;
        }
        tree.add_copy(&loader, &own_loader)
    }
}

/// Unpacks the source of the newest `package`, with Debian's patches, below `scratch`, which is
/// emptied first.
pub fn source(package: &str, scratch: &Path, stage: &Stage) -> Result<()> {
    let unpacker = tools::need("dpkg-source", "dpkg-dev", "unpacks source packages");
    tools::ensure(&[unpacker], stage)?;
    let locate = || process::read(Command::new("apt-cache").args(["madison", package]));
    let mut entry = source_entry(&locate()?);
    if entry.is_none() {
        stage.note("the package lists are missing or old: apt-get update");
        process::run(Command::new("apt-get").arg("update"), stage)?;
        entry = source_entry(&locate()?);
    }
    let entry = entry.with_context(|| format!("no repository of this machine has {package}"))?;
    filesystem::remove_directory(scratch)?;
    let mut apt = Apt::default()
        .with_source(&entry, scratch, stage)?
        .command();
    process::run(apt.current_dir(scratch).args(["source", package]), stage).map(drop)
}

/// `apt-get`, by default with this machine's sources.
#[derive(Default)]
struct Apt {
    options: Vec<String>,
}

fn option(name: &str, path: &Path) -> String {
    format!("--option={name}={}", path.display())
}

impl Apt {
    /// `apt-get` with this machine's sources. A user other than root gets private package lists in
    /// the cache, because only root can update the machine's lists.
    fn of_machine() -> Result<Self> {
        if rustix::process::geteuid().is_root() {
            return Ok(Self::default());
        }
        let own = workspace::cache().join("apt");
        fs::create_dir_all(own.join("lists/partial"))?;
        let options = vec![
            option("Dir::State::Lists", &own.join("lists")),
            option("Dir::Cache", &own),
            // Ignore the installed packages: one of them may be newer than any version that the
            // sources offer.
            option("Dir::State::status", "/dev/null".as_ref()),
        ];
        Ok(Self { options })
    }

    /// Uses `entry` as the only source, with its package lists in `scratch`, so that the machine's
    /// apt configuration stays unchanged.
    fn with_source(mut self, entry: &str, scratch: &Path, stage: &Stage) -> Result<Self> {
        let own = scratch.join("apt");
        fs::create_dir_all(own.join("lists/partial"))?;
        fs::create_dir_all(own.join("parts"))?;
        fs::write(own.join("sources.list"), entry)?;
        // Give apt an empty list of installed packages. Otherwise it would prefer an installed
        // package that is newer than the version in this source.
        fs::write(own.join("status"), "")?;
        let options = [
            ("Dir::Etc::SourceList", "sources.list"),
            ("Dir::Etc::SourceParts", "parts"),
            ("Dir::State::Lists", "lists"),
            ("Dir::State::status", "status"),
            ("Dir::Cache", ""),
            ("Dir::Cache::pkgcache", "packages.bin"),
        ]
        .map(|(name, path)| option(name, &own.join(path)));
        self.options.extend(options);
        process::run(self.command().arg("update"), stage)?;
        Ok(self)
    }

    fn command(&self) -> Command {
        let mut command = Command::new("apt-get");
        command.args(&self.options);
        command
    }
}

/// Builds a `deb-src` line for the repository on the first line of `apt-cache madison`'s output.
/// That line looks like `redis | 5:7.0 | http://… bookworm/main amd64 Packages`.
fn source_entry(listing: &str) -> Option<String> {
    let mut origin = listing
        .lines()
        .next()?
        .split('|')
        .nth(2)?
        .split_whitespace();
    let address = origin.next()?;
    let (release, component) = origin.next()?.rsplit_once('/')?;
    Some(format!("deb-src {address} {release} {component}\n"))
}

/// Downloads `packages` into the cache, and returns each package with its file.
fn download(
    apt: &Apt,
    packages: &BTreeSet<String>,
    stage: &Stage,
) -> Result<Vec<(String, PathBuf)>> {
    let cache = workspace::cache().join("packages");
    fs::create_dir_all(&cache)?;
    let fetch = || -> Result<Vec<(String, PathBuf)>> {
        let mut locate = apt.command();
        let listing = process::read(locate.args(["--print-uris", "download"]).args(packages))?;
        let files = archives(&listing).into_iter();
        let files: Vec<_> = files.map(|(it, file)| (it, cache.join(file))).collect();
        let absent = files.iter().filter(|(_, file)| !file.is_file());
        let absent: Vec<_> = absent.map(|(package, _)| package).collect();
        if !absent.is_empty() {
            stage.note(&format!("downloading {} packages", absent.len()));
            let mut download = apt.command();
            download.current_dir(&cache).args(["--quiet", "download"]);
            process::run(download.args(absent), stage)?;
        }
        Ok(files)
    };
    fetch().or_else(|_| {
        stage.note("the package lists are missing or old: apt-get update");
        process::run(apt.command().arg("update"), stage)?;
        fetch()
    })
}

/// Parses the name and the file name of each package from the output of `apt-get --print-uris`. Its
/// lines look like `'http://…' redis_7_amd64.deb 123 SHA256:…`.
fn archives(listing: &str) -> Vec<(String, String)> {
    listing
        .lines()
        .filter_map(|line| {
            let file = line.strip_prefix('\'')?.split_whitespace().nth(1)?;
            let package = file.split('_').next()?;
            Some((package.to_owned(), file.to_owned()))
        })
        .collect()
}

/// The library packages in a `Depends` field. Where the field lists alternatives, only the first is
/// considered.
fn library_packages(depends: &str) -> Vec<String> {
    depends
        .split(',')
        .filter_map(|clause| {
            let name = clause.trim().split([' ', '|', ':', '(']).next()?;
            name.starts_with("lib").then(|| name.to_owned())
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn depends_gives_libraries_only() {
        let depends =
            "adduser, libatomic1 (>= 4.8), libsystemd0 | libelogind0, libssl3:any, lsb-base\n";
        assert_eq!(
            library_packages(depends),
            ["libatomic1", "libsystemd0", "libssl3"]
        );
        assert!(library_packages("").is_empty());
    }

    #[test]
    fn the_source_comes_from_the_repository_of_the_newest_package() {
        let listing = "redis | 5:7-2 | http://host/s stable-security/main amd64 Packages\n\
                       redis | 5:7-1 | http://host/d stable/main amd64 Packages\n";
        let entry = "deb-src http://host/s stable-security main\n";
        assert_eq!(source_entry(listing).as_deref(), Some(entry));
        assert_eq!(source_entry(""), None);
    }

    #[test]
    fn uris_give_package_and_file() {
        let listing =
            "Reading...\n'http://host/r.deb' redis-server_5%3a7.0.15-1_amd64.deb 74460 SHA256:00\n";
        assert_eq!(
            archives(listing),
            [(
                "redis-server".to_owned(),
                "redis-server_5%3a7.0.15-1_amd64.deb".to_owned()
            )]
        );
    }
}
