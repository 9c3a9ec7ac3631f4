//! Compiles static, optimised binaries that contain no path of this machine, so that builds are
//! reproducible.

use std::ffi::OsString;
use std::path::PathBuf;
use std::process::Command;

use anyhow::Result;

use crate::{process, workspace};

/// The directories whose paths may differ between two builds of the same commit. The build keeps
/// these paths out of the binaries.
pub struct BuildDirectories {
    /// The root of the cargo workspace.
    pub source: PathBuf,
    /// The directory of Cargo's output.
    pub target: PathBuf,
    /// Cargo's home directory, which holds the sources of the dependencies.
    pub cargo_home: PathBuf,
}

impl BuildDirectories {
    /// The directories of an ordinary build in this checkout.
    pub fn of_checkout() -> Self {
        let home = PathBuf::from(std::env::var_os("HOME").unwrap_or_default());
        Self {
            source: workspace::root(),
            target: workspace::target(),
            cargo_home: std::env::var_os("CARGO_HOME").map_or(home.join(".cargo"), PathBuf::from),
        }
    }

    /// The command that builds `binaries`, each given as package and name.
    pub fn cargo_build(&self, binaries: &[(&str, &str)], more_flags: &[String]) -> Result<Command> {
        let renamed = self.renamed()?;
        let renaming = |option: &'static str| {
            renamed.iter().map(move |(from, to)| {
                let mut flag = OsString::from(option);
                flag.push(from);
                flag.push(format!("={to}"));
                flag
            })
        };
        let mut rust_flags: Vec<_> = RUST_FLAGS.map(OsString::from).into();
        rust_flags.extend(renaming("--remap-path-prefix="));
        rust_flags.extend(more_flags.iter().map(OsString::from));
        // Some dependencies contain C code, whose paths must be remapped too.
        let c_flags: Vec<_> = renaming("-ffile-prefix-map=").collect();
        let mut command = process::cargo();
        command
            .current_dir(&self.source)
            .args(["build", "--release", "--locked", "--target", &triple()])
            .env("CARGO_TARGET_DIR", &self.target)
            .env("CARGO_HOME", &self.cargo_home)
            // Separate the flags by the character 0x1f, as Cargo expects in this variable. Paths
            // may then contain spaces.
            .env("CARGO_ENCODED_RUSTFLAGS", rust_flags.join(&OsString::from("\u{1f}")))
            .env("CFLAGS", c_flags.join(&OsString::from(" ")));
        for (package, _) in binaries {
            command.args(["--package", package]);
        }
        Ok(command)
    }

    /// Where the build puts the binary `name`.
    pub fn binary(&self, name: &str) -> PathBuf {
        self.target.join(triple()).join("release").join(name)
    }

    /// Each build directory, with the fixed path that replaces it in panic messages and debug data.
    /// If several directories match a path, the last one wins.
    fn renamed(&self) -> Result<[(PathBuf, &'static str); 4]> {
        Ok([
            (PathBuf::from(rustc(&["--print", "sysroot"])?), "/rust"),
            (self.cargo_home.clone(), "/cargo"),
            (self.source.clone(), "/source"),
            (self.target.clone(), "/target"),
        ])
    }
}

const RUST_FLAGS: [&str; 3] = [
    "-Ctarget-feature=+crt-static",
    // Strip with a flag, because the Cargo profile's `strip` setting does not apply to packages
    // that have their own profile settings.
    "-Cstrip=symbols",
    // Pack the relocations, which makes them 40 times smaller. A position-independent program reads
    // them at start and keeps them in memory.
    "-Clink-arg=-Wl,-z,pack-relative-relocs",
];

fn triple() -> String {
    format!("{}-unknown-linux-gnu", std::env::consts::ARCH)
}

pub fn rustc(arguments: &[&str]) -> Result<String> {
    let compiler = std::env::var_os("RUSTC").unwrap_or_else(|| "rustc".into());
    let printed = process::read(Command::new(compiler).args(arguments))?;
    Ok(printed.trim().to_owned())
}
