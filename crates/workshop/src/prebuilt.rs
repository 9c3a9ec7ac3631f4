//! Downloads prebuilt programs from conda-forge, checks them against pinned digests, and caches
//! them.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, bail, ensure};

use crate::image::sha256_digits;
use crate::stage::{Stage, Stages};
use crate::tools::{self, NeededProgram, need};
use crate::{filesystem, process, workspace};

/// Where conda-forge publishes its packages for this kind of machine.
const CHANNEL: &str = "https://conda.anaconda.org/conda-forge/linux-64";

const CURL: NeededProgram = need("curl", "curl", "downloads programs");
/// The programs that are needed to unpack conda's two package formats, `.conda` and `.tar.bz2`.
const FOR_CONDA: [NeededProgram; 2] = [
    need("unzip", "unzip", "unpacks programs"),
    need("zstd", "zstd", "unpacks programs"),
];
const FOR_TAR: [NeededProgram; 1] = [need("bzip2", "bzip2", "unpacks programs")];

/// One conda package, pinned by the SHA-256 digest of its file.
pub(crate) struct Package {
    /// The file's name in the conda channel.
    pub(crate) file: &'static str,
    pub(crate) digest: &'static str,
}

/// Packages that are unpacked into one directory.
pub struct PackageSet {
    /// The first part of the directory's name in the cache.
    pub(crate) name: &'static str,
    pub(crate) version: &'static str,
    pub(crate) packages: &'static [Package],
}

/// The control plane, kubelet, kube-proxy and kubectl.
pub const KUBERNETES: PackageSet = PackageSet {
    name: "kubernetes",
    version: "1.34.3",
    packages: &[
        Package {
            file: "kubernetes-server-1.34.3-h6950dcc_0.conda",
            digest: "631a0431adb3dde7c9599b4dc0f8b8b2c53d2c7bb3b1dc558f66adef0024c907",
        },
        Package {
            file: "kubernetes-node-1.34.3-h6950dcc_0.conda",
            digest: "d1f62e267993e810823d9feecd9937b0295115d285a703e345630a9df4131c16",
        },
        KUBERNETES_CLIENT,
    ],
};

const KUBERNETES_CLIENT: Package = Package {
    file: "kubernetes-client-1.34.3-h6950dcc_0.conda",
    digest: "1d64241b9bc5bd6513094543b98e19ce80918b9df392cee6e001aebaafadcc8e",
};

/// kubectl alone, for the plugin's tests without a cluster.
pub const KUBECTL: PackageSet = PackageSet {
    name: "kubectl",
    version: KUBERNETES.version,
    packages: &[KUBERNETES_CLIENT],
};

/// etcd, the API server's database.
pub const ETCD: PackageSet = PackageSet {
    name: "etcd",
    version: "3.4.16",
    packages: &[Package {
        file: "etcd-3.4.16-ha8f183a_0.tar.bz2",
        digest: "0ecaf7feef2caa0eb0d9f7fb5054c40a54d269167020ec870f8697617361e8a4",
    }],
};

/// The cluster's DNS server, a statically linked program.
pub const COREDNS: PackageSet = PackageSet {
    name: "coredns",
    version: "1.8.4",
    packages: &[Package {
        file: "coredns-1.8.4-ha8f183a_0.tar.bz2",
        digest: "c08a38880c25d4e5ac2be81f308530d3be55a25b7ee6cbeea67552a449273c7e",
    }],
};

/// The client that installs charts.
pub const HELM: PackageSet = PackageSet {
    name: "helm",
    version: "4.2.0",
    packages: &[Package {
        file: "kubernetes-helm-4.2.0-h519d9b9_0.conda",
        digest: "3ffe57d53a8e727ac8c896efad0c2cd334bda2aa9d79332a0b63beccbbff693b",
    }],
};

/// The previous major version of Helm, with which the chart must work too.
pub const HELM_3: PackageSet = PackageSet {
    name: "helm",
    version: "3.19.0",
    packages: &[Package {
        file: "kubernetes-helm-3.19.0-h519d9b9_0.conda",
        digest: "fe3c66055645592d83f85603ad03392cb1df5fa205786f6b3dd5e8548009a899",
    }],
};

const VALKEY_SERVER: Package = Package {
    file: "valkey-server-9.1.0-h519b1b1_0.conda",
    digest: "0246587170f378baf8f72175e680b049abe39cf5ce412b6f1635fa12f93a1806",
};

/// The Valkey server. The libraries that it links are available in Debian too.
pub const VALKEY: PackageSet = PackageSet {
    name: "valkey",
    version: "9.1.0",
    packages: &[VALKEY_SERVER],
};

/// Valkey together with its own OpenSSL, so that it runs on every distribution with glibc.
pub(crate) const VALKEY_WITH_LIBRARIES: PackageSet = PackageSet {
    packages: &[
        VALKEY_SERVER,
        Package {
            file: "openssl-3.6.4-h781a0a9_0.conda",
            digest: "4747b2d6a8336f52343bceb8a1ebf41a9e6e665b9d2e3f989972de53a310599e",
        },
    ],
    ..VALKEY
};

/// Kvrocks, a disk-based store. Each of its programs has 450 MB of debug symbols.
pub(crate) const KVROCKS: PackageSet = PackageSet {
    name: "kvrocks",
    version: "2.14.0",
    packages: &[Package {
        file: "kvrocks-2.14.0-h6b71135_0.conda",
        digest: "70d9894c05b6e78d21dd9187c4cab3ecd1e4d7449594ad58acf392f720406b7a",
    }],
};

/// `SeaweedFS`, the S3 server that backups are tested against.
pub const SEAWEEDFS: PackageSet = PackageSet {
    name: "seaweedfs",
    version: "4.18",
    packages: &[Package {
        file: "seaweedfs-4.18-hfc2019e_0.conda",
        digest: "9267bfd6eaa3b3c0fd8278f28cca98b8f63c8593b1ab02b309aad26043445288",
    }],
};

/// The Go compiler, for a machine without one.
pub const GO: PackageSet = PackageSet {
    name: "go",
    version: "1.26.3",
    packages: &[Package {
        file: "go-1.26.3-h1a1113d_0.conda",
        digest: "79ca91d63d14f0eb151a6e3e199b880e277e8485083f7001321b6c3178f877da",
    }],
};

/// Signs releases and verifies them.
pub const COSIGN: PackageSet = PackageSet {
    name: "cosign",
    version: "3.0.4",
    packages: &[Package {
        file: "cosign-3.0.4-ha1ccbab_0.conda",
        digest: "047e710de2ebe65c847d811f9f9d8cc39fec1ecca160ef2d38522bd5e825793b",
    }],
};

/// Finds mistakes in GitHub's workflows.
pub const ACTIONLINT: PackageSet = PackageSet {
    name: "actionlint",
    version: "1.7.12",
    packages: &[Package {
        file: "actionlint-1.7.12-h8bc977c_0.conda",
        digest: "1fff5ee0d83045ef90104ca83f52b4c44feb4ab2036fc7903fe9733f50721209",
    }],
};

/// Finds insecure settings in GitHub's workflows.
pub const ZIZMOR: PackageSet = PackageSet {
    name: "zizmor",
    version: "1.23.1",
    packages: &[Package {
        file: "zizmor-1.23.1-hb17b654_0.conda",
        digest: "80188255dbd17fba8b2f2d84dd0f5fc67c3e4c62ea40618fb561f409488b8355",
    }],
};

/// Builds the manual into a site.
pub const MDBOOK: PackageSet = PackageSet {
    name: "mdbook",
    version: "0.5.2",
    packages: &[Package {
        file: "mdbook-0.5.2-hb17b654_0.conda",
        digest: "2657d098213214b835a905e8fadb4e07420e74743462e3fa8951c5b7cc6e1947",
    }],
};

/// Whether conda-forge's programs run on this kind of machine.
pub fn run_here() -> bool {
    cfg!(all(target_os = "linux", target_arch = "x86_64"))
}

/// The installed Go compiler, or else a downloaded compiler, for the module in `sources`.
pub(crate) fn go_compiler(sources: &Path, stage: &Stage) -> Result<PathBuf> {
    if let Some(installed) = process::find("go") {
        return Ok(installed);
    }
    let programs = GO.fetch(stage).with_context(|| {
        let module = sources.join("go.mod");
        format!(
            "Go is needed: install the version that {} names from https://go.dev/dl",
            module.display()
        )
    })?;
    Ok(programs.join("go"))
}

impl PackageSet {
    /// The version of all programs in this set of packages.
    pub fn version(&self) -> &'static str {
        self.version
    }

    /// The cache directory of the programs, which may not exist yet. Its name depends on
    /// the packages' digests.
    pub fn directory(&self) -> PathBuf {
        let digests: Vec<_> = self.packages.iter().map(|package| package.digest).collect();
        let digest = sha256_digits(digests.concat().as_bytes());
        let name = format!("{}-{}-{}", self.name, self.version, &digest[..8]);
        workspace::cache().join("finished").join(name).join("bin")
    }

    /// Downloads the programs unless the cache has them. The download is shown as its own step in
    /// the progress output.
    pub fn ensure(&self, stages: &mut Stages) -> Result<PathBuf> {
        if self.directory().is_dir() {
            return Ok(self.directory());
        }
        let name = format!("download {} {}", self.name, self.version);
        stages.run(&name, |stage| self.fetch(stage))
    }

    /// Downloads the programs unless the cache has them. The download is shown within `stage`, the
    /// current step of the progress output.
    pub fn fetch(&self, stage: &Stage) -> Result<PathBuf> {
        self.fetch_with(stage, |archive, into| unpack(archive, &[], into, stage))
    }

    /// Like [`fetch`](Self::fetch), but keeps only `program`, without its symbols, and returns its path.
    pub(crate) fn fetch_stripped(&self, program: &str, stage: &Stage) -> Result<PathBuf> {
        let member = format!("bin/{program}");
        let programs = self.fetch_with(stage, |archive, into| {
            tools::ensure(&[need("strip", "binutils", "shrinks programs")], stage)?;
            unpack(archive, &[&member], into, stage)?;
            process::run(Command::new("strip").arg(into.join(&member)), stage).map(drop)
        })?;
        Ok(programs.join(program))
    }

    fn fetch_with(
        &self,
        stage: &Stage,
        unpack: impl Fn(&Path, &Path) -> Result<()>,
    ) -> Result<PathBuf> {
        let programs = self.directory();
        if programs.is_dir() {
            return Ok(programs);
        }
        ensure!(
            run_here(),
            "conda-forge's {} is pinned for Linux on x86-64 only",
            self.name
        );
        tools::ensure(&[CURL], stage)?;
        let directory = programs.parent().context("programs have a directory")?;
        let _lock = workspace::lock(&format!("{}.lock", self.name), stage)?;
        // Check again, because another process may have downloaded the programs while we waited for
        // the lock.
        if programs.is_dir() {
            return Ok(programs);
        }
        let partial = directory.with_extension("partial");
        filesystem::empty_directory(&partial)?;
        for package in self.packages {
            let archive = partial.join(package.file);
            download(package, &archive, stage)?;
            unpack(&archive, &partial)?;
            fs::remove_file(&archive)?;
        }
        fs::rename(&partial, directory)
            .with_context(|| format!("naming {}", directory.display()))?;
        Ok(programs)
    }
}

fn download(package: &Package, to: &Path, stage: &Stage) -> Result<()> {
    let address = format!("{CHANNEL}/{}", package.file);
    stage.note(&format!("downloading {address}"));
    let mut curl = Command::new("curl");
    curl.args(["--fail", "--location", "--silent", "--show-error"])
        .args(["--retry", "3", "--connect-timeout", "20", "--output"]);
    process::run(curl.arg(to).arg(&address), stage).with_context(|| {
        format!("{address} cannot be downloaded: check the connection or the proxy, and try again")
    })?;
    verify(package, to)
}

/// Checks the file against its pinned digest, so that a modified file is never unpacked.
fn verify(package: &Package, file: &Path) -> Result<()> {
    let found = sha256_digits(&fs::read(file)?);
    if found != package.digest {
        bail!(
            "{} has the SHA-256 digest {found}, and {} is pinned: something between this machine \
             and conda-forge changes files",
            package.file,
            package.digest
        );
    }
    Ok(())
}

/// Unpacks `members` from a package, or all files if `members` is empty. The package's metadata is
/// not needed.
fn unpack(archive: &Path, members: &[&str], into: &Path, stage: &Stage) -> Result<()> {
    let mut tar = Command::new("tar");
    tar.arg("-x").arg("-C").arg(into).args(members);
    if archive.extension().is_some_and(|ending| ending == "conda") {
        tools::ensure(&FOR_CONDA, stage)?;
        // A `.conda` package is a zip file that holds one archive of files and one of metadata.
        let files = into.join("files.tar.zst");
        let mut unzip = Command::new("unzip");
        unzip.arg("-p").arg(archive).arg("pkg-*.tar.zst");
        let status = unzip
            .stdout(File::create(&files)?)
            .status()
            .context("starting unzip")?;
        ensure!(status.success(), "unzip: {} is damaged", archive.display());
        process::run(tar.arg("--zstd").arg("-f").arg(&files), stage)?;
        fs::remove_file(files)?;
    } else {
        tools::ensure(&FOR_TAR, stage)?;
        process::run(tar.arg("-j").arg("-f").arg(archive), stage)?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_changed_package_is_refused() {
        let file = std::env::temp_dir().join(format!("finished-{}", std::process::id()));
        fs::write(&file, "content").unwrap();
        let package = |digest| Package {
            file: "x.conda",
            digest,
        };
        verify(
            &package("ed7002b439e9ac845f22357d822bac1444730fbdb6016d3ec9432297b9ec9f73"),
            &file,
        )
        .unwrap();
        let error = verify(&package(ETCD.packages[0].digest), &file).unwrap_err();
        assert!(error.to_string().contains("x.conda"), "{error}");
        fs::remove_file(file).unwrap();
    }

    #[test]
    fn other_packages_have_another_directory() {
        assert_ne!(ETCD.directory(), COREDNS.directory());
        assert!(ETCD.directory().ends_with("bin"));
        for programs in [
            KUBERNETES, ETCD, COREDNS, HELM, HELM_3, VALKEY, SEAWEEDFS, GO, COSIGN, ACTIONLINT,
            ZIZMOR, MDBOOK, KVROCKS,
        ] {
            for package in programs.packages {
                assert!(package.file.contains(programs.version), "{}", package.file);
                assert_eq!(package.digest.len(), 64, "{}", package.file);
            }
        }
    }
}
