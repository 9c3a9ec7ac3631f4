//! Measures backups and restores with the sidecar's own code, a real store and a real S3 server, on
//! loopback.
//!
//! The measurement calls private code of the sidecar, so it is written as a unit test of the
//! sidecar. This module runs that test.

use std::io::{Read as _, Write as _};
use std::net::TcpStream;

use anyhow::{Context as _, Result, ensure};
use serde_json::{Value, json};
use workshop::stage::Stages;
use workshop::{image, process};

use crate::machine::circumstances;
use crate::page::table;
use crate::samples::median;
use crate::{Common, programs};

const BUCKET: &str = "backups";

#[derive(clap::Args)]
pub struct SnapshotOptions {
    /// The amount of data in the store, in MiB.
    #[arg(long, default_value_t = 1024)]
    mebibytes: u64,
    /// The URL of the S3 server. `cargo xtask bench` starts that server, and sets this and the
    /// following environment variables.
    #[arg(long, hide = true, env = "DYNOMITE_SERVICE_SEAWEEDFS")]
    endpoint: String,
    #[arg(long, hide = true, env = "DYNOMITE_SERVICE_SEAWEEDFS_FILER")]
    filer: String,
    #[arg(long, hide = true, env = "DYNOMITE_SERVICE_ACCESS_KEY")]
    access_key: String,
    #[arg(long, hide = true, env = "DYNOMITE_SERVICE_SECRET_KEY")]
    secret_key: String,
}

pub fn run(options: &SnapshotOptions, common: &Common) -> Result<()> {
    let rounds = measure(options, common)?;
    let all = |path| {
        rounds
            .iter()
            .filter_map(move |it| it.pointer(path)?.as_f64())
    };
    let of = |path| median(all(path));
    let most = |paths: &[&'static str]| paths.iter().flat_map(|it| all(*it)).fold(0.0, f64::max);
    let [dump, upload, cold, warm] = ["/dump", "/upload", "/cold", "/warm"].map(of);
    let [backup, sealed] = ["/backup/seconds", "/sealed/seconds"].map(of);
    let [staged, near] = ["/staged/seconds", "/near/seconds"].map(of);
    let [loaded, direct] = ["/loaded/seconds", "/direct/seconds"].map(of);
    let used = |path| format!("{:.1} s of CPU time", of(path));
    let restore = |what: &str, seconds: f64| {
        let rate = cold / seconds;
        format!("restore{what} | {seconds:.1} s | {rate:.2} of the rate of a start from disk")
    };
    let rows = [
        format!(
            "`redis-cli --rdb /dev/null` of {} MiB | {dump:.1} s | ",
            options.mebibytes
        ),
        format!("upload of the same bytes from a file by rclone | {upload:.1} s | "),
        format!(
            "snapshot: taken, verified and uploaded | {backup:.1} s | {:.2} of the slower one's rate",
            dump.max(upload) / backup
        ),
        format!(
            "what the sidecar's code does of it | {} | ",
            used("/backup/processor")
        ),
        format!(
            "snapshot, compressed and encrypted | {sealed:.1} s | {}",
            used("/sealed/processor")
        ),
        format!(
            "resident memory of the sidecar's code, snapshots | {:.1} MiB | ",
            most(&["/backup/resident", "/sealed/resident"])
        ),
        format!(
            "written to its disk meanwhile | {} bytes | ",
            most(&["/backup/written", "/sealed/written"])
        ),
        format!("a store that starts from the same file on its disk | {cold:.1} s | "),
        format!("the same while the system has the file in memory | {warm:.1} s | "),
        format!(
            "restore, while the ring serves: downloaded, verified, on disk | {staged:.1} s | {}",
            used("/staged/processor")
        ),
        format!(
            "the same of a backup in a directory on the same disk | {near:.1} s | {}",
            used("/near/processor")
        ),
        format!(
            "restore, while the ring is held: loaded | {loaded:.1} s | {:.2} of the rate of a start from memory",
            warm / loaded
        ),
        restore(", whole, from a directory on the same disk", near + loaded),
        restore(", whole, from the S3 server", staged + loaded),
        restore(
            " into a new ring, whole, from a directory on the same disk",
            direct,
        ),
        format!(
            "resident memory of the sidecar's code, restore | {:.1} MiB | ",
            most(&[
                "/staged/resident",
                "/near/resident",
                "/loaded/resident",
                "/direct/resident"
            ])
        ),
    ];
    let figures = table(" | measured | ", rows);
    println!(
        "\n{}\nMedians of {} rounds.\n\n{figures}",
        circumstances(),
        rounds.len()
    );
    let values = [
        ("plain upload by rclone", upload),
        ("backup", backup),
        ("compressed, encrypted", sealed),
        ("restore: download", staged),
        ("restore: load (downtime)", loaded),
        ("plain start from RDB file", cold),
    ];
    let description = format!("Seconds to back up and restore {} MiB", options.mebibytes);
    let page = common.page();
    page.publish(
        "snapshot",
        &page.bars("snapshot.svg", &description, "s", &values)?,
    )
}

fn measure(options: &SnapshotOptions, common: &Common) -> Result<Vec<Value>> {
    let mut stages = Stages::new();
    make_bucket(options.filer.trim_start_matches("http://"))?;
    let wanted = json!({
        "endpoint": options.endpoint,
        "bucket": BUCKET,
        "accessKey": options.access_key,
        "secretKey": options.secret_key,
        "mebibytes": options.mebibytes,
        "rounds": common.rounds_or(3),
        "rclone": stages.run("rclone", |it| image::debian_program("rclone", "rclone", it))?,
    });
    let mut test = if common.quick {
        process::development_cargo("test")
    } else {
        let mut cargo = process::cargo();
        cargo.args(["test", "--release", "-p", "dynomite-sidecar"]);
        cargo
    };
    test.args(["--lib", "a_large_snapshot_is_measured_in_benchmarks"])
        .args(["--", "--nocapture"])
        .env("DYNOMITE_STORES", programs::redis()?)
        .env("DYNOMITE_BENCH_SNAPSHOT", wanted.to_string());
    let printed = stages.run("build and measure", |it| process::run(&mut test, it))?;
    let line = printed.lines().find_map(|it| it.strip_prefix("measured "));
    let line = line.with_context(|| format!("nothing was measured: {printed}"))?;
    Ok(serde_json::from_str(line)?)
}

/// Creates the bucket. The S3 server treats each directory below `/buckets` as a bucket.
fn make_bucket(filer: &str) -> Result<()> {
    let mut stream = TcpStream::connect(filer)?;
    write!(
        stream,
        "POST /buckets/{BUCKET}/ HTTP/1.1\r\nHost: {filer}\r\nContent-Length: 0\r\n\
         Connection: close\r\n\r\n"
    )?;
    let mut answer = String::new();
    stream.read_to_string(&mut answer)?;
    ensure!(answer.contains(" 201 "), "no bucket was made: {answer}");
    Ok(())
}
