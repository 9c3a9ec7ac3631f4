//! Runs third-party object storage servers on the loopback interface, for tests and benchmarks.
//! Each server is downloaded once into the cache.

use std::fs;
use std::net::{Ipv4Addr, TcpStream};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Error, Result, bail};
use workshop::ports;

use crate::downloads::{self, fetch, partial};
use crate::process::BackgroundProcess;
use crate::stage::{Stage, Stages};
use crate::{filesystem, image, process, workspace};

/// The version of Azurite, Microsoft's emulator of Azure Storage.
const AZURITE: &str = "3.38.0";
/// The version of fake-gcs-server, which emulates the JSON API of Google Cloud Storage. Its
/// emulation of the XML API supports only get, list and delete.
const FAKE_GCS: &str = "1.56.1";
/// The Python packages of moto, which emulates Amazon's S3 and STS, each with its version.
const MOTO: &str = include_str!("storage_services/moto.txt");
/// The timeout for a storage server to start listening.
const START_TIMEOUT: Duration = Duration::from_mins(1);
/// The S3 server's credentials, which the tests know too.
pub(crate) const ACCESS_KEY: &str = "AKIDEXAMPLE";
pub(crate) const SECRET_KEY: &str = "canary-secret-of-services";

/// A running service. It is killed when this value is dropped.
pub(crate) struct Service {
    process: BackgroundProcess,
    directory: PathBuf,
    /// The environment variables that tell the tests how to reach this server.
    pub(crate) environment: Vec<(&'static str, String)>,
}

impl Drop for Service {
    fn drop(&mut self) {
        self.process.kill();
        let _ = fs::remove_dir_all(&self.directory);
    }
}

type Start = fn(&Stage) -> Result<Service>;

/// Fails when one of these tools is not on the search path.
fn needs(tools: &[&'static str]) -> Result<()> {
    let lacking = tools.iter().find(|tool| process::find(tool).is_none());
    lacking.map_or(Ok(()), |tool| bail!("the service needs {tool}: install it"))
}

/// Starts all services and returns the running and the failed ones.
pub(crate) fn all(stages: &mut Stages) -> (Vec<Service>, Vec<(String, Error)>) {
    let starts: [(&str, Start); 4] = [
        ("SeaweedFS", seaweedfs),
        ("Azurite", azurite),
        ("moto", moto),
        ("fake-gcs-server", fake_gcs),
    ];
    let (mut running, mut failed) = (Vec::new(), Vec::new());
    for (name, start) in starts {
        let named = format!("start {name}");
        match stages.run(&named, start) {
            Ok(service) => running.push(service),
            Err(error) => failed.push((named, error)),
        }
    }
    (running, failed)
}

/// Starts `SeaweedFS`, an S3 server in a single program.
pub(crate) fn seaweedfs(stage: &Stage) -> Result<Service> {
    let program = image::seaweedfs(stage)?;
    let directory = scratch("seaweedfs")?;
    let config = directory.join("s3.json");
    let keys = format!(
        "{{\"identities\": [{{\"name\": \"tests\", \"credentials\": [{{\"accessKey\": \
         \"{ACCESS_KEY}\", \"secretKey\": \"{SECRET_KEY}\"}}], \
         \"actions\": [\"Read\", \"Write\", \"List\", \"Admin\"]}}]}}"
    );
    fs::write(&config, keys)?;
    let names = [
        "master.port",
        "master.port.grpc",
        "volume.port",
        "volume.port.grpc",
        "filer.port",
        "filer.port.grpc",
        "s3.port",
        "s3.port.grpc",
    ];
    let ports: Vec<u16> = ports::free(names.len().try_into()?)?.collect();
    let mut command = Command::new(program);
    command
        .args([
            "server",
            "-ip=127.0.0.1",
            "-ip.bind=127.0.0.1",
            "-filer",
            "-s3",
        ])
        .args(["-volume.max=50", "-master.volumeSizeLimitMB=256"])
        // Disable this listener. Its default port is fixed, so a second server on this machine
        // would exit at once.
        .arg("-s3.port.iceberg=0")
        .arg("-master.telemetry=false")
        .arg(format!("-dir={}", directory.display()))
        .arg(format!("-s3.config={}", config.display()));
    for (name, port) in names.iter().zip(&ports) {
        command.arg(format!("-{name}={port}"));
    }
    let (filer, s3) = (ports[4], ports[6]);
    let environment = vec![
        ("DYNOMITE_SERVICE_SEAWEEDFS", address(s3)),
        ("DYNOMITE_SERVICE_SEAWEEDFS_FILER", address(filer)),
    ];
    // Wait for both ports. The filer (the metadata server of SeaweedFS) listens before it has found
    // its master, and the S3 port opens last.
    start(command, directory, &[filer, s3], environment)
}

fn azurite(stage: &Stage) -> Result<Service> {
    let packages = workspace::cache().join(format!("tools/azurite-{AZURITE}"));
    let program = "node_modules/azurite/dist/src/blob/main.js";
    if !packages.join(program).is_file() {
        needs(&["node", "npm"])?;
        fetch(
            &packages,
            "the npm registry",
            Command::new("npm")
                .args(["install", "--silent", "--no-audit", "--no-fund"])
                .args(["--ignore-scripts", "--omit=dev", "--prefix"])
                .arg(partial(&packages))
                .arg(format!("azurite@{AZURITE}")),
            stage,
        )?;
    }
    let directory = scratch("azurite")?;
    let port = ports::free(1)?.start;
    let mut command = Command::new("node");
    command
        .arg(packages.join(program))
        .args(["--blobHost", "127.0.0.1", "--blobPort", &port.to_string()])
        .args(["--silent", "--inMemoryPersistence", "--skipApiVersionCheck"])
        .args(["--disableTelemetry"]);
    let environment = vec![("DYNOMITE_SERVICE_AZURITE", address(port))];
    start(command, directory, &[port], environment)
}

/// Starts moto, which emulates S3 over TLS and issues role credentials through STS. Its AWS
/// accounts are isolated from each other.
fn moto(stage: &Stage) -> Result<Service> {
    needs(&["python3", "openssl"])?;
    let packages = downloads::python_packages("moto", MOTO, stage)?;
    let directory = scratch("moto")?;
    let file = |name: &str| directory.join(name).display().to_string();
    let (certificate, key) = (file("tls.crt"), file("tls.key"));
    let made = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()])?;
    fs::write(&certificate, made.cert.pem())?;
    fs::write(&key, made.signing_key.serialize_pem())?;
    // Generate an RSA key with openssl, because the tests of Google's service accounts need such a
    // key and our libraries cannot generate it.
    let account = file("account.key");
    process::run(
        Command::new("openssl")
            .args(["genpkey", "-algorithm", "RSA"])
            .args(["-pkeyopt", "rsa_keygen_bits:2048", "-out", &account]),
        stage,
    )?;
    let port = ports::free(1)?.start;
    let mut command = Command::new("python3");
    command
        .env("PYTHONPATH", &packages)
        .env("MOTO_S3_ALLOW_CROSSACCOUNT_ACCESS", "false")
        // `-S` ignores the Python packages installed on this machine.
        .args(["-S", "-m", "moto.server", "--host", "127.0.0.1"])
        .args(["--port", &port.to_string()])
        .args(["--ssl-cert", &certificate, "--ssl-key", &key]);
    let environment = vec![
        ("DYNOMITE_SERVICE_MOTO", format!("https://127.0.0.1:{port}")),
        ("DYNOMITE_SERVICE_MOTO_CA", certificate),
        ("DYNOMITE_SERVICE_MOTO_KEY", account),
    ];
    start(command, directory, &[port], environment)
}

fn fake_gcs(stage: &Stage) -> Result<Service> {
    let programs = workspace::cache().join(format!("tools/fake-gcs-server-{FAKE_GCS}"));
    let program = programs.join("fake-gcs-server");
    if !program.is_file() {
        needs(&["go"])?;
        fetch(
            &programs,
            "the proxy of Go modules",
            process::go(Path::new("go"), &workspace::root())
                .env("GOBIN", partial(&programs))
                .args(["install", "-trimpath", "-ldflags=-s -w"])
                .arg(format!("github.com/fsouza/fake-gcs-server@v{FAKE_GCS}")),
            stage,
        )?;
    }
    let directory = scratch("fake-gcs-server")?;
    let port = ports::free(1)?.start;
    let mut command = Command::new(program);
    command
        .args(["-scheme", "http", "-backend", "memory"])
        .args(["-host", "127.0.0.1", "-port", &port.to_string()])
        // Leave the port out of the public host name, because tests connect through a
        // fault-injecting proxy on another port.
        .args(["-public-host", "127.0.0.1"]);
    let environment = vec![("DYNOMITE_SERVICE_FAKE_GCS", address(port))];
    start(command, directory, &[port], environment)
}

fn start(
    mut command: Command,
    directory: PathBuf,
    ports: &[u16],
    environment: Vec<(&'static str, String)>,
) -> Result<Service> {
    let log = directory.join("log");
    let process = BackgroundProcess::start(command.current_dir(&directory), &log)?;
    let mut service = Service {
        process,
        directory,
        environment,
    };
    let begin = Instant::now();
    for port in ports {
        while TcpStream::connect((Ipv4Addr::LOCALHOST, *port)).is_err() {
            if service.process.has_ended()? || begin.elapsed() > START_TIMEOUT {
                let said = fs::read_to_string(&log).unwrap_or_default();
                let last: Vec<&str> = said.lines().rev().take(5).collect();
                bail!("the service does not listen: {}", last.join(" / "));
            }
            thread::sleep(Duration::from_millis(50));
        }
    }
    Ok(service)
}

fn scratch(name: &str) -> Result<PathBuf> {
    let name = format!("dynomite-{name}-{}", std::process::id());
    let directory = std::env::temp_dir().join(name);
    filesystem::empty_directory(&directory)?;
    Ok(directory)
}

fn address(port: u16) -> String {
    format!("http://127.0.0.1:{port}")
}
