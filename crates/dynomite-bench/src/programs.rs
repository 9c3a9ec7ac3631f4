//! Builds or downloads the programs that a benchmark needs, when the benchmark asks for them.

use std::path::{Path, PathBuf};
use std::{env, fs};

use anyhow::{Result, ensure};
use dynomite_rig::{Engine, Programs};
use workshop::image::{self, Name};
use workshop::stage::Stages;
use workshop::{process, workspace};

use crate::Common;

const RELEASE_BUILD: [&str; 4] = ["build", "--release", "-p", "dynomite-server"];

/// Checks that a program given on the command line exists, and returns its absolute path.
pub fn existing(program: &str) -> Result<PathBuf> {
    ensure!(Path::new(program).is_file(), "{program} is not a file");
    Ok(fs::canonicalize(program)?)
}

pub fn engine(common: &Common) -> Result<Engine> {
    engine_program(common).map(Engine::new)
}

pub fn engine_program(common: &Common) -> Result<PathBuf> {
    if let Some(engine) = &common.engine {
        return Ok(engine.clone());
    }
    build(common, "dynomite-server", "dynomite")
}

/// The sidecar, the engine and the store, for benchmarks that run complete nodes.
pub fn of_node(common: &Common) -> Result<Programs> {
    let built = || build(common, "dynomite-sidecar-bin", "dynomite-sidecar");
    Ok(Programs {
        sidecar: common.sidecar.clone().map_or_else(built, Ok)?,
        engine: engine_program(common)?,
        store: default_store()?,
        modules: [].into(),
    })
}

fn build(common: &Common, package: &str, program: &str) -> Result<PathBuf> {
    let (mut build, folder) = if common.quick {
        (process::build_programs(&[program]), "debug")
    } else {
        let mut build = process::cargo();
        build.args(["build", "--release", "-p", package]);
        (build, "release")
    };
    Stages::new().run(&format!("build {program}"), |it| {
        process::run(&mut build, it)
    })?;
    Ok(workspace::target().join(folder).join(program))
}

/// Builds the engine of an older commit. `commit` may also be the path of an engine that is already
/// built.
pub fn earlier_engine(commit: &str) -> Result<Engine> {
    if let Ok(program) = existing(commit) {
        return Ok(Engine::new(program));
    }
    Stages::new().run("build the earlier engine", |stage| {
        let checkout = image::check_out(commit, stage)?;
        let engine = checkout.with_extension("dynomite");
        if !engine.is_file() {
            // Use a separate target directory. In a shared directory, Cargo would mistake the
            // crates of one commit for those of the other.
            let target = checkout.join("target");
            let mut build = process::cargo();
            build
                .current_dir(&checkout)
                .env("CARGO_TARGET_DIR", &target);
            process::run(build.args(RELEASE_BUILD), stage)?;
            fs::copy(target.join("release/dynomite"), &engine)?;
        }
        Ok(Engine::new(engine))
    })
}

pub fn store(name: Name, program: &str) -> Result<PathBuf> {
    image::server(name, program, &mut Stages::new())
}

/// The default store: Valkey 8, as in the README's example ring.
pub fn default_store() -> Result<PathBuf> {
    store(Name::Valkey8, "valkey-server")
}

pub fn redis() -> Result<PathBuf> {
    store(Name::Redis, "redis-server")
}

/// twemproxy from Debian's package.
pub struct Nutcracker {
    pub program: PathBuf,
    /// The unpacked libyaml, which nutcracker needs and this machine may not have installed.
    pub libyaml: PathBuf,
}

pub fn nutcracker() -> Result<Nutcracker> {
    let unpacked = std::path::absolute(workspace::target().join("images/nutcracker"))?;
    // Pass an absolute path, because a plain name is looked up in `usr/bin`.
    let program = unpacked.join("usr/sbin/nutcracker");
    let program = Stages::new().run("nutcracker", |stage| {
        image::debian_program("nutcracker", &program.to_string_lossy(), stage)
    })?;
    let libyaml = unpacked.join(format!(
        "usr/lib/{}-linux-gnu/libyaml-0.so.2",
        env::consts::ARCH
    ));
    ensure!(libyaml.is_file(), "{} is missing", libyaml.display());
    Ok(Nutcracker { program, libyaml })
}
