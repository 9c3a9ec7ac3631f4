//! Sets up the log's level and destination.

use std::sync::atomic::{AtomicU8, Ordering};
use std::sync::{Mutex, OnceLock};

use anyhow::Context as _;
use tracing_subscriber::filter::LevelFilter;
use tracing_subscriber::fmt::writer::BoxMakeWriter;
use tracing_subscriber::layer::SubscriberExt as _;
use tracing_subscriber::util::SubscriberInitExt as _;
use tracing_subscriber::{Registry, reload};

use crate::flags::Flags;

const VERBOSITY_MAX: u8 = 11;

// These are statics, because the log and its level are global to the process.
static VERBOSITY: AtomicU8 = AtomicU8::new(0);
static FILTER: OnceLock<reload::Handle<LevelFilter, Registry>> = OnceLock::new();

/// Maps a verbosity of Netflix's Dynomite to a log level. Its verbosities run from 0 to 11, and 5
/// is "notice".
fn level(verbosity: u8) -> LevelFilter {
    match verbosity {
        0..=3 => LevelFilter::ERROR,
        4 => LevelFilter::WARN,
        5 | 6 => LevelFilter::INFO,
        7..=10 => LevelFilter::DEBUG,
        _ => LevelFilter::TRACE,
    }
}

/// Changes the verbosity of the running process.
pub(crate) fn change_verbosity(change: impl FnOnce(u8) -> u8) {
    let verbosity = change(VERBOSITY.load(Ordering::Relaxed)).min(VERBOSITY_MAX);
    VERBOSITY.store(verbosity, Ordering::Relaxed);
    if let Some(filter) = FILTER.get() {
        // Ignore an error: the reload fails only without a `tracing` subscriber, and then there is
        // no log to change.
        let _ = filter.reload(level(verbosity));
    }
}

pub(crate) fn init(flags: &Flags) -> anyhow::Result<()> {
    let writer = match &flags.output {
        None => BoxMakeWriter::new(std::io::stderr),
        Some(path) => {
            let file = std::fs::OpenOptions::new()
                .append(true)
                .create(true)
                .open(path)
                .with_context(|| format!("cannot open log file '{}'", path.display()))?;
            BoxMakeWriter::new(Mutex::new(file))
        }
    };
    let (filter, handle) = reload::Layer::new(level(flags.verbosity));
    let format = tracing_subscriber::fmt::layer()
        .with_target(false)
        .with_ansi(false)
        .with_writer(writer);
    tracing_subscriber::registry()
        .with(filter)
        .with(format)
        .init();
    FILTER.get_or_init(|| handle);
    VERBOSITY.store(flags.verbosity, Ordering::Relaxed);
    Ok(())
}
