//! Reads the number, the model and the load of this machine's CPUs, and pins processes to them.

use std::fs;
use std::net::SocketAddr;
use std::process::Command;

use rustix::io::Errno;
use rustix::process::Pid;
use rustix::thread::{CpuSet, sched_getaffinity, sched_setaffinity};

use dynomite_rig::usage;

/// The CPUs that this thread may use.
pub fn processors() -> Vec<usize> {
    let allowed = sched_getaffinity(None).unwrap();
    (0..CpuSet::MAX_CPU)
        .filter(|it| allowed.is_set(*it))
        .collect()
}

pub fn processor_count() -> u32 {
    processors().len().try_into().unwrap()
}

/// The load average of the last minute.
pub fn load() -> f64 {
    let text = fs::read_to_string("/proc/loadavg").unwrap();
    text.split(' ').next().unwrap().parse().unwrap()
}

/// The number and the model of the CPUs. A hypervisor may shorten the model's name to a product
/// line, so the numbers that identify the generation follow it.
pub fn description() -> String {
    let text = fs::read_to_string("/proc/cpuinfo").unwrap();
    let field = |name: &str| {
        let mut fields = text.lines().filter_map(|it| it.split_once(':'));
        fields.find_map(|(key, value)| (key.trim() == name).then(|| value.trim()))
    };
    let generation = (field("cpu family").zip(field("model")))
        .map(|(family, model)| format!(", family {family}, model {model}"));
    format!(
        "{} CPUs ({}{})",
        processor_count(),
        field("model name").unwrap_or(std::env::consts::ARCH),
        generation.unwrap_or_default()
    )
}

/// A sentence with the CPUs and the load average, which a reader needs to judge the
/// results.
pub fn circumstances() -> String {
    format!(
        "All programs share {}. The load average of the last minute is {}.",
        description(),
        load()
    )
}

/// Pins this thread, and all programs that it starts, to these CPUs.
pub fn stay_on(processors: &[usize]) {
    sched_setaffinity(None, &set_of(processors)).unwrap();
}

pub fn move_to(processors: &[usize], process: Pid) {
    for thread in usage::threads(process) {
        let moved = sched_setaffinity(Some(thread), &set_of(processors));
        // Allow `ESRCH`, because the thread may have exited since it was listed.
        assert!(matches!(moved, Ok(()) | Err(Errno::SRCH)), "{moved:?}");
    }
}

fn set_of(processors: &[usize]) -> CpuSet {
    let mut set = CpuSet::new();
    for processor in processors {
        set.set(*processor);
    }
    set
}

/// The CPU seconds that these processes have used so far.
pub fn seconds(processes: &[Pid]) -> f64 {
    processes
        .iter()
        .copied()
        .map(usage::processor_seconds)
        .sum()
}

/// The payload bytes that have been received on the open connections to these addresses, summed
/// over both ends. The numbers are the kernel's, read with `ss`.
pub fn received_bytes(addresses: &[SocketAddr]) -> f64 {
    if addresses.is_empty() {
        return 0.0;
    }
    let ends: Vec<_> = addresses
        .iter()
        .map(|it| format!("src {it} or dst {it}"))
        .collect();
    let output = Command::new("ss")
        .args(["-tiHn", &ends.join(" or ")])
        .output();
    let output = output.expect("`ss` runs: install iproute2");
    let text = String::from_utf8_lossy(&output.stdout);
    let counts = text
        .split_whitespace()
        .filter_map(|it| it.strip_prefix("bytes_received:"));
    counts.filter_map(|it| it.parse::<f64>().ok()).sum()
}
