//! A small module of our own, because no distribution has builds of the real modules.
//!
//! Stores take it for the module JSON. Its commands have the names of real commands, declare their keys as those
//! do, and reach replicas as they were sent. Only `TEXT.JOIN source destination` is unknown to the engine.
//! `VSIM key` waits until the store is sent `TEXT.RELEASE`. `TEXT.AWAIT seconds` stalls the store
//! while its other threads compute.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::Dir;

/// The files are deleted when this is dropped.
pub struct TestModule(Dir);

impl TestModule {
    pub fn build() -> Self {
        Self::of_version(1)
    }

    pub fn of_version(version: u32) -> Self {
        let module = Self(Dir::fresh());
        let source = module.0.join("module.c");
        fs::write(&source, include_str!("module.c")).unwrap();
        let mut compile = Command::new("cc");
        compile.arg("-std=gnu23");
        compile.arg(format!("-DVERSION={version}"));
        compile.args(["-shared", "-fPIC", "-Wall", "-Wextra", "-Werror", "-o"]);
        assert!(
            compile
                .arg(module.file())
                .arg(source)
                .status()
                .unwrap()
                .success()
        );
        module
    }

    pub fn file(&self) -> PathBuf {
        self.0.join("module.so")
    }

    /// A program that is this store with the module.
    pub fn within(&self, store: &Path) -> PathBuf {
        // Releases share the names of their programs, and the rig remembers a release by its path.
        let script = self.0.join(store.strip_prefix("/").unwrap_or(store));
        fs::create_dir_all(script.parent().unwrap()).unwrap();
        let file = self.file();
        let text = format!(
            "#!/bin/sh\nexec '{}' \"$@\" --loadmodule '{}'\n",
            store.display(),
            file.display()
        );
        // Another process writes the file. A child of this one could inherit it while it is open, and keep it busy.
        let write = r#"printf %s "$1" > "$2""#;
        assert!(
            Command::new("sh")
                .args(["-c", write, "sh", &text])
                .arg(&script)
                .status()
                .unwrap()
                .success()
        );
        fs::set_permissions(&script, fs::Permissions::from_mode(0o700)).unwrap();
        script
    }
}
