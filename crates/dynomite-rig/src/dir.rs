//! Provides a temporary directory for a test's sockets, settings and logs.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU32, Ordering};

use dynomite_protocol::access::{ACCESS_FILE, AccessFile};

/// A temporary directory, which is removed on drop.
pub struct Dir(PathBuf);

impl Dir {
    /// Creates an empty directory. Its path is kept short, because the path of a Unix socket has at
    /// most 107 bytes.
    pub fn fresh() -> Self {
        Self::fresh_in(&std::env::temp_dir())
    }

    pub fn fresh_in(parent: &Path) -> Self {
        static MADE: AtomicU32 = AtomicU32::new(0);
        let number = MADE.fetch_add(1, Ordering::Relaxed);
        let dir = parent.join(format!("dyn-{}-{number}", std::process::id()));
        let _ = fs::remove_dir_all(&dir);
        fs::create_dir_all(&dir).unwrap();
        Self(dir)
    }

    /// Atomically replaces the access file (users and TLS settings) of the nodes in this directory,
    /// as the sidecar does.
    pub fn write_access_file(&self, file: &AccessFile) {
        self.write_access_text(&serde_json::to_string(file).unwrap());
    }

    pub fn write_access_text(&self, text: &str) {
        fs::write(self.join("next"), text).unwrap();
        fs::rename(self.join("next"), self.join(ACCESS_FILE)).unwrap();
    }
}

impl std::ops::Deref for Dir {
    type Target = Path;

    fn deref(&self) -> &Path {
        &self.0
    }
}

impl Drop for Dir {
    fn drop(&mut self) {
        let _ = fs::remove_dir_all(&self.0);
    }
}
