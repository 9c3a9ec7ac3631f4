//! Reads a binary's loader, its libraries, and the crates it was built from.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, bail, ensure};

use super::tree::Tree;
use crate::{filesystem, process};

/// The type of the ELF program header that holds the loader's path. Only dynamically linked
/// programs have it.
const PT_INTERP: u32 = 3;

/// The path of the dynamic loader of a 64-bit little-endian ELF file, or `None` if it is statically
/// linked.
pub fn interpreter(content: &[u8]) -> Result<Option<String>> {
    ensure!(
        content.starts_with(b"\x7fELF\x02\x01"),
        "not a 64-bit little-endian ELF file"
    );
    let table = number(content, 32, 8)?;
    let size = number(content, 54, 2)?;
    let count = number(content, 56, 2)?;
    for index in 0..count {
        let header = table + index * size;
        if number(content, header, 4)? == PT_INTERP as usize {
            let start = number(content, header + 8, 8)?;
            let length = number(content, header + 32, 8)?;
            let name = content
                .get(start..start + length)
                .context("the loader's name lies outside the file")?;
            let name = String::from_utf8_lossy(name);
            return Ok(Some(name.trim_end_matches('\0').to_owned()));
        }
    }
    Ok(None)
}

/// The JSON document that cargo-auditable put into a binary, if there is one.
pub fn dependency_list(content: &[u8]) -> Result<Option<String>> {
    let (table, size) = (number(content, 40, 8)?, number(content, 58, 2)?);
    let section = |index: usize| {
        let header = table + index * size;
        let start = number(content, header + 24, 8)?;
        let length = number(content, header + 32, 8)?;
        let bytes = content.get(start..start + length);
        bytes.context("a section lies outside the file")
    };
    let names = section(number(content, 62, 2)?)?;
    for index in 0..number(content, 60, 2)? {
        let name = names.get(number(content, table + index * size, 4)?..);
        if name.is_some_and(|name| name.starts_with(b".dep-v0\0")) {
            let unpacked = flate2::read::ZlibDecoder::new(section(index)?);
            return Ok(Some(std::io::read_to_string(unpacked)?));
        }
    }
    Ok(None)
}

/// Reads `width` bytes at `offset` as a little-endian number.
fn number(content: &[u8], offset: usize, width: usize) -> Result<usize> {
    let bytes = content
        .get(offset..offset + width)
        .context("the ELF file is cut short")?;
    let value = bytes
        .iter()
        .rev()
        .fold(0_u64, |value, &byte| (value << 8) | u64::from(byte));
    Ok(usize::try_from(value)?)
}

/// Copies a program into `directory` without its symbols, so that the cluster's nodes have less to
/// unpack from its image.
pub(super) fn stripped(program: &Path, directory: &Path) -> Result<PathBuf> {
    std::fs::create_dir_all(directory)?;
    let copy = directory.join(program.file_name().context("a program has a name")?);
    process::read(Command::new("strip").arg("-o").arg(&copy).arg(program))?;
    Ok(copy)
}

/// Fails unless the program at `path` is statically linked, so that it can run in an empty image.
pub fn ensure_static(path: &Path) -> Result<()> {
    let content = filesystem::read(path)?;
    match interpreter(&content).with_context(|| path.display().to_string())? {
        None => Ok(()),
        Some(loader) => bail!(
            "{} is dynamic (it asks for {loader}) and would not start in the image",
            path.display()
        ),
    }
}

/// Adds the libraries and the loader of the host's `binary` to `tree`. All libraries go into the C
/// library's directory, because the image has no `ld.so.cache` that would point to other
/// directories, such as that of a newer GCC.
pub fn add_libraries(tree: &mut Tree, binary: &Path) -> Result<()> {
    let content = filesystem::read(binary)?;
    let Some(loader) = interpreter(&content)? else {
        return Ok(());
    };
    let listing = process::read(Command::new(&loader).arg("--list").arg(binary))?;
    let libraries = libraries(&listing)?;
    let libc = libraries.iter().find(|it| it.ends_with("libc.so.6"));
    for library in &libraries {
        let name = library.file_name().context("a library has a name")?;
        let path = libc.unwrap_or(library).with_file_name(name);
        tree.add_copy(&path.display().to_string(), library)?;
    }
    tree.add_copy(&loader, Path::new(&loader))
}

/// The libraries in the output of a loader's `--list`, without the loader itself and the kernel's
/// vDSO.
pub fn libraries(listing: &str) -> Result<Vec<PathBuf>> {
    let mut found = Vec::new();
    for line in listing.lines() {
        let Some((name, place)) = line.trim().split_once(" => ") else {
            continue;
        };
        ensure!(place != "not found", "the library {name} is missing");
        let path = place.split(" (").next().unwrap_or(place);
        found.push(PathBuf::from(path));
    }
    Ok(found)
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn test_binary_itself_asks_for_the_hosts_loader() {
        let content = fs::read("/proc/self/exe").unwrap();
        let loader = interpreter(&content).unwrap().expect("tests are dynamic");
        assert!(Path::new(&loader).exists(), "{loader}");
        let error = ensure_static(Path::new("/proc/self/exe")).unwrap_err();
        assert!(error.to_string().contains("dynamic"), "{error}");
    }

    #[test]
    fn an_ordinary_build_has_no_dependency_list() {
        let content = fs::read("/proc/self/exe").unwrap();
        assert_eq!(dependency_list(&content).unwrap(), None);
        dependency_list(&content[..100]).unwrap_err();
    }

    #[test]
    fn a_foreign_or_truncated_file_is_refused() {
        interpreter(b"#!/bin/sh\n").unwrap_err();
        let content = fs::read("/proc/self/exe").unwrap();
        interpreter(&content[..60]).unwrap_err();
    }

    #[test]
    fn listing_gives_paths_and_a_missing_library_is_named() {
        let listing =
            "\tlinux-vdso.so.1 (0x1)\n\tlibm.so.6 => /lib/libm.so.6 (0x2)\n\t/lib64/ld.so (0x3)\n";
        assert_eq!(
            libraries(listing).unwrap(),
            [PathBuf::from("/lib/libm.so.6")]
        );
        let error = libraries("\tlibx.so.1 => not found\n").unwrap_err();
        assert!(error.to_string().contains("libx.so.1"), "{error}");
    }
}
