//! Generates the image's software bill of materials (SBOM), as `CycloneDX` 1.6. The SBOM contains
//! no timestamp, so it is reproducible.
//!
//! A scanner of the finished image cannot see the C library and the standard library, because the
//! binaries are static. Only the build knows their versions.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result};
use serde_json::{Value, json};

use super::auditable::{self, ListedCrate};
use super::{NAME, VERSION};
use crate::{image, process};

/// The ID (`bom-ref`) by which the SBOM refers to the image itself.
const IMAGE: &str = "image";

/// Maps a crate's package URL to a property of the crate, such as its licence or its checksum.
type ByCrate = BTreeMap<String, String>;

/// The SBOM's components, and the dependencies of each. Both maps are keyed by the component's ID
/// (`bom-ref`).
#[derive(Default)]
struct Inventory {
    components: BTreeMap<String, Value>,
    dependencies: BTreeMap<String, BTreeSet<String>>,
}

/// Returns the SBOM of the image with `digest`. The image contains `binaries`, which were built
/// from the workspace in `source`.
pub(super) fn describe(source: &Path, binaries: &[PathBuf], digest: &str) -> Result<Value> {
    let licences = licences(source)?;
    let checksums = checksums(&fs::read_to_string(source.join("Cargo.lock"))?);
    let linked = [standard_library()?, c_library("libc.a")?, gcc_library()?];
    let mut inventory = Inventory::default();
    let authorities = debian_package(Path::new(image::PUBLIC_AUTHORITIES), "data")?;
    inventory.add(IMAGE, authorities);
    for binary in binaries {
        let content = fs::read(binary)?;
        let name = binary.file_name().unwrap_or_default().to_string_lossy();
        let path = format!("/usr/local/bin/{name}");
        let program = json!({
            "type": "application", "bom-ref": path, "name": name, "version": VERSION,
            "hashes": hashes(&image::sha256_digits(&content)),
        });
        inventory.add(IMAGE, program);
        for library in &linked {
            inventory.add(&path, library.clone());
        }
        let crates = auditable::read(&content).with_context(|| binary.display().to_string())?;
        inventory.add_crates(&path, &crates, &licences, &checksums);
    }
    let compiler = process::read(Command::new("cc").arg("--version"))?;
    Ok(inventory.document(digest, compiler.lines().next().unwrap_or_default()))
}

impl Inventory {
    fn add(&mut self, user: &str, component: Value) {
        let reference = component["bom-ref"].as_str().unwrap_or_default().to_owned();
        self.depend(user, reference.clone());
        self.components.insert(reference, component);
    }

    fn depend(&mut self, user: &str, dependency: String) {
        self.dependencies
            .entry(user.to_owned())
            .or_default()
            .insert(dependency);
    }

    fn add_crates(
        &mut self,
        binary: &str,
        list: &[ListedCrate],
        licences: &ByCrate,
        checksums: &ByCrate,
    ) {
        let url_of = |listed: &ListedCrate| crate_url(&listed.name, &listed.version);
        for listed in list {
            let url = url_of(listed);
            let component = self.components.entry(url.clone()).or_insert_with(|| {
                json!({
                    "type": "library", "bom-ref": url, "name": listed.name,
                    "version": listed.version, "scope": "excluded",
                })
            });
            // A crate is required if any binary links it, even if another binary uses it only at
            // build time.
            if listed.kind.as_deref() != Some("build") {
                component["scope"] = json!("required");
            }
            // Our own crates get no package URL, because it could refer to somebody else's crate of
            // the same name on crates.io.
            if listed.source == "crates.io" {
                component["purl"] = json!(url);
            }
            if let Some(licence) = licences.get(&url) {
                component["licenses"] = json!([{"expression": licence}]);
            }
            if let Some(checksum) = checksums.get(&url) {
                component["hashes"] = hashes(checksum);
            }
            for used in listed.dependencies.iter().filter_map(|it| list.get(*it)) {
                self.depend(&url, url_of(used));
            }
            if listed.root {
                self.depend(binary, url);
            }
        }
    }

    fn document(&self, digest: &str, c_compiler: &str) -> Value {
        let digits = digest.trim_start_matches("sha256:");
        let architecture = image::architecture();
        let dependencies: Vec<_> = self
            .dependencies
            .iter()
            .map(|(user, used)| json!({"ref": user, "dependsOn": used}))
            .collect();
        json!({
            "bomFormat": "CycloneDX",
            "specVersion": "1.6",
            "serialNumber": serial_number(digits),
            "version": 1,
            "metadata": {
                "component": {
                    "type": "container", "bom-ref": IMAGE, "name": NAME, "version": VERSION,
                    "purl": format!("pkg:oci/{NAME}@sha256%3A{digits}?arch={architecture}"),
                    "hashes": hashes(digits),
                    "licenses": [{"expression": env!("CARGO_PKG_LICENSE")}],
                },
                "tools": {"components": [{"type": "application", "name": "cc", "version": c_compiler}]},
            },
            "components": self.components.values().collect::<Vec<_>>(),
            "dependencies": dependencies,
        })
    }
}

/// Derives the SBOM's serial number from the hex digits of the image's digest. The result is a UUID
/// of version 8, which allows custom content.
fn serial_number(digits: &str) -> String {
    let part = |start: usize, length: usize| &digits[start..start + length];
    format!(
        "urn:uuid:{}-{}-8{}-8{}-{}",
        part(0, 8),
        part(8, 4),
        part(12, 3),
        part(15, 3),
        part(18, 12)
    )
}

fn hashes(digits: &str) -> Value {
    json!([{"alg": "SHA-256", "content": digits}])
}

fn crate_url(name: &str, version: &str) -> String {
    format!("pkg:cargo/{name}@{}", encoded(version))
}

/// Percent-encodes a version for a package URL.
fn encoded(version: &str) -> String {
    version.replace('+', "%2B").replace(':', "%3A")
}

fn licences(source: &Path) -> Result<ByCrate> {
    let mut cargo = process::cargo();
    cargo
        .current_dir(source)
        .args(["metadata", "--locked", "--format-version", "1"]);
    let metadata: Value = serde_json::from_str(&process::read(&mut cargo)?)?;
    let packages = metadata["packages"].as_array().into_iter().flatten();
    let licences = packages.filter_map(|package| {
        let url = crate_url(package["name"].as_str()?, package["version"].as_str()?);
        // Replace the slash with `OR`, because old crates write `MIT/Apache-2.0`, which is not a
        // valid SPDX expression.
        let choices: Vec<_> = package["license"]
            .as_str()?
            .split('/')
            .map(str::trim)
            .collect();
        Some((url, choices.join(" OR ")))
    });
    Ok(licences.collect())
}

/// Reads the checksums of the downloaded crates from the text of Cargo.lock, the only place that
/// has them.
fn checksums(lock: &str) -> ByCrate {
    let checksums = lock.split("[[package]]").filter_map(|package| {
        let field = |name: &str| {
            let mut lines = package.lines();
            lines.find_map(|it| {
                it.strip_prefix(name)?
                    .strip_prefix(" = \"")?
                    .strip_suffix('"')
            })
        };
        let url = crate_url(field("name")?, field("version")?);
        Some((url, field("checksum")?.to_owned()))
    });
    checksums.collect()
}

fn standard_library() -> Result<Value> {
    let said = image::rustc(&["--version"])?;
    let version = said.split(' ').nth(1).context("rustc tells no version")?;
    let url = format!("pkg:github/rust-lang/rust@{version}#library");
    Ok(json!({
        "type": "library", "bom-ref": url, "purl": url, "name": "rust-std", "version": version,
        "licenses": [{"expression": "MIT OR Apache-2.0"}],
    }))
}

/// Returns the SBOM component for the Debian package of the static library `name`, which the C
/// compiler links into each binary.
fn c_library(name: &str) -> Result<Value> {
    let file = process::read(Command::new("cc").arg(format!("-print-file-name={name}")))?;
    debian_package(&fs::canonicalize(file.trim())?, "library")
}

/// Returns the SBOM component for libgcc. If GCC is newer than the distribution's own, libgcc
/// belongs to no Debian package, and is identified by its version alone.
fn gcc_library() -> Result<Value> {
    c_library("libgcc.a").or_else(|_| {
        let said = process::read(Command::new("cc").arg("-dumpfullversion"))?;
        let version = said.trim();
        let url = format!("pkg:generic/libgcc@{version}");
        Ok(json!({
            "type": "library", "bom-ref": url, "purl": url, "name": "libgcc", "version": version,
            "licenses": [{"expression": "GPL-3.0-or-later WITH GCC-exception-3.1"}],
        }))
    })
}

/// Returns the SBOM component for the installed Debian package that owns `file`.
fn debian_package(file: &Path, kind: &str) -> Result<Value> {
    let owner =
        process::read(Command::new("dpkg-query").arg("--search").arg(file)).with_context(|| {
            format!(
                "{} is in no package: build releases on Debian or Ubuntu",
                file.display()
            )
        })?;
    let owner = owner.split(": ").next().unwrap_or_default();
    let format = "--showformat=${Package} ${Version} ${Architecture} ${source:Package}";
    let shown = process::read(Command::new("dpkg-query").args(["--show", format, owner]))?;
    let [name, version, architecture, upstream] = shown.split(' ').collect::<Vec<_>>()[..] else {
        anyhow::bail!("dpkg-query describes {owner} as `{shown}`");
    };
    let system = fs::read_to_string("/etc/os-release")?;
    let field = |name| {
        let value = system.lines().find_map(|line| line.strip_prefix(name));
        value.unwrap_or_default().trim_matches('"')
    };
    let (vendor, release) = (field("ID="), field("VERSION_ID="));
    let url = format!(
        "pkg:deb/{vendor}/{name}@{}?arch={architecture}&distro={vendor}-{release}&upstream={upstream}",
        encoded(version)
    );
    Ok(json!({"type": kind, "bom-ref": url, "purl": url, "name": name, "version": version}))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_crate_that_one_binary_links_is_required_and_has_its_checksum() {
        let list = |kind: Option<&str>| -> Vec<ListedCrate> {
            let list = json!([
                {"name": "ours", "version": "1.0.0", "source": "local", "root": true, "dependencies": [1, 2]},
                {"name": "zstd", "version": "2.0.0+c", "source": "crates.io", "kind": kind},
                {"name": "cc", "version": "1.0.0", "source": "crates.io", "kind": "build"},
            ]);
            serde_json::from_value(list).unwrap()
        };
        let lock = "[[package]]\nname = \"ours\"\nversion = \"1.0.0\"\n\n\
                    [[package]]\nname = \"zstd\"\nversion = \"2.0.0+c\"\nchecksum = \"ab\"\n";
        let mut inventory = Inventory::default();
        for (binary, kind) in [("a", None), ("b", Some("build"))] {
            inventory.add_crates(binary, &list(kind), &ByCrate::new(), &checksums(lock));
        }
        let [cc, ours, zstd] = inventory.components.values().collect::<Vec<_>>()[..] else {
            panic!("each crate is listed once");
        };
        assert_eq!([&cc["scope"], &zstd["scope"]], ["excluded", "required"]);
        assert_eq!(zstd["purl"], "pkg:cargo/zstd@2.0.0%2Bc");
        assert_eq!(zstd["hashes"], hashes("ab"));
        assert!(ours["purl"].is_null() && ours["hashes"].is_null());
        assert!(inventory.dependencies["b"].contains("pkg:cargo/ours@1.0.0"));
        assert_eq!(inventory.dependencies["pkg:cargo/ours@1.0.0"].len(), 2);
    }
}
