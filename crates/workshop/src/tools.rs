//! The distribution's programs that other modules call, installed where that is possible.

use std::process::Command;

use anyhow::{Context, Result, bail};

use crate::process::{self, find};
use crate::stage::Stage;

/// A program, the Debian package that has it, and what it is for.
#[derive(Clone, Copy, Debug)]
pub struct NeededProgram {
    program: &'static str,
    package: &'static str,
    purpose: &'static str,
}

/// One line of a table of needed programs.
pub const fn need(
    program: &'static str,
    package: &'static str,
    purpose: &'static str,
) -> NeededProgram {
    NeededProgram {
        program,
        package,
        purpose,
    }
}

impl NeededProgram {
    /// The needs that this machine does not meet, each package once.
    pub fn missing(needs: &[Self]) -> Vec<Self> {
        let mut missing: Vec<Self> = Vec::new();
        for need in needs {
            let known = missing.iter().any(|other| other.package == need.package);
            if !known && find(need.program).is_none() {
                missing.push(*need);
            }
        }
        missing
    }
}

/// Installs the programs that are missing, or says which are and how to get them.
pub fn ensure(needs: &[NeededProgram], stage: &Stage) -> Result<()> {
    let missing = NeededProgram::missing(needs);
    if missing.is_empty() {
        return Ok(());
    }
    install(&missing, stage)?;
    let still: Vec<_> = NeededProgram::missing(needs)
        .iter()
        .map(|need| need.program)
        .collect();
    if !still.is_empty() {
        bail!(
            "after installing, these programs are still not found: {}",
            still.join(", ")
        );
    }
    Ok(())
}

/// Installs the packages of `needs` with apt.
pub fn install(needs: &[NeededProgram], stage: &Stage) -> Result<()> {
    let why: Vec<_> = needs
        .iter()
        .map(|need| format!("{} ({})", need.package, need.purpose))
        .collect();
    let packages: Vec<_> = needs.iter().map(|need| need.package).collect();
    let by_hand = format!(
        "install with your package manager: {} (Debian's names of the packages)",
        packages.join(" ")
    );
    if find("apt-get").is_none() {
        bail!("missing: {}; {by_hand}", why.join(", "));
    }
    stage.note(&format!("installing {}", why.join(", ")));
    let arguments = ["install", "-y", "--no-install-recommends"];
    let install = || apt(arguments.iter().chain(&packages));
    let installed = install().or_else(|_| {
        // A fresh machine has no package lists.
        stage.note("fetching the package lists first");
        apt(["update"].iter())?;
        install()
    });
    installed.context(by_hand)
}

fn apt<'a>(arguments: impl Iterator<Item = &'a &'a str>) -> Result<()> {
    let mut apt = Command::new("apt-get");
    apt.env("DEBIAN_FRONTEND", "noninteractive");
    process::read(apt.arg("-q").args(arguments)).map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_missing_programs_are_needed_and_each_package_once() {
        let needs = [
            need("sh", "dash", "runs"),
            need("no-such-program", "none", "a"),
            need("no-such-program-2", "none", "b"),
        ];
        let missing = NeededProgram::missing(&needs);
        assert_eq!(missing.len(), 1);
        assert_eq!(missing[0].program, "no-such-program");
    }
}
