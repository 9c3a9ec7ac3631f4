//! Finds the three programs of a node: the sidecar, the engine and the store.

use std::collections::BTreeMap;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::{env, fs};

use anyhow::{Context as _, Result, bail, ensure};
use dynomite_api::contract::StoreKind;
use dynomite_protocol::store::{Ability, Module, ModuleFile, log};

use crate::NodeDir;
use crate::node_dir::Link;

#[derive(Clone, Debug)]
pub struct Programs {
    pub sidecar: PathBuf,
    pub engine: PathBuf,
    pub store: PathBuf,
    /// The files of the store's modules.
    pub modules: BTreeMap<Module, PathBuf>,
}

impl Programs {
    /// Finds the sidecar and the engine beside this program or on the `PATH`. Unless a store is
    /// `named`, an existing `node` keeps its previous store program, because another product or an
    /// older release may not read its files.
    pub fn find(
        named: Option<&Path>,
        modules: &[ModuleFile],
        node: Option<&NodeDir>,
    ) -> Result<Self> {
        let kind = node.map(|it| it.desired().store.kind);
        let store = match (named, node.and_then(|it| it.linked(Link::Store))) {
            (Some(named), _) => named_store(named, kind.unwrap_or(kind_of(named)))?,
            (None, Some(last)) if is_program(&last) => last,
            (None, Some(last)) => bail!(
                "the ring last ran on {}, which is gone: give --store the same product, in that \
                 release or a newer one",
                last.display()
            ),
            (None, None) => usual_store(kind.unwrap_or(StoreKind::Redis))?,
        };
        Ok(Self {
            sidecar: ours("dynomite-sidecar")?,
            engine: ours("dynomite")?,
            modules: module_files(modules, &store, node)?,
            store,
        })
    }

    /// The options that tell the store's launcher which modules to load.
    pub fn module_options(&self) -> impl Iterator<Item = String> {
        let option = |(module, file): (_, &PathBuf)| {
            format!("{}={module}={}", ModuleFile::OPTION, file.display())
        };
        self.modules.iter().map(option)
    }
}

/// The module files to load. A node keeps the modules of earlier starts, because its data files may
/// need them.
fn module_files(
    named: &[ModuleFile],
    store: &Path,
    node: Option<&NodeDir>,
) -> Result<BTreeMap<Module, PathBuf>> {
    let mut files = BTreeMap::new();
    for module in Module::ALL {
        let paths: Vec<PathBuf> = match named.iter().rfind(|it| it.module == module) {
            Some(file) => file.paths().into_iter().map(PathBuf::from).collect(),
            None => node
                .and_then(|it| it.linked(Link::Module(module)))
                .into_iter()
                .collect(),
        };
        let Some(first) = paths.first() else { continue };
        kind_of(store).require(Ability::Modules)?;
        if module == Module::Search {
            node.map_or(Ok(()), check_search)?;
        }
        let found = paths.iter().find(|it| is_program(it)).with_context(|| {
            format!(
                "{} is missing or not executable: correct --module {module}=FILE, or use chmod +x",
                first.display()
            )
        })?;
        let file = std::path::absolute(found)?;
        let said = try_module(store, &file)?;
        if let Some(Err(why)) = log::release(&said).map(|it| module.check_store(it)) {
            bail!("{why}: give --store such a release");
        }
        ensure!(
            log::loaded_module(&said) == Some(module),
            "{} does not load {} as the module {module}: give --module {module}=FILE a build for that store",
            store.display(),
            file.display()
        );
        files.insert(module, file);
    }
    Ok(files)
}

/// Fails unless the node can get the module Search, which limits a ring to database 0. A module
/// cannot be removed again, so an existing ring's keys in databases 1 to 15 would stay
/// inaccessible.
fn check_search(node: &NodeDir) -> Result<()> {
    let has_run = node.linked(Link::Store).is_some();
    ensure!(
        !has_run || node.linked(Link::Module(Module::Search)).is_some(),
        "the module Search can be added only to a new local ring, because it supports only database 0: choose another --dir"
    );
    check_size_for_search(node.nodes_per_rack())
}

pub(crate) fn check_size_for_search(nodes_per_rack: usize) -> Result<()> {
    ensure!(
        nodes_per_rack == 1,
        "the module Search needs all keys on one node: start a ring without --nodes-per-rack"
    );
    Ok(())
}

/// Starts a store with the module file, and returns the store's log. A second module with an
/// impossible path makes the store exit at once.
fn try_module(store: &Path, file: &Path) -> Result<String> {
    let dir = tempfile::tempdir()?;
    let mut trial = Command::new(store);
    trial
        .args(["--port", "0", "--unixsocket", "socket", "--loadmodule"])
        .arg(file);
    let said = trial
        .args(["--loadmodule", "/dev/null/end"])
        .current_dir(&dir)
        .output()?;
    Ok(String::from_utf8_lossy(&said.stdout).into_owned())
}

/// The kind of store, by the name of its program.
pub fn kind_of(store: &Path) -> StoreKind {
    let name = store.file_name().unwrap_or_default().as_encoded_bytes();
    let mut kinds = StoreKind::ALL.into_iter();
    let found = kinds.find(|kind| name.starts_with(kind.name().as_bytes()));
    found.unwrap_or(StoreKind::Redis)
}

fn ours(name: &str) -> Result<PathBuf> {
    let beside = env::current_exe().ok().map(|it| it.with_file_name(name));
    let found = beside.filter(|it| is_program(it)).or_else(|| on_path(name));
    found.with_context(|| {
        format!(
            "{name} is neither beside this program nor on the PATH: install the package \
             dynomite-programs, which has all three programs"
        )
    })
}

fn named_store(named: &Path, kind: StoreKind) -> Result<PathBuf> {
    let shown = named.display();
    ensure!(
        kind_of(named) == kind,
        "this ring's store is {kind}, and {shown} is not: choose another --dir for a new ring"
    );
    let found = if named.components().count() > 1 {
        Some(std::path::absolute(named)?).filter(|it| is_program(it))
    } else {
        on_path(named)
    };
    found.with_context(|| format!("there is no program {shown}: give --store its path"))
}

fn usual_store(kind: StoreKind) -> Result<PathBuf> {
    let usual = kind.program().command[0];
    if kind != StoreKind::Redis {
        return named_store(usual.as_ref(), kind);
    }
    // Valkey comes first, because it is the default store on Kubernetes.
    on_path("valkey-server").or_else(|| on_path(usual)).context(
        "no store is on the PATH. Install Valkey or Redis, or give --store the path of its server:
  Debian, Ubuntu:  sudo apt install redis-server
  Fedora:          sudo dnf install valkey
  without root:    conda install -c conda-forge valkey-server",
    )
}

fn on_path(name: impl AsRef<Path>) -> Option<PathBuf> {
    let path = env::var_os("PATH")?;
    let mut candidates = env::split_paths(&path).map(|directory| directory.join(&name));
    std::path::absolute(candidates.find(|it| is_program(it))?).ok()
}

fn is_program(path: &Path) -> bool {
    fs::metadata(path).is_ok_and(|it| it.is_file() && it.permissions().mode() & 0o111 != 0)
}
