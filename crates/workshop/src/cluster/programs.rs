//! Provides the test cluster's programs, such as Kubernetes and etcd. They are either downloaded
//! prebuilt, or built in their newest version from Go modules, once per machine.

use std::fs;
use std::io::{BufRead, BufReader};
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::Stdio;

use anyhow::{Context, Result, bail, ensure};
use clap::ValueEnum;

use crate::image::sha256_digits;
use crate::stage::{Stage, Stages};
use crate::{filesystem, prebuilt, process, workspace};

/// How many lines of a failed build are shown.
const SHOWN_LINES: usize = 20;

/// One Go module and what is built from it.
struct Module {
    /// The name of the module's folder, and of the program that is built from it.
    name: &'static str,
    /// The package argument for `go build`.
    package: &'static str,
    /// The dependency whose version in `go.mod` becomes the program's version.
    versioned: Option<&'static str>,
    /// Returns the linker flags that embed that version in the program.
    link: fn(&str) -> String,
    /// Whether to compile with optimisation. A program that does little work is compiled without
    /// it, to shorten the build.
    optimised: bool,
    /// The names of symbolic links to the program. The name by which it is started selects the
    /// Kubernetes component.
    names: &'static [&'static str],
    /// A description of the program, which is shown to the user during the build.
    purpose: &'static str,
}

const KUBERNETES: Module = Module {
    name: "kubernetes",
    package: ".",
    versioned: Some("k8s.io/kubernetes"),
    link: kubernetes_version,
    optimised: true,
    names: &[
        "kube-apiserver",
        "kube-controller-manager",
        "kube-scheduler",
        "kube-proxy",
        "kubelet",
        "kubectl",
    ],
    purpose: "Kubernetes itself, about 5 to 8 minutes on two cores, once per machine",
};

const ETCD: Module = Module {
    name: "etcd",
    package: ".",
    versioned: None,
    link: no_version,
    optimised: true,
    names: &[],
    purpose: "the API server's store, about a minute",
};

const COREDNS: Module = Module {
    name: "coredns",
    package: ".",
    versioned: None,
    link: no_version,
    optimised: true,
    names: &[],
    purpose: "the cluster's name server, about a minute",
};

const HELM: Module = Module {
    name: "helm",
    package: "helm.sh/helm/v4/cmd/helm",
    versioned: Some("helm.sh/helm/v4"),
    link: helm_version,
    optimised: true,
    names: &[],
    purpose: "the client that installs charts, about two minutes",
};

const POLICIES: Module = Module {
    name: "policies",
    package: ".",
    versioned: None,
    link: no_version,
    optimised: false,
    names: &[],
    purpose: "the enforcer of network policies, about a minute",
};

fn no_version(_version: &str) -> String {
    String::new()
}

/// The linker flags for Kubernetes. Without them the API server reports a placeholder as its
/// version, which neither helm nor kubectl can parse.
fn kubernetes_version(version: &str) -> String {
    let mut numbers = version.trim_start_matches('v').split('.');
    let (major, minor) = (
        numbers.next().unwrap_or_default(),
        numbers.next().unwrap_or_default(),
    );
    ["component-base/version", "client-go/pkg/version"]
        .map(|package| {
            format!(
                " -X k8s.io/{package}.gitVersion={version} -X k8s.io/{package}.gitMajor={major} \
                 -X k8s.io/{package}.gitMinor={minor} -X k8s.io/{package}.gitTreeState=clean"
            )
        })
        .concat()
}

fn helm_version(version: &str) -> String {
    format!(" -X helm.sh/helm/v4/internal/version.version={version}")
}

/// The Kubernetes release that the embedded cluster runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum KubernetesRelease {
    /// Prebuilt programs of a supported version, downloaded in seconds.
    Finished,
    /// The newest version, compiled from Go modules in a quarter of an hour.
    Newest,
}

impl Default for KubernetesRelease {
    /// Prebuilt programs, if there are any for this platform.
    fn default() -> Self {
        if prebuilt::run_here() {
            Self::Finished
        } else {
            Self::Newest
        }
    }
}

impl KubernetesRelease {
    /// The release's name on the command line.
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Finished => "finished",
            Self::Newest => "newest",
        }
    }
}

/// The paths of the programs that the test cluster runs.
#[derive(Clone, Debug)]
pub(super) struct Programs {
    /// The directory with the control plane's programs, kubelet and kubectl.
    kubernetes: PathBuf,
    pub(super) etcd: PathBuf,
    /// The statically linked `CoreDNS` binary.
    pub(super) coredns: PathBuf,
    /// The statically linked pause program, which keeps a pod's namespaces alive.
    pub(super) pause: PathBuf,
}

impl Programs {
    /// Downloads or builds the programs that are not in the cache yet.
    pub(super) fn ensure(release: KubernetesRelease, stages: &mut Stages) -> Result<Self> {
        let [kubernetes, etcd, coredns] = match release {
            KubernetesRelease::Finished => [
                prebuilt::KUBERNETES.ensure(stages)?,
                prebuilt::ETCD.ensure(stages)?,
                prebuilt::COREDNS.ensure(stages)?,
            ],
            KubernetesRelease::Newest => [
                ensure_built(&KUBERNETES, stages)?,
                ensure_built(&ETCD, stages)?,
                ensure_built(&COREDNS, stages)?,
            ],
        };
        Self::of(kubernetes, &etcd, &coredns)
    }

    /// Returns the programs in the cache, and fails if some are missing.
    pub(super) fn cached(release: KubernetesRelease) -> Result<Self> {
        let [kubernetes, etcd, coredns] = match release {
            KubernetesRelease::Finished => {
                [prebuilt::KUBERNETES, prebuilt::ETCD, prebuilt::COREDNS]
                    .map(|programs| programs.directory())
            }
            KubernetesRelease::Newest => [
                destination(&KUBERNETES, &flags(&KUBERNETES)?)?,
                destination(&ETCD, &flags(&ETCD)?)?,
                destination(&COREDNS, &flags(&COREDNS)?)?,
            ],
        };
        for directory in [&kubernetes, &etcd, &coredns] {
            ensure!(
                directory.is_dir(),
                "there is no {}: run `cargo xtask cluster up`",
                directory.display()
            );
        }
        Self::of(kubernetes, &etcd, &coredns)
    }

    fn of(kubernetes: PathBuf, etcd: &Path, coredns: &Path) -> Result<Self> {
        Ok(Self {
            kubernetes,
            etcd: etcd.join("etcd"),
            coredns: coredns.join("coredns"),
            pause: process::find("catatonit").context("catatonit is not installed")?,
        })
    }

    pub(super) fn kubernetes(&self, name: &str) -> PathBuf {
        self.kubernetes.join(name)
    }
}

/// A kubectl of the cluster's version.
pub(super) fn kubectl(release: KubernetesRelease, stages: &mut Stages) -> Result<PathBuf> {
    let programs = match release {
        KubernetesRelease::Finished => prebuilt::KUBERNETES.ensure(stages)?,
        KubernetesRelease::Newest => ensure_built(&KUBERNETES, stages)?,
    };
    Ok(programs.join("kubectl"))
}

/// Returns the path of helm, which is downloaded or built on first use.
pub fn helm(stages: &mut Stages) -> Result<PathBuf> {
    let programs = match KubernetesRelease::default() {
        KubernetesRelease::Finished => prebuilt::HELM.ensure(stages)?,
        KubernetesRelease::Newest => ensure_built(&HELM, stages)?,
    };
    Ok(programs.join("helm"))
}

/// Builds the program that enforces network policies, unless the cache has it.
pub(super) fn build_enforcer(stages: &mut Stages) -> Result<()> {
    ensure_built(&POLICIES, stages).map(drop)
}

pub(super) fn enforcer() -> Result<PathBuf> {
    Ok(destination(&POLICIES, &flags(&POLICIES)?)?.join(POLICIES.name))
}

fn sources(module: &Module) -> PathBuf {
    workspace::root().join("tests/cluster/go").join(module.name)
}

/// Builds a module unless the cache has it, and returns the directory with its programs.
fn ensure_built(module: &Module, stages: &mut Stages) -> Result<PathBuf> {
    let flags = flags(module)?;
    let directory = destination(module, &flags)?;
    if directory.is_dir() {
        return Ok(directory);
    }
    stages.run(&format!("building {}", module.name), |stage| {
        stage.note(module.purpose);
        let _lock = workspace::lock("lock", stage)?;
        // Check again, because another process may have built the program while we waited for the
        // lock.
        if !directory.is_dir() {
            build(module, &flags, &directory, stage)?;
        }
        Ok(())
    })?;
    Ok(directory)
}

/// Builds in a temporary directory and then renames it, so that an interrupted build is not
/// mistaken for a complete one.
fn build(module: &Module, flags: &[String], directory: &Path, stage: &Stage) -> Result<()> {
    let toolchain = prebuilt::go_compiler(&sources(module), stage)?;
    let partial = directory.with_extension("partial");
    filesystem::empty_directory(&partial)?;
    let total = count_packages(&toolchain, module)?;
    let mut go = process::go(&toolchain, &sources(module));
    go.arg("build")
        .arg("-v")
        .args(flags)
        .arg("-o")
        .arg(partial.join(module.name))
        .arg(module.package)
        .stdout(Stdio::null())
        .stderr(Stdio::piped());
    let mut child = go.spawn().context("starting go")?;
    let mut last = std::collections::VecDeque::new();
    let mut compiled = 0;
    for line in BufReader::new(child.stderr.take().context("go's output")?).lines() {
        let line = line?;
        if !line.starts_with("go: ") {
            compiled += 1;
            stage.progress(compiled.min(total), total);
        }
        if last.len() == SHOWN_LINES {
            last.pop_front();
        }
        last.push_back(line);
    }
    if !child.wait()?.success() {
        bail!(
            "go could not build {}:\n{}",
            module.name,
            Vec::from(last).join("\n")
        );
    }
    for name in module.names {
        symlink(module.name, partial.join(name))?;
    }
    fs::rename(&partial, directory).with_context(|| format!("naming {}", directory.display()))
}

/// Counts the packages that the program consists of, as the length of the progress bar.
fn count_packages(compiler: &Path, module: &Module) -> Result<u64> {
    let output = process::go(compiler, &sources(module))
        .args(["list", "-deps", module.package])
        .stderr(Stdio::inherit())
        .output()
        .context("starting go")?;
    ensure!(
        output.status.success(),
        "go could not resolve the packages of {}",
        module.name
    );
    Ok(String::from_utf8_lossy(&output.stdout).lines().count() as u64)
}

fn flags(module: &Module) -> Result<Vec<String>> {
    let version = match module.versioned {
        Some(dependency) => required_version(module, dependency)?,
        None => String::new(),
    };
    let mut flags = vec![
        "-trimpath".to_owned(),
        format!("-ldflags=-s -w{}", (module.link)(&version)),
    ];
    if !module.optimised {
        flags.push("-gcflags=all=-N -l -dwarf=false".to_owned());
    }
    Ok(flags)
}

/// The version of a dependency that the module's `go.mod` asks for.
fn required_version(module: &Module, dependency: &str) -> Result<String> {
    let path = sources(module).join("go.mod");
    let text = filesystem::read_text(&path)?;
    text.lines()
        .map(|line| line.trim_start().trim_start_matches("require "))
        .find_map(|line| line.strip_prefix(dependency)?.strip_prefix(' '))
        .and_then(|version| version.split_whitespace().next())
        .map(str::to_owned)
        .with_context(|| format!("{} does not require {dependency}", path.display()))
}

/// The cache directory for this exact build of the program. Its name contains a digest of all build
/// inputs.
fn destination(module: &Module, flags: &[String]) -> Result<PathBuf> {
    let mut inputs = Vec::new();
    for file in filesystem::list(&sources(module))? {
        inputs.extend(file.file_name().unwrap_or_default().as_encoded_bytes());
        inputs.extend(filesystem::read(&file)?);
    }
    for part in flags.iter().map(String::as_str).chain([
        module.package,
        std::env::consts::ARCH,
        &module.names.join(","),
    ]) {
        inputs.extend(part.bytes().chain([0]));
    }
    let hex = &sha256_digits(&inputs)[..16];
    let programs = workspace::cache().join("bin");
    Ok(programs.join(format!("{}-{hex}", module.name)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn versions_come_from_the_committed_modules() {
        let version = required_version(&KUBERNETES, "k8s.io/kubernetes").unwrap();
        assert!(version.starts_with("v1."), "{version}");
        let flags = kubernetes_version("v1.36.3");
        assert!(
            flags.contains("component-base/version.gitMinor=36"),
            "{flags}"
        );
        assert!(
            required_version(&HELM, "helm.sh/helm/v4")
                .unwrap()
                .starts_with("v4.")
        );
    }

    #[test]
    fn other_flags_are_another_program() {
        let plain = destination(&ETCD, &[]).unwrap();
        assert_eq!(plain, destination(&ETCD, &[]).unwrap());
        assert_ne!(plain, destination(&ETCD, &["-race".to_owned()]).unwrap());
    }
}
