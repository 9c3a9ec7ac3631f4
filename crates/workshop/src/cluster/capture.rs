//! Records the pods' packets in one pcap file.
//!
//! Every packet of a pod crosses its node's network namespace, except for the pod's loopback
//! traffic. So one tcpdump runs on each node, and their outputs are merged.

use std::fs::File;
use std::io::{self, BufRead, BufReader, BufWriter, Read, Write};
use std::path::Path;
use std::process::{Child, ChildStderr, Stdio};
use std::sync::mpsc::{self, Sender};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use rustix::process::{Pid, Signal, kill_process};

use super::RunningCluster;
use super::ip_family::IpFamily;
use super::locations::{NODES, Node};
use super::prerequisites;
use crate::process;
use crate::stage::Stages;
use crate::tools::need;

/// The size of the kernel's capture buffer on each node, in KiB. It holds packets while tcpdump
/// waits for a CPU.
const BUFFER_KIB: &str = "131072";
/// The length of a pcap file's header.
const FILE_HEADER: usize = 24;
/// The length of the header before each packet.
const PACKET_HEADER: usize = 16;
/// The payload of the UDP packet that each node sends to its own loopback at the end of a capture.
/// tcpdump is stopped only after it has captured this packet, because it discards buffered packets
/// when it exits.
const END_MARK: &str = "end of the capture";
const END_PORT: u16 = 9;
/// How long tcpdump may take to capture the [`END_MARK`] packet.
const END_MARK_TIMEOUT: Duration = Duration::from_mins(1);

/// The file that all nodes' packets go to.
struct MergedFile<W = BufWriter<File>> {
    writer: W,
    /// Whether the pcap header has been written. Every tcpdump sends the same header, and the file
    /// needs it only once.
    has_header: bool,
}

/// Captures into `path` until standard input closes. Fails if a packet was dropped.
pub(super) fn run(cluster: &RunningCluster, path: &Path) -> Result<()> {
    let tcpdump = need("tcpdump", "tcpdump", "captures the pods' packets");
    prerequisites::ensure_program(tcpdump, &mut Stages::new())?;
    let file = File::create(path).with_context(|| format!("creating {}", path.display()))?;
    let file = Arc::new(Mutex::new(MergedFile {
        writer: BufWriter::new(file),
        has_header: false,
    }));
    let (ended, ends) = mpsc::channel();
    let mut recorders = Vec::new();
    for node in NODES {
        recorders.push(Recorder::start(cluster, node, &file, ended.clone())?);
    }
    println!("capturing");
    io::copy(&mut io::stdin(), &mut io::sink())?;

    let send = format!("printf '{END_MARK}' >/dev/udp/127.0.0.1/{END_PORT}");
    for node in NODES {
        process::read(cluster.in_node(node.name, "bash")?.args(["-c", &send]))?;
    }
    let mut packets = 0;
    for _ in NODES {
        packets += ends.recv_timeout(END_MARK_TIMEOUT).context(
            "the capture is incomplete: a node was switched off, or its buffer is full",
        )??;
    }
    file.lock()
        .unwrap_or_else(PoisonError::into_inner)
        .writer
        .flush()?;
    let stopped = recorders.iter_mut().map(Recorder::stop);
    let dropped: u64 = stopped.sum::<Result<_>>()?;
    println!("captured {packets} dropped {dropped}");
    ensure!(
        dropped == 0,
        "the capture is incomplete: repeat it with less traffic"
    );
    Ok(())
}

struct Recorder {
    child: Child,
    messages: BufReader<ChildStderr>,
}

impl Recorder {
    /// Starts tcpdump on `node`, and returns once it is listening. When the packet that marks the
    /// end of the capture arrives, the number of captured packets is sent to `ended`.
    fn start(
        cluster: &RunningCluster,
        node: Node,
        file: &Arc<Mutex<MergedFile>>,
        ended: Sender<Result<u64>>,
    ) -> Result<Self> {
        // Capture a packet between two pods only on the sender's node, so that it is not recorded
        // twice.
        let filter = format!(
            "(inbound and src net {own}) \
             or (outbound and dst net {own} and (src host {gateway} or not src net {all})) \
             or (dst host 127.0.0.1 and udp dst port {END_PORT})",
            own = IpFamily::V4.pods_of(node),
            all = IpFamily::V4.pods(),
            gateway = node.gateway(),
        );
        let tcpdump = process::find("tcpdump").context("tcpdump is not installed")?;
        let mut child = cluster
            .in_node(node.name, tcpdump)?
            .args(["--interface=any", "--packet-buffered", "-w", "-"])
            .args(["--buffer-size", BUFFER_KIB, &filter])
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .context("starting tcpdump")?;
        let mut packets = BufReader::new(child.stdout.take().context("tcpdump's output")?);
        let messages = BufReader::new(child.stderr.take().context("tcpdump's messages")?);
        let mut recorder = Self { child, messages };
        let mut said = String::new();
        while !said.contains("listening on") {
            let read = recorder.messages.read_line(&mut said)?;
            ensure!(read > 0, "tcpdump ended on {}: {}", node.name, said.trim());
        }
        let file = Arc::clone(file);
        thread::spawn(move || {
            let copied = copy_packets(&mut packets, &file)
                .with_context(|| format!("copying the packets of {}", node.name));
            let _ = ended.send(copied);
            // Keep reading: tcpdump prints its packet counts only if it can still write its output.
            let _ = io::copy(&mut packets, &mut io::sink());
        });
        Ok(recorder)
    }

    /// Stops tcpdump, and returns how many packets the kernel dropped.
    fn stop(&mut self) -> Result<u64> {
        kill_process(Pid::from_child(&self.child), Signal::TERM)?;
        let mut said = String::new();
        self.messages.read_to_string(&mut said)?;
        said.lines()
            .find(|line| line.ends_with("dropped by kernel"))
            .and_then(|line| line.split(' ').next()?.parse().ok())
            .with_context(|| format!("tcpdump did not count dropped packets: {said}"))
    }
}

impl Drop for Recorder {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// Appends packets to `file` until the packet that marks the end of the capture arrives. Returns
/// the number of packets appended.
fn copy_packets(from: &mut impl Read, file: &Mutex<MergedFile<impl Write>>) -> Result<u64> {
    let lock = || file.lock().unwrap_or_else(PoisonError::into_inner);
    let mut header = [0; FILE_HEADER];
    from.read_exact(&mut header)?;
    {
        let mut file = lock();
        if !std::mem::replace(&mut file.has_header, true) {
            file.writer.write_all(&header)?;
        }
    }
    let mut record = Vec::new();
    let mut packets = 0;
    loop {
        record.resize(PACKET_HEADER, 0);
        from.read_exact(&mut record)?;
        let length = u32::from_ne_bytes(record[8..12].try_into()?);
        record.resize(PACKET_HEADER + usize::try_from(length)?, 0);
        from.read_exact(&mut record[PACKET_HEADER..])?;
        if record.ends_with(END_MARK.as_bytes()) {
            return Ok(packets);
        }
        lock().writer.write_all(&record)?;
        packets += 1;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pcap(packets: &[&str]) -> Vec<u8> {
        let mut bytes = vec![7; FILE_HEADER];
        for packet in packets {
            let length = u32::try_from(packet.len()).unwrap().to_ne_bytes();
            bytes.extend([[0; 4], [0; 4], length, length].concat());
            bytes.extend(packet.as_bytes());
        }
        bytes
    }

    #[test]
    fn captures_merge_under_one_header_and_need_their_end_mark() {
        let file = Mutex::new(MergedFile {
            writer: Vec::new(),
            has_header: false,
        });
        let copy = |packets: &[&str]| copy_packets(&mut pcap(packets).as_slice(), &file);
        assert_eq!(copy(&["a", "bb", END_MARK, "late"]).unwrap(), 2);
        assert_eq!(copy(&["ccc", END_MARK]).unwrap(), 1);
        assert_eq!(file.lock().unwrap().writer, pcap(&["a", "bb", "ccc"]));
        assert!(copy(&["cut off"]).is_err());
    }
}
