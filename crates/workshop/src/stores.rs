//! Releases of Redis and Valkey as programs of this machine, for the tests of the sidecar.

use std::fs;
use std::path::PathBuf;

use anyhow::{Context, Result};

use crate::image::{self, unpacked};
use crate::prebuilt::{self, Package, PackageSet, VALKEY};
use crate::stage::Stages;

/// The newest and the oldest supported release of each vendor.
const ENDS: &[PackageSet] = &[
    PackageSet {
        name: "redis",
        version: "8.8.0",
        packages: &[Package {
            file: "redis-server-8.8.0-h9a70dda_0.conda",
            digest: "5b3e688329464e616cb933e24486ddb267390a742d37a4a72be98ddf586f51a7",
        }],
    },
    PackageSet {
        name: "redis",
        version: "6.2.6",
        packages: &[Package {
            file: "redis-server-6.2.6-h28343ad_0.tar.bz2",
            digest: "ee982c33f084375641edf8b4c2beae6141905e3f7f15e8d74afab00b7d8bc090",
        }],
    },
    VALKEY,
    PackageSet {
        name: "valkey",
        version: "8.0.1",
        packages: &[Package {
            file: "v/valkey/valkey-tools_8.0.1+dfsg1-1~bpo12+1_amd64.deb",
            digest: "d2c2ea67642fa9571a07138b80ae52ebe566311c952aef25a39c1d5050697853",
        }],
    },
];

/// The releases between them that have a package.
const BETWEEN: &[PackageSet] = &[
    PackageSet {
        name: "redis",
        version: "7.0.12",
        packages: &[Package {
            file: "redis-server-7.0.12-h06160fa_0.conda",
            digest: "249629ac67a149179cb30bfa98802a61c2b8d6ed46e467c040bcc83f36401f60",
        }],
    },
    PackageSet {
        name: "redis",
        version: "7.2.11",
        packages: &[Package {
            file: "redis-server-7.2.11-h26f9b46_0.conda",
            digest: "b3c7deed195bd314ae452ba917863039351946188284667556ecdd102e2cf704",
        }],
    },
    PackageSet {
        name: "redis",
        version: "7.4.7",
        packages: &[Package {
            file: "redis-server-7.4.7-h35e630c_0.conda",
            digest: "c49d1f8c19a5f045bf7526825429fd94c520e2081c1246734301aeb2006aa6b6",
        }],
    },
    PackageSet {
        name: "redis",
        version: "8.6.2",
        packages: &[Package {
            file: "redis-server-8.6.2-h9a70dda_0.conda",
            digest: "b756b10e6af5d2a3dabd859709d5f5ab246f6023b846deb783790e52cd003626",
        }],
    },
    PackageSet {
        name: "valkey",
        version: "9.0.3",
        packages: &[Package {
            file: "valkey-server-9.0.3-h519b1b1_0.conda",
            digest: "46600b724d469a75efdcc1a001b50228167a5e6fb41fbfce5f693242d6b91e9a",
        }],
    },
];

/// The servers, each with a `redis-cli` beside it. They run with the libraries of the Redis image,
/// so nothing is installed. Other kinds of machines get the stores of the images.
pub fn servers(all: bool, stages: &mut Stages) -> Result<Vec<PathBuf>> {
    let of_images = image::stores(stages)?;
    let Some(redis) = of_images.first().filter(|_| prebuilt::run_here()) else {
        return Ok(of_images);
    };
    let root = redis.parent().context("an image has a directory")?;
    let mut servers = Vec::new();
    for release in ENDS.iter().chain(if all { BETWEEN } else { &[] }) {
        let (programs, name) = (release.ensure(stages)?, release.name);
        let binary = programs.join(format!("{name}-server"));
        if !binary.exists() {
            // Debian ships one binary; its file name selects the program.
            fs::hard_link(programs.join(format!("{name}-check-rdb")), &binary)?;
        }
        let directory = root.join(format!("{name}-{}", release.version));
        fs::create_dir_all(&directory)?;
        let server = directory.join(format!("{name}-server"));
        unpacked::wrap(&binary, root, &server)?;
        unpacked::wrap(
            &programs.join(format!("{name}-cli")),
            root,
            &directory.join(unpacked::CLIENT),
        )?;
        servers.push(server);
    }
    Ok(servers)
}
