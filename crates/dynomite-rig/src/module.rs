//! Builds small fake Redis modules for tests, because no Linux distribution packages the real
//! modules.
//!
//! `module.c` poses as the JSON module. Its commands have the names of real commands, declare their
//! keys in the same way, and are replicated verbatim. `TEXT.JOIN source destination` is its only
//! command that the engine does not know. `VSIM key` blocks until the store gets `TEXT.RELEASE`.
//! `TEXT.AWAIT seconds` stalls the store while its other threads use the CPU.
//!
//! `search.c` poses as the Search module of Redis 8. `FT.SEARCH index *` counts all keys, and
//! `FT.SEARCH index wait` first blocks until `INDEX.RELEASE`. `INDEX.STATE index N` simulates one
//! store's indexing scan: 1 means running, 2 failed, and 0 finished.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;

use dynomite_protocol::store::Module;

use crate::Dir;

/// A compiled Redis module in a temporary directory, which is deleted on drop.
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

    /// Uses the file of a real module instead of a fake module.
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

    /// Returns a wrapper script that starts `store` with this module loaded.
    pub fn within(&self, store: &Path) -> PathBuf {
        // Include the store's full path in the script's path. Different releases have the same file
        // name, and `stores::is_release` caches each store's version by path.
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
        // Let a separate process write the script. If this process had it open for writing, a child
        // forked by another thread could inherit the descriptor, and executing the script would
        // fail with `ETXTBSY`.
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
