//! Checks that the system programs which other modules call are present, and installs the missing
//! ones with apt if possible.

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
    /// The needed programs that are not installed, at most one for each package.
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

/// Installs the missing programs, or fails with a message that lists them and explains how to get
/// them.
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

/// Fails if programs are `missing` and this machine cannot install them by itself.
pub fn check_installable(missing: &[NeededProgram]) -> Result<()> {
    let can_install = find("apt-get").is_some() && rustix::process::geteuid().is_root();
    if !missing.is_empty() && !can_install {
        bail!("missing: {}; {}", purposes(missing), by_hand(missing));
    }
    Ok(())
}

fn purposes(needs: &[NeededProgram]) -> String {
    let purpose = |need: &NeededProgram| format!("{} ({})", need.package, need.purpose);
    needs.iter().map(purpose).collect::<Vec<_>>().join(", ")
}

fn by_hand(needs: &[NeededProgram]) -> String {
    let packages: Vec<_> = needs.iter().map(|need| need.package).collect();
    format!(
        "install with your package manager: {} (Debian's names of the packages)",
        packages.join(" ")
    )
}

/// Installs the packages of `needs` with apt.
pub fn install(needs: &[NeededProgram], stage: &Stage) -> Result<()> {
    check_installable(needs)?;
    // Take a lock, because stages run in parallel and apt fails while another apt runs.
    let _lock = crate::workspace::lock("apt.lock", stage)?;
    stage.note(&format!("installing {}", purposes(needs)));
    let packages: Vec<_> = needs.iter().map(|need| need.package).collect();
    let arguments = ["install", "-y", "--no-install-recommends"];
    let install = || apt(arguments.iter().chain(&packages));
    let installed = install().or_else(|_| {
        // Update the package lists and retry, because a fresh machine has no lists yet.
        stage.note("fetching the package lists first");
        apt(["update"].iter())?;
        install()
    });
    installed.context(by_hand(needs))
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
