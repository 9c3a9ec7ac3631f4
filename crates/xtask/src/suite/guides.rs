//! Runs the commands of the manual's introductory pages as a reader would: outside the checkout,
//! and with only the packaged chart, the image archive or the installed programs.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use workshop::stores;

use super::page_script::PageScript;
use crate::cluster::RunningCluster;
use crate::stage::{Stage, Stages};
use crate::{filesystem, image, process, workspace};

const KUBERNETES_PAGES: [&str; 2] = ["README.md", "docs/guides/first-ring.md"];
pub(super) const PLAIN_PAGES: [&str; 2] =
    ["docs/guides/local-ring.md", "docs/guides/plain-machines.md"];

/// The timeout for running the commands of one page of the manual. Without it, a wait loop in those
/// commands would run for ever if a ring fails.
const PAGE_TIMEOUT: &str = "6m";

/// The command prefix that runs a page's commands in their own PID namespace. The kernel then kills
/// their background jobs when the script exits.
const OWN_PROCESSES: [&str; 5] = ["unshare", "--pid", "--fork", "--kill-child", "--mount-proc"];

/// The pages that are run on a cluster: the README, and in a long run the first guide too.
pub(super) fn kubernetes_pages(is_long: bool) -> &'static [&'static str] {
    &KUBERNETES_PAGES[..=usize::from(is_long)]
}

/// Runs a page's commands on a cluster that has our image and no operator.
pub(super) fn on_kubernetes(
    page: &str,
    cluster: &RunningCluster,
    helm: &Path,
    stage: &Stage,
) -> Result<()> {
    let reader = Reader::new(page)?;
    let server =
        image::unpack("redis", "redis-server").context("the image of Redis is missing")??;
    reader.give("redis-cli", &server.with_file_name("redis-cli"))?;
    reader.give("kubectl", &cluster.kubectl)?;
    reader.give("helm", helm)?;
    let mut package = Command::new(helm);
    package.arg("package").current_dir(&reader.home);
    process::run(
        package.arg(workspace::root().join("charts/dynomite-operator")),
        stage,
    )?;
    let chart = concat!("dynomite-operator-", env!("CARGO_PKG_VERSION"), ".tgz");
    let (repository, tag) = image::OURS
        .rsplit_once(':')
        .context("the image has no tag")?;
    // Run in the cluster's network namespace, so that a forwarded port cannot collide with a port
    // of this machine.
    let mut network = cluster.command("env")?;
    network
        .env("CHART", reader.home.join(chart))
        .env("IMAGE_REPOSITORY", repository)
        .env("IMAGE_TAG", tag);
    reader.follow(network, &OWN_PROCESSES, stage)
}

/// Runs the commands of a page that needs no Kubernetes, with our programs from the directory
/// `programs`.
pub(super) fn on_plain_machine(page: &str, programs: &Path, stages: &mut Stages) -> Result<()> {
    let store = stores::plain(stages)?;
    let reader = Reader::new(page)?;
    for name in ["dynomite", "dynomite-local", "dynomite-sidecar"] {
        reader.give(name, &programs.join(name))?;
    }
    reader.give("redis-server", &store.server)?;
    reader.give("redis-cli", &store.client)?;
    stages.run(page, |stage| {
        if process::succeeds(own_network().args(OWN_PROCESSES).arg("true")).unwrap_or(false) {
            return reader.follow(own_network(), &OWN_PROCESSES, stage);
        }
        stage.note("without namespaces, the page uses this machine's own ports from 8080 to 8443");
        reader.follow(Command::new("env"), &[], stage)
    })
}

/// Returns a command that runs its arguments in a new network namespace, where all ports are free.
/// Most distributions let every user create such a namespace.
fn own_network() -> Command {
    let mut network = Command::new("unshare");
    network.args(["--map-root-user", "--net", "sh", "-c"]);
    network.arg(r#""$0" link set lo up && exec "$@""#);
    network.arg(process::find("ip").unwrap_or_default());
    network
}

/// Simulates a user who runs the commands of one page of the manual, in a temporary home directory.
struct Reader {
    script: PageScript,
    home: PathBuf,
}

impl Reader {
    fn new(page: &str) -> Result<Self> {
        let page = workspace::root().join(page);
        let name = page.file_stem().unwrap_or_default().display();
        let reader = Self {
            script: PageScript::parse(&filesystem::read_text(&page)?)?,
            home: std::env::temp_dir().join(format!("dynomite-{name}-{}", std::process::id())),
        };
        for directory in ["bin", "work"] {
            filesystem::empty_directory(&reader.home.join(directory))?;
        }
        Ok(reader)
    }

    /// Makes `program` available as `name` on the simulated user's `PATH`.
    fn give(&self, name: &str, program: &Path) -> Result<()> {
        symlink(program, self.home.join("bin").join(name))
            .with_context(|| format!("linking to {}", program.display()))
    }

    /// Runs the page's script. `network` and `processes` are wrapper commands, which put the script
    /// into a network namespace and a PID namespace.
    fn follow(self, mut network: Command, processes: &[&str], stage: &Stage) -> Result<()> {
        let script = self.home.join("page.sh");
        fs::write(&script, self.script.text())?;
        let path = std::env::var("PATH").unwrap_or_default();
        network
            .args([
                "timeout",
                "--foreground",
                "--verbose",
                "--kill-after=10s",
                PAGE_TIMEOUT,
            ])
            .args(processes)
            .arg("bash")
            .arg(script)
            .current_dir(self.home.join("work"))
            .env("HOME", &self.home)
            .env("PATH", format!("{}/bin:{path}", self.home.display()));
        let output = process::capture(&mut network, stage)?;
        ensure!(
            output.success,
            "a command failed, and its files are in {}:\n{}",
            self.home.display(),
            output.tail()
        );
        self.script.check(&output.text)?;
        filesystem::remove_directory(&self.home)
    }
}
