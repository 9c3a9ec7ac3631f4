//! Signs and verifies releases with cosign. Signing uses either a private key, offline, or the
//! identity of a GitHub workflow and Sigstore's public log.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};
use workshop::prebuilt::COSIGN;

use super::{VERSION, checksums};
use crate::process;
use crate::stage::Stage;

/// The detached signature of the checksums.
const SIGNATURE: &str = "SHA256SUMS.sigstore.json";
/// The GitHub workflow that signs releases. Its path is part of the identity in a keyless
/// signature.
const WORKFLOW: &str = ".github/workflows/release.yaml";
const PASSWORD: &str = "COSIGN_PASSWORD";
const ISSUER: &str = "https://token.actions.githubusercontent.com";

/// How a release is signed: with a private key, or with the identity of a GitHub workflow.
#[derive(clap::Args)]
#[group(required = true, multiple = false)]
pub(super) struct SigningKey {
    /// A private key of `cosign generate-key-pair`, with its password in `COSIGN_PASSWORD`.
    #[arg(long, value_name = "PATH")]
    pub(super) key: Option<PathBuf>,
    /// Signs with the identity of the running GitHub workflow. Sigstore's public log then records
    /// the repository's name for ever.
    #[arg(long)]
    pub(super) keyless: bool,
}

/// Who must have signed a release for its verification to succeed.
#[derive(clap::Args)]
#[group(required = true, multiple = false)]
pub(super) struct ExpectedSigner {
    /// The public key of the signer.
    #[arg(long, value_name = "PATH")]
    pub(super) key: Option<PathBuf>,
    /// The GitHub repository whose release workflow signed the files.
    #[arg(long, value_name = "OWNER/NAME")]
    pub(super) github: Option<String>,
}

impl SigningKey {
    /// Writes the signature beside the checksums.
    pub(super) fn sign_files(&self, directory: &Path, stage: &Stage) -> Result<()> {
        let list = directory.join(checksums::FILE);
        ensure!(
            list.is_file(),
            "{} is missing: run `cargo xtask release assemble`",
            list.display()
        );
        let mut cosign = self.command("sign-blob", stage)?;
        cosign.arg("--bundle").arg(directory.join(SIGNATURE));
        process::run(cosign.arg(list), stage).map(drop)
    }

    /// Signs the image in its registry, including the image of each architecture.
    pub(super) fn sign_image(&self, image: &str, stage: &Stage) -> Result<()> {
        process::run(
            self.command("sign", stage)?.args(["--recursive", image]),
            stage,
        )
        .map(drop)
    }

    fn command(&self, verb: &str, stage: &Stage) -> Result<Command> {
        let mut cosign = cosign(stage)?;
        cosign.args([verb, "--yes"]);
        if let Some(key) = &self.key {
            cosign
                .args(["--use-signing-config=false", "--tlog-upload=false", "--key"])
                .arg(key);
        }
        Ok(cosign)
    }
}

impl ExpectedSigner {
    /// Fails unless this signer signed the checksums, and all files match them.
    pub(super) fn verify(&self, directory: &Path, stage: &Stage) -> Result<()> {
        let mut cosign = cosign(stage)?;
        cosign
            .args(["verify-blob", "--bundle"])
            .arg(directory.join(SIGNATURE));
        if let Some(key) = &self.key {
            // Skip the check of the public transparency log, because we do not upload key-based
            // signatures there.
            cosign.args(["--insecure-ignore-tlog", "--key"]).arg(key);
        }
        if let Some(repository) = &self.github {
            cosign.args([
                "--certificate-oidc-issuer",
                ISSUER,
                "--certificate-identity",
            ]);
            cosign.arg(format!(
                "https://github.com/{repository}/{WORKFLOW}@refs/tags/v{VERSION}"
            ));
        }
        process::run(cosign.arg(directory.join(checksums::FILE)), stage)
            .context("the signature could not be verified: do not use these files")?;
        checksums::verify(directory)
    }
}

/// Returns a command that runs the pinned version of cosign, which is downloaded if necessary.
pub(super) fn cosign(stage: &Stage) -> Result<Command> {
    let mut cosign = Command::new(COSIGN.fetch(stage)?.join("cosign"));
    // Always set the variable. Otherwise cosign prompts for the password, and it has no terminal
    // here.
    cosign.env(PASSWORD, std::env::var_os(PASSWORD).unwrap_or_default());
    Ok(cosign)
}
