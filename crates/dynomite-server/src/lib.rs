//! The `dynomite` binary. It adds sockets, files and a clock to `dynomite-engine`, which does no IO
//! itself.
//!
//! | files, in reading order | contents |
//! |---|---|
//! | `flags`, `logging`, `environment`, `open_file_limit` | the start of the process |
//! | `driver`, `clock` | the event loop around the engine |
//! | `driver/threads`, `thread_count` | the threads that run the loop, and their number |
//! | `background`, `driver_event` | the thread for everything that may block |
//! | `listener`, `socket`, `driver/` | accepting, dialling, reading and writing |
//! | `access_file/`, `driver/admission`, `tls_handshake` | the file with users and TLS keys, and TLS with clients and peers |
//! | `netflix_cipher/` | the encryption of Netflix's engine, for peers without TLS |
//! | `seeds_provider` | polling for the list of peers |
//! | `volume`, `hard_state_file`, `volume_watch` | the replication backlog on disk, the saved Raft votes, and whether the volume accepts writes |
//! | `journal_files` | the files with acknowledged writes that the home datacenter has not confirmed yet |
//! | `admin/` | the admin port: routes, `/info` and metrics |
//! | `limits` | limits and timeouts |

mod access_file;
mod admin;
mod background;
mod clock;
mod driver;
mod driver_event;
mod environment;
mod flags;
mod hard_state_file;
mod journal_files;
mod limits;
mod listener;
mod logging;
mod netflix_cipher;
mod open_file_limit;
mod seeds_provider;
mod socket;
mod thread_count;
mod tls_handshake;
mod volume;
mod volume_watch;

use std::process::ExitCode;

use anyhow::Context as _;
use clap::Parser as _;
use dynomite_protocol::config::Config;

use crate::access_file::AccessSource;
use crate::flags::Flags;
use crate::thread_count::ThreadCount;

pub fn main() -> ExitCode {
    let flags = Flags::parse();
    if flags.describe_stats {
        print!("{}", admin::descriptions());
        return ExitCode::SUCCESS;
    }
    if let Some(kind) = &flags.test_store {
        eprintln!("dynomite: a store of kind {kind} is supported");
        return ExitCode::SUCCESS;
    }
    if flags.test_conf {
        return test_config(&flags);
    }
    match run(&flags) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("dynomite: {error:#}");
            ExitCode::FAILURE
        }
    }
}

fn read_config(flags: &Flags) -> anyhow::Result<Config> {
    let path = flags.conf_file.display();
    let text = std::fs::read_to_string(&flags.conf_file)
        .with_context(|| format!("cannot read configuration file '{path}'"))?;
    text.parse()
        .with_context(|| format!("configuration file '{path}'"))
}

fn test_config(flags: &Flags) -> ExitCode {
    let path = flags.conf_file.display();
    match read_config(flags) {
        Ok(config) => {
            for remark in &config.remarks {
                eprintln!("dynomite: {remark}");
            }
            if let Err(error) = AccessSource::new(flags).first() {
                eprintln!("dynomite: {error:#}");
                return ExitCode::FAILURE;
            }
            eprintln!("dynomite: configuration file '{path}' syntax is valid");
            ExitCode::SUCCESS
        }
        Err(error) => {
            eprintln!("dynomite: {error:#}");
            eprintln!("dynomite: configuration file '{path}' syntax is invalid");
            ExitCode::FAILURE
        }
    }
}

fn run(flags: &Flags) -> anyhow::Result<()> {
    flags.refuse_daemon()?;
    let config = read_config(flags)?;
    let threads = ThreadCount::new(environment::threads()?);
    let mut source = AccessSource::new(flags);
    let access = source.first()?;
    logging::init(flags)?;
    for remark in &config.remarks {
        tracing::warn!("configuration file: {remark}");
    }
    if let Some(path) = &flags.pid_file {
        std::fs::write(path, format!("{}\n", std::process::id()))
            .with_context(|| format!("cannot write pid file '{}'", path.display()))?;
    }
    let ended = driver::run(&config, threads, access, source);
    if let Some(path) = &flags.pid_file {
        // Ignore an error, because the process exits whether or not the file can be removed.
        let _ = std::fs::remove_file(path);
    }
    ended
}
