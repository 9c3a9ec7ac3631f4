//! Reads the CPU time and the memory use of a process from `/proc`.

use std::fs;

use rustix::process::{Pid, WaitId, WaitIdOptions, waitid};

/// The CPU time of all live threads. It reads `schedstat`, because the 10 ms resolution of `stat`
/// is too coarse for short loads.
pub fn processor_seconds(pid: Pid) -> f64 {
    threads(pid).into_iter().filter_map(seconds_of_thread).sum()
}

/// The CPU time with a resolution of 10 ms. It includes threads that have exited.
pub fn processor_seconds_ever(pid: Pid) -> f64 {
    let stat = fs::read_to_string(format!("/proc/{}/stat", pid.as_raw_nonzero())).unwrap();
    let user_and_system = stat
        .rsplit_once(") ")
        .unwrap()
        .1
        .split(' ')
        .skip(11)
        .take(2);
    user_and_system
        .map(|it| it.parse::<f64>().unwrap() / 100.0)
        .sum()
}

/// Waits until a single-threaded child exits, and returns its CPU time. The caller must still reap
/// the child.
pub fn processor_seconds_at_end(child: Pid) -> f64 {
    waitid(
        WaitId::Pid(child),
        WaitIdOptions::EXITED | WaitIdOptions::NOWAIT,
    )
    .unwrap();
    processor_seconds(child)
}

pub fn threads(pid: Pid) -> Vec<Pid> {
    let threads = fs::read_dir(format!("/proc/{}/task", pid.as_raw_nonzero())).unwrap();
    let ids = threads.filter_map(|it| it.ok()?.file_name().to_str()?.parse().ok());
    ids.filter_map(Pid::from_raw).collect()
}

/// The CPU time of one thread. `None` if the thread has exited.
pub fn seconds_of_thread(thread: Pid) -> Option<f64> {
    let id = thread.as_raw_nonzero();
    let text = fs::read_to_string(format!("/proc/{id}/task/{id}/schedstat")).ok()?;
    Some(text.split(' ').next()?.parse::<f64>().ok()? / 1e9)
}

/// A memory size from `/proc/PID/status`, such as `VmRSS`.
pub fn kibibytes(pid: Pid, field: &str) -> usize {
    try_kibibytes(pid, field).unwrap()
}

/// Like [`kibibytes`], but `None` if the process has exited.
pub fn try_kibibytes(pid: Pid, field: &str) -> Option<usize> {
    let status = fs::read_to_string(format!("/proc/{}/status", pid.as_raw_nonzero())).ok()?;
    let mut lines = status.lines();
    let size = lines.find_map(|line| line.strip_prefix(field)?.strip_prefix(':'));
    size?.trim_end_matches("kB").trim().parse().ok()
}
