//! The processor time and the memory of a process, from `/proc`.

use std::fs;

use rustix::process::Pid;

/// The processor time of all running threads. `stat` counts steps of 10 ms, too coarse for short loads.
pub fn processor_seconds(pid: Pid) -> f64 {
    let threads = fs::read_dir(format!("/proc/{}/task", pid.as_raw_nonzero())).unwrap();
    let files = threads.filter_map(|it| fs::read_to_string(it.ok()?.path().join("schedstat")).ok());
    let nanoseconds = files.map(|text| text.split(' ').next().unwrap().parse::<f64>().unwrap());
    nanoseconds.sum::<f64>() / 1e9
}

/// A size in `status`, such as `VmRSS`.
pub fn kibibytes(pid: Pid, field: &str) -> usize {
    let status = fs::read_to_string(format!("/proc/{}/status", pid.as_raw_nonzero())).unwrap();
    let mut lines = status.lines();
    let size = lines.find_map(|line| line.strip_prefix(field)?.strip_prefix(':'));
    size.unwrap().trim_end_matches("kB").trim().parse().unwrap()
}
