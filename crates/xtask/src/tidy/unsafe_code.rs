//! Checks that the workspace forbids `unsafe`, and that every package inherits the workspace's
//! lints. Without that inheritance, the ban would not apply to the package.

use std::fs;
use std::path::Path;

use anyhow::Result;

use super::Findings;

const FORBIDS: &str = "\n[workspace.lints.rust]\nunsafe_code = \"forbid\"\n";
const INHERITS: &str = "\n[lints]\nworkspace = true\n";

/// Finds every `Cargo.toml` that allows `unsafe`.
pub(crate) fn check(root: &Path) -> Result<Findings> {
    let mut findings = Vec::new();
    for path in super::find_files(root, &["toml"])? {
        if path.ends_with("Cargo.toml")
            && let Some(lines) = missing(&fs::read_to_string(&path)?)
        {
            findings.push(format!("{} allows `unsafe`; add:{lines}", path.display()));
        }
    }
    Ok(findings)
}

fn missing(manifest: &str) -> Option<&'static str> {
    let is_workspace = manifest.lines().any(|line| line == "[workspace]");
    let needed = if is_workspace { FORBIDS } else { INHERITS };
    (!manifest.contains(needed)).then_some(needed)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_package_with_its_own_lints_and_a_lenient_workspace_are_found() {
        assert_eq!(missing("[package]\n[lints.rust]\n"), Some(INHERITS));
        let lenient = format!("[workspace]{}", FORBIDS.replace("forbid", "deny"));
        assert_eq!(missing(&lenient), Some(FORBIDS));
    }

    #[test]
    fn no_package_of_this_repository_may_use_unsafe() {
        assert_eq!(check(&crate::workspace::root()).unwrap(), [""; 0]);
    }
}
