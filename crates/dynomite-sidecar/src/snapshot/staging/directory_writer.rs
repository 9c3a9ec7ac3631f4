//! Unpacks a tar stream into a directory while it is downloaded.

use std::io;
use std::path::{Path, PathBuf};

use dynomite_snapshot::tar_stream::{TarEvent, TarReader};
use dynomite_snapshot::transfer::TransferError;
use tokio::fs::{self, File};

use crate::job_failure::{JobFailure, unwritable};
use crate::snapshot::file_writer::{FileWriter, Out};
use crate::volume::remove_data;

pub(super) struct DirectoryWriter {
    directory: PathBuf,
    filling: Vec<u8>,
    reader: TarReader,
    file: Option<FileWriter>,
    bytes: u64,
}

impl DirectoryWriter {
    /// Creates the directory into which the files are unpacked. Replaces an existing directory.
    pub(super) async fn create(directory: &Path) -> io::Result<Self> {
        remove_data(directory)?;
        fs::create_dir(directory).await?;
        Ok(Self {
            directory: directory.to_owned(),
            filling: Vec::new(),
            reader: TarReader::default(),
            file: None,
            bytes: 0,
        })
    }

    async fn close_file(&mut self) -> Result<(), JobFailure> {
        if let Some(file) = self.file.take() {
            self.bytes += file.close().await.map_err(unwritable)?;
        }
        Ok(())
    }

    /// Writes the rest, syncs, and returns the size of all files.
    pub(super) async fn close(mut self) -> Result<u64, JobFailure> {
        self.hand_over().await?;
        self.close_file().await?;
        let directory = File::open(&self.directory).await.map_err(unwritable)?;
        directory.sync_all().await.map_err(unwritable)?;
        Ok(self.bytes)
    }
}

impl Out for DirectoryWriter {
    fn buffer(&mut self) -> &mut Vec<u8> {
        &mut self.filling
    }

    async fn hand_over(&mut self) -> Result<(), JobFailure> {
        let full = std::mem::take(&mut self.filling);
        let mut rest = &full[..];
        while let Some(event) = self.reader.read(&mut rest).map_err(TransferError::from)? {
            match event {
                TarEvent::File(name) => {
                    self.close_file().await?;
                    let created = FileWriter::create(&self.directory.join(name)).await;
                    self.file = Some(created.map_err(unwritable)?);
                }
                TarEvent::Content(bytes) => {
                    if let Some(file) = &mut self.file {
                        file.buffer().extend_from_slice(bytes);
                        file.pass().await?;
                    }
                }
            }
        }
        Ok(())
    }
}
