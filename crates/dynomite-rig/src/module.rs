//! Small modules of our own, because no distribution has builds of the real modules.
//!
//! Stores take `module.c` for the module JSON. Its commands have the names of real commands, declare their keys as those
//! do, and reach replicas as they were sent. Only `TEXT.JOIN source destination` is unknown to the engine.
//! `VSIM key` waits until the store is sent `TEXT.RELEASE`. `TEXT.AWAIT seconds` stalls the store
//! while its other threads compute.
//!
//! Redis 8 takes `search.c` for the module Search. `FT.SEARCH index *` counts all keys, and `FT.SEARCH index wait` does
//! so after `INDEX.RELEASE`. `INDEX.STATE index 1` lets one store's scan begin, `2` lets it fail, and `0` ends it.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;

use dynomite_protocol::store::Module;

use crate::Dir;

/// The files are deleted when this is dropped.
pub struct TestModule(Dir, Module);

impl TestModule {
    pub fn build() -> Self {
        Self::of_version(1)
    }

    pub fn of_version(version: u32) -> Self {
        Self::compile(Module::Json, include_str!("module.c"), version)
    }

    pub fn search() -> Self {
        Self::compile(Module::Search, include_str!("search.c"), 1)
    }

    /// A real module in place of ours.
    pub fn from_file(name: Module, file: &Path) -> std::io::Result<Self> {
        let module = Self(Dir::fresh(), name);
        fs::copy(file, module.file())?;
        Ok(module)
    }

    fn compile(name: Module, text: &str, version: u32) -> Self {
        let module = Self(Dir::fresh(), name);
        let source = module.0.join("module.c");
        fs::write(module.0.join("module.h"), include_str!("module.h")).unwrap();
        fs::write(&source, text).unwrap();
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
        let (file, settings) = (self.file(), self.1.settings().iter());
        let settings = settings.flat_map(|(name, value)| [" --", name, " ", value]);
        let text = format!(
            "#!/bin/sh\nexec '{}' \"$@\" --loadmodule '{}'{}\n",
            store.display(),
            file.display(),
            settings.collect::<String>()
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
