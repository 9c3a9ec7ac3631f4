//! Runs one unit (a test file of Redis' suite) against fresh servers, so that no unit is affected
//! by the state that another left behind.

use std::fs::{self, File};
use std::path::PathBuf;
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::Result;

use super::outcomes::UnitOutcomes;
use super::servers::Servers;
use super::{Pass, Setup};
use crate::filesystem;
use crate::process::BackgroundProcess;

/// A unit is killed when its log has not grown for this long. This catches hangs that the shorter
/// timeouts in the Tcl script `driver.tcl` miss.
const NO_OUTPUT_TIMEOUT: Duration = Duration::from_mins(6);

const LOG: &str = "suite.log";

fn directory(pass: &Pass, unit: &str) -> PathBuf {
    pass.logs.join(unit.replace('/', "-"))
}

/// Runs one test file, and writes its output to a log file that `outcomes` reads.
pub(super) fn run(setup: &Setup, pass: &Pass, unit: &str) -> Result<()> {
    let directory = directory(pass, unit);
    filesystem::empty_directory(&directory)?;
    let servers = Servers::start(setup, pass.nodes, &directory)?;
    let stores = servers.stores_behind.iter();
    let stores: Vec<String> = stores
        .map(|it| format!("{} {}", it.ip(), it.port()))
        .collect();
    let mut command = Command::new("tclsh");
    command
        .current_dir(&setup.source)
        .arg(setup.output.join("driver.tcl"))
        .args([unit, &stores.join(" ")])
        .args(["--host", &servers.entry.ip().to_string()])
        .args(["--port", &servers.entry.port().to_string()])
        .args(["--singledb", "--durable", "--tags", &pass.tags]);
    let mut driver = BackgroundProcess::start(&mut command, &directory.join(LOG))?;
    let log = File::open(directory.join(LOG))?;
    let (mut length, mut grown) = (0, Instant::now());
    while !driver.has_ended()? && grown.elapsed() < NO_OUTPUT_TIMEOUT {
        std::thread::sleep(Duration::from_millis(50));
        let now = log.metadata()?.len();
        if now > length {
            (length, grown) = (now, Instant::now());
        }
    }
    Ok(())
}

/// Reads the outcomes of a test file's last run from its log. If there is no log, no test counts as
/// passed.
pub(super) fn outcomes(pass: &Pass, unit: &str) -> UnitOutcomes {
    let log = fs::read(directory(pass, unit).join(LOG)).unwrap_or_default();
    UnitOutcomes::parse(&String::from_utf8_lossy(&log))
}
