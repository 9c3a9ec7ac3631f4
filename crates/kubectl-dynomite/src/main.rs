//! `kubectl dynomite`: inspects and manages rings. It uses only the resources, annotations and
//! routes that an administrator can use with kubectl. Its modules, in reading order:
//!
//! - `arguments`, `connection`, `completion`, `moment`: the command line
//! - `kubernetes/`, `ring`: requests to the API server, and their errors
//! - `scrape`, `store`, `sidecar`: a node's metrics, scripts in its store, and requests to its sidecar
//! - `view`, `headline`, `troubles`, `promise`: the ring's status joined with the metrics, and its problems
//! - `text`, `output`, `screen`, `progress`: what the terminal shows
//! - `commands/`: one file for each group of commands
//! - `page/`: the live page and its server

mod arguments;
mod commands;
mod completion;
mod connection;
mod kubernetes;
mod moment;
mod output;
mod page;
mod progress;
mod promise;
mod ring;
mod scrape;
mod screen;
mod sidecar;
mod store;
mod text;
mod troubles;
mod view;

use std::process::ExitCode;

use crate::arguments::Arguments;
use crate::output::ReaderGone;

#[tokio::main(flavor = "current_thread")]
async fn main() -> ExitCode {
    let outcome = match completion::typed_words() {
        Some(words) => completion::answer(&words).await,
        None => commands::run(Arguments::read()).await,
    };
    match outcome {
        Ok(code) => code,
        Err(error) if error.is::<ReaderGone>() => ExitCode::SUCCESS,
        Err(error) => {
            output::note(&format!("error: {error:#}"));
            ExitCode::FAILURE
        }
    }
}
