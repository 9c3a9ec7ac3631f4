//! Runs the demo on a ring of local processes that `dynomite-local` starts. This needs neither root
//! nor a cluster.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use workshop::process::BackgroundProcess;
use workshop::stores::{self, PlainStore};

use super::client::Client;
use super::count::{Count, Subject};
use super::faults::{WRITES, announce};
use super::load::Load;
use crate::stage::{Stage, Stages, say};
use crate::{filesystem, process, workspace};

/// The packages that build the programs of a local ring.
const PACKAGES: [&str; 3] = ["dynomite-local", "dynomite-sidecar-bin", "dynomite-server"];
const PROGRAM: &str = "dynomite-local";
/// The racks. Their nodes listen on 127.0.0.1, 127.0.0.2 and 127.0.0.3, in this order.
const RACKS: [&str; 3] = ["dc1-a", "dc1-b", "dc1-c"];
/// The timeout for each change of the ring, and the polling interval.
const CHANGE_TIMEOUT: Duration = Duration::from_mins(2);
const POLL_INTERVAL: Duration = Duration::from_millis(200);

pub(super) fn run(keys: u32) -> Result<()> {
    let stages = &mut Stages::new();
    let store = stores::plain(stages)?;
    stages.run(
        "build the engine, the sidecar and dynomite-local",
        |stage| {
            let mut cargo = process::cargo();
            cargo.args(["build", "--profile", "quick"]);
            process::run(
                cargo.args(PACKAGES.map(|it| format!("--package={it}"))),
                stage,
            )
        },
    )?;
    let programs = workspace::target().join("quick");
    let mut ring = LocalRing::start(&programs, store, "demo-ring", stages)?;
    let count = Count::take(&mut ring, keys, stages)?;
    ring.stop(stages)?;
    println!(
        "\nStart the ring again, with its data:\n  {} start --dir {} --store {}\n\
         These programs are not optimised. docs/guides/local-ring.md installs optimised ones.",
        ring.program.display(),
        ring.dir.display(),
        ring.store.server.display()
    );
    count.conclude()
}

/// Runs the demo as a test, with the programs in this directory.
pub(crate) fn rehearse(programs: &Path, stages: &mut Stages) -> Result<()> {
    let store = stores::plain(stages)?;
    let mut ring = LocalRing::start(programs, store, "rehearsed-ring", stages)?;
    let count = Count::take(&mut ring, super::KEYS, stages)?;
    ring.stop(stages)?;
    count.conclude()
}

struct LocalRing {
    supervisor: BackgroundProcess,
    program: PathBuf,
    store: PlainStore,
    dir: PathBuf,
    port: u16,
}

impl LocalRing {
    fn start(programs: &Path, store: PlainStore, name: &str, stages: &mut Stages) -> Result<Self> {
        let (program, dir) = (programs.join(PROGRAM), workspace::target().join(name));
        stages.run("ring", |stage| {
            let mut status = Command::new(&program);
            // Detect a running ring by the output of `status`, which is empty unless the ring runs.
            // The exit code would not do, because it is zero only if all nodes serve.
            let table = status.args(["status", "--dir"]).arg(&dir).output()?.stdout;
            ensure!(
                table.is_empty(),
                "the ring of an earlier demo still runs in {}: stop it with Ctrl-C",
                dir.display()
            );
            filesystem::empty_directory(&dir)?;
            // Use free ports, because the user's own ring may be using the default ports.
            let port = workshop::ports::free(4)?.start;
            let mut start = Command::new(&program);
            start.args(["start", "--port", &port.to_string(), "--store"]);
            start.arg(&store.server).arg("--dir").arg(&dir);
            let mut ring = Self {
                supervisor: BackgroundProcess::start(&mut start, &dir.with_extension("log"))?,
                program,
                store,
                dir,
                port,
            };
            ring.wait("serve", Self::is_whole, stage)?;
            Ok(ring)
        })
    }

    fn stop(&mut self, stages: &mut Stages) -> Result<()> {
        stages.run("stop the ring", |_| self.supervisor.terminate())
    }

    fn command(&self, words: &[&str]) -> Command {
        let mut command = Command::new(&self.program);
        command.args(words).arg("--dir").arg(&self.dir);
        command
    }

    fn is_whole(&self) -> bool {
        process::succeeds(&mut self.command(&["status"])).unwrap_or(false)
    }

    fn printed(&self) -> Result<String> {
        filesystem::read_text(&self.dir.with_extension("log"))
    }

    fn wait(
        &mut self,
        goal: &str,
        is_reached: impl Fn(&Self) -> bool,
        stage: &Stage,
    ) -> Result<()> {
        let begun = Instant::now();
        while !is_reached(self) {
            let printed = self.printed()?;
            ensure!(
                begun.elapsed() < CHANGE_TIMEOUT && !self.supervisor.has_ended()?,
                "the ring did not {goal}:\n{printed}"
            );
            stage.live(printed.lines().last().unwrap_or_default());
            sleep(POLL_INTERVAL);
        }
        Ok(())
    }

    /// Runs a command of `dynomite-local`, waits until `is_reached` is true, and prints the nodes'
    /// status changes. Returns the number of writes that the ring acknowledged during the wait.
    fn change(
        &mut self,
        words: [&str; 2],
        is_reached: fn(&Self) -> bool,
        load: &Load,
        stage: &Stage,
    ) -> Result<usize> {
        let known = self.printed()?.lines().count();
        process::run(&mut self.command(&words), stage)?;
        let before = load.acknowledged();
        let goes_on = |ring: &Self| load.acknowledged() >= before + WRITES && is_reached(ring);
        self.wait("keep serving", goes_on, stage)?;
        for line in self.printed()?.lines().skip(known) {
            say(&format!("      {line}"));
        }
        Ok(load.acknowledged() - before)
    }

    fn heal(&mut self, words: [&str; 2], load: &Load, stage: &Stage) -> Result<()> {
        let writes = self.change(words, Self::is_whole, load, stage)?;
        say(&format!(
            "      all nodes serve again, and {writes} writes were acknowledged meanwhile"
        ));
        Ok(())
    }
}

impl Subject for LocalRing {
    fn racks(&self) -> Vec<String> {
        RACKS.map(str::to_owned).into()
    }

    fn connect(&self, rack: &str) -> Result<Client> {
        let index = RACKS.iter().position(|it| *it == rack);
        let host = format!("127.0.0.{}", index.context("no such rack")? + 1);
        let mut client = Command::new(&self.store.client);
        Client::over(client.args(["--csv", "-h", &host, "-p", &self.port.to_string()]))
    }

    fn harm(&mut self, racks: &[String], load: &Load, stages: &mut Stages) -> Result<()> {
        let rack = racks.last().context("the demo needs three racks")?;
        announce(stages, &format!("kill the store of {rack}"), |stage| {
            self.heal(["kill-store", rack], load, stage)
        })?;
        announce(stages, &format!("switch {rack} off"), |stage| {
            let writes = self.change(["off", rack], |_| true, load, stage)?;
            say(&format!(
                "      the other racks have acknowledged {writes} writes\n\n{}\n",
                self.view()?
            ));
            Ok(())
        })?;
        announce(stages, &format!("switch {rack} on"), |stage| {
            self.heal(["on", rack], load, stage)
        })
    }

    /// Ignores the exit code of `status`, which reports the ring's health and not a failure of the
    /// command.
    fn view(&self) -> Result<String> {
        let status = self.command(&["status"]).output()?;
        Ok(String::from_utf8(status.stdout)?.trim_end().to_owned())
    }
}
