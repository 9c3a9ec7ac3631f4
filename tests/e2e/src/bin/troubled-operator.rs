//! Runs operators behind a proxy that injects faults: requests fail, responses get lost, and
//! operators are killed.
//!
//! ```text
//!   operator --http--> this --http--> kubectl proxy --https--> API server
//! ```
//!
//! The program prints `started` when the operators run. When its standard input closes, it prints
//! the fault counts, a [`Trouble`](dynomite_e2e::trouble::Trouble), as JSON.

use std::io::{BufRead as _, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use clap::Parser;
use dynomite_e2e::stop_flag::until_input_ends;
use dynomite_e2e::trouble::{Proxy, TroubleKind};
use rustix::process::{Pid, Signal, kill_process};

#[derive(Parser)]
struct Arguments {
    /// The kind of fault.
    #[arg(long)]
    trouble: TroubleKind,
    /// The API server's address, as seen from the network in which this program runs.
    #[arg(long)]
    server: String,
    #[arg(long)]
    kubectl: PathBuf,
    #[arg(long)]
    kubeconfig: PathBuf,
    #[arg(long)]
    operator: PathBuf,
    #[arg(long)]
    image: String,
    #[arg(long)]
    namespace: String,
    #[arg(long, default_value_t = 1)]
    seed: u64,
    #[arg(long, default_value_t = 600)]
    seconds: u64,
}

/// The operator processes, indexed by their numbers.
#[derive(Default)]
struct Operators(Mutex<Vec<Child>>);

impl Operators {
    fn all(&self) -> MutexGuard<'_, Vec<Child>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn signal(&self, operator: usize, signal: Signal) {
        if let Some(child) = self.all().get(operator) {
            // Ignore the error, because an operator that has already exited is restarted anyway.
            let _ = kill_process(Pid::from_child(child), signal);
        }
    }
}

fn main() -> Result<()> {
    let arguments = Arguments::parse();
    let mut forwarder = Forwarder::start(&arguments)?;
    let operators = Arc::new(Operators::default());
    let signalled = Arc::clone(&operators);
    let proxy = Proxy::new(
        arguments.trouble,
        forwarder.address.clone(),
        arguments.seed,
        move |operator, signal| signalled.signal(operator, signal),
    );
    let mut configs = Vec::new();
    for number in 0..arguments.trouble.operators() {
        let config = format!("troubled-{}-{number}.yaml", std::process::id());
        let config = std::env::temp_dir().join(config);
        let address = proxy.listen(number)?;
        std::fs::write(&config, kubeconfig(&format!("http://{address}")))?;
        operators.all().push(start_operator(&arguments, &config)?);
        configs.push(config);
    }
    let ended = until_input_ends(arguments.seconds);
    println!("started");
    while !ended.load(Ordering::Relaxed) {
        for (operator, config) in operators.all().iter_mut().zip(&configs) {
            if operator.try_wait()?.is_some() {
                proxy.note_new_life();
                *operator = start_operator(&arguments, config)?;
            }
        }
        thread::sleep(Duration::from_millis(5));
    }
    for operator in operators.all().iter_mut().chain([&mut forwarder.child]) {
        operator.kill()?;
        operator.wait()?;
    }
    for config in configs {
        std::fs::remove_file(config)?;
    }
    println!("{}", serde_json::to_string(&proxy.seen())?);
    Ok(())
}

fn kubeconfig(server: &str) -> String {
    format!(
        "apiVersion: v1\nkind: Config\ncurrent-context: troubled\nclusters:\n\
         - {{name: troubled, cluster: {{server: \"{server}\"}}}}\nusers:\n- {{name: troubled, user: {{}}}}\n\
         contexts:\n- {{name: troubled, context: {{cluster: troubled, user: troubled}}}}\n"
    )
}

fn start_operator(arguments: &Arguments, config: &Path) -> Result<Child> {
    let elects = arguments.trouble.operators() > 1;
    Command::new(&arguments.operator)
        .env("KUBECONFIG", config)
        .args(["--namespaces", &arguments.namespace])
        .args(["--image", &arguments.image])
        .args(["--image-pull-policy", "Never"])
        .args(["--leader-elect", &elects.to_string(), "--log-level", "off"])
        .args(["--lease-namespace", &arguments.namespace])
        .args(["--metrics-addr", "127.0.0.1:0"])
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .spawn()
        .with_context(|| arguments.operator.display().to_string())
}

/// A `kubectl proxy`, which handles TLS and authentication towards the API server.
struct Forwarder {
    child: Child,
    address: String,
}

impl Forwarder {
    fn start(arguments: &Arguments) -> Result<Self> {
        let mut child = Command::new(&arguments.kubectl)
            .arg("--kubeconfig")
            .arg(&arguments.kubeconfig)
            .args(["--server", &arguments.server])
            .args(["proxy", "--port", "0"])
            .stdout(Stdio::piped())
            .spawn()?;
        let out = child.stdout.take().context("kubectl has an output")?;
        let mut line = String::new();
        BufReader::new(out).read_line(&mut line)?;
        let address = line
            .trim()
            .rsplit(' ')
            .next()
            .unwrap_or_default()
            .to_owned();
        ensure!(address.contains(':'), "kubectl proxy says {line:?}");
        Ok(Self { child, address })
    }
}
