//! Runs test clients against a ring that requires passwords and TLS. The program prints `started`
//! first, and its result as JSON when it finishes.

use std::collections::BTreeMap;
use std::fs;
use std::io::{self, BufRead as _, BufReader, Read as _, Write as _};
use std::path::{Path, PathBuf};
use std::sync::Mutex;
use std::sync::atomic::Ordering;
use std::thread;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use clap::Parser;
use dynomite_e2e::Tally;
use dynomite_e2e::client::REQUEST_TIMEOUT;
use dynomite_e2e::dial::{Dial, Stream};
use dynomite_e2e::stop_flag::until_input_ends;

/// The interval between two requests of an application.
const REQUEST_INTERVAL: Duration = Duration::from_millis(20);
/// The program simulates three applications. For each, this is the number of writes after which it
/// reconnects, even if its credentials are unchanged.
const WRITES_PER_CONNECTION: [u64; 3] = [5, 50, u64::MAX];
/// The subcommand `ask` considers a reply complete when no further bytes arrive for this long.
const IDLE_READ_TIMEOUT: Duration = Duration::from_secs(2);

#[derive(Parser)]
enum Command {
    /// Writes and reads until standard input closes, and retries no error reply. The file `secret` holds the
    /// credentials from the ring's Secret for applications, as JSON. It may change while the
    /// program runs.
    Follow {
        secret: PathBuf,
        prefix: String,
        /// Repeats a write once over a new connection, if a stopping pod has closed the old one.
        #[arg(long)]
        reconnects: bool,
    },
    /// Sends each message of a JSON file over a connection of its own, and prints the whole reply
    /// or the error.
    Ask { messages: PathBuf },
}

fn main() -> Result<()> {
    let command = Command::parse();
    println!("started");
    match command {
        Command::Follow {
            secret,
            prefix,
            reconnects,
        } => {
            println!(
                "{}",
                serde_json::to_string(&follow(&secret, &prefix, reconnects))?
            );
        }
        Command::Ask { messages } => {
            let messages: Vec<(Dial, String)> = serde_json::from_slice(&fs::read(messages)?)?;
            let answers: Vec<String> = messages
                .iter()
                .map(|(dial, message)| ask(dial, message))
                .collect();
            println!("{}", serde_json::to_string(&answers)?);
        }
    }
    Ok(())
}

fn ask(dial: &Dial, message: &str) -> String {
    let mut answer = Vec::new();
    // Use the longer timeout for messages after which the server closes the connection. The read
    // then ends at the close, so the timeout costs time only if the server stalls.
    let closes = message.ends_with("QUIT\r\n") || message.contains("Connection: close");
    let asked = dial
        .connect(if closes {
            REQUEST_TIMEOUT
        } else {
            IDLE_READ_TIMEOUT
        })
        .and_then(|mut stream| {
            stream.write_all(message.as_bytes())?;
            Ok(stream.read_to_end(&mut answer)?)
        });
    match asked {
        Err(error) if answer.is_empty() => format!("no answer: {error:#}"),
        _ => String::from_utf8_lossy(&answer).into_owned(),
    }
}

fn follow(secret: &Path, prefix: &str, reconnects: bool) -> Tally {
    let (stop, tally) = (until_input_ends(1800), Mutex::new(Tally::default()));
    thread::scope(|scope| {
        for writes in WRITES_PER_CONNECTION {
            let (stop, tally) = (&stop, &tally);
            scope.spawn(move || {
                let mut application = Application::default();
                for number in (1_u64..).take_while(|_| !stop.load(Ordering::Relaxed)) {
                    let key = format!("{prefix}-key-{writes}-{}", number % 50);
                    let value = format!("{prefix}-value-{number}");
                    let mut outcome = application.write(secret, &key, &value);
                    if reconnects && outcome.as_ref().is_err_and(anyhow::Error::is::<io::Error>) {
                        application = Application::default();
                        outcome = application.write(secret, &key, &value);
                    }
                    if outcome.is_err() || number % writes == 0 {
                        application = Application::default();
                    }
                    let mut tally = tally.lock().expect("no application panics");
                    match outcome {
                        Ok(()) => tally.acknowledged += 1,
                        Err(error) => {
                            tally.failed += 1;
                            tally
                                .examples
                                .push(format!("{}: {error:#}", jiff::Timestamp::now()));
                            tally.examples.truncate(5);
                        }
                    }
                    drop(tally);
                    thread::sleep(REQUEST_INTERVAL);
                }
            });
        }
    });
    tally.into_inner().expect("no application panics")
}

/// A simulated application. It has one connection, and remembers the credentials with which it
/// opened that connection.
#[derive(Default)]
struct Application {
    connection: Option<BufReader<Box<dyn Stream>>>,
    secret: BTreeMap<String, String>,
}

impl Application {
    fn write(&mut self, secret: &Path, key: &str, value: &str) -> Result<()> {
        let secret: BTreeMap<String, String> = serde_json::from_slice(&fs::read(secret)?)?;
        if secret != self.secret {
            let dial = Dial::by_secret(&secret);
            self.connection = Some(BufReader::new(dial.connect(REQUEST_TIMEOUT)?));
            if let Some(password) = secret.get("password") {
                self.expect(&format!("AUTH {} {password}", secret["username"]), "+OK")?;
            }
            self.secret = secret;
        }
        self.expect(&format!("SET {key} {value}"), "+OK")?;
        self.expect(
            &format!("GET {key}"),
            &format!("${}\r\n{value}", value.len()),
        )
    }

    fn expect(&mut self, request: &str, answer: &str) -> Result<()> {
        let connection = self.connection.as_mut().context("no connection")?;
        connection
            .get_mut()
            .write_all(format!("{request}\r\n").as_bytes())?;
        for wanted in answer.lines() {
            let mut line = String::new();
            if connection.read_line(&mut line)? == 0 {
                return Err(io::Error::from(io::ErrorKind::UnexpectedEof).into());
            }
            ensure!(line.trim_end() == wanted, "{request}: {line:?}");
        }
        Ok(())
    }
}
