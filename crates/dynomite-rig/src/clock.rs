//! Programs with a wall clock that is ahead or behind.

use std::fs;
use std::path::Path;
use std::process::Command;

/// Replaces the C library's three wall clocks. It allocates nothing, because Redis' allocator reads
/// the clock while it starts, and hangs with libfaketime.
const LIBRARY: &str = r"
#include <sys/syscall.h>
#include <sys/time.h>
#include <time.h>
#include <unistd.h>

int clock_gettime(clockid_t clock, struct timespec *at) {
    int result = syscall(SYS_clock_gettime, clock, at);
    if (clock == CLOCK_REALTIME) at->tv_sec += AHEAD;
    return result;
}
int gettimeofday(struct timeval *at, void *zone) {
    int result = syscall(SYS_gettimeofday, at, zone);
    at->tv_sec += AHEAD;
    return result;
}
time_t time(time_t *out) {
    struct timeval at;
    gettimeofday(&at, 0);
    if (out) *out = at.tv_sec;
    return at.tv_sec;
}
";

/// Gives a program a clock that is `seconds` ahead. The library is kept in `dir`.
pub(crate) fn ahead(command: Command, seconds: usize, dir: &Path) -> Command {
    if seconds == 0 {
        return command;
    }
    shifted(command, seconds.cast_signed(), dir)
}

/// A store with this clock loads and shows the keys that have expired during a test.
pub fn an_hour_ago(command: Command, dir: &Path) -> Command {
    shifted(command, -3600, dir)
}

fn shifted(mut command: Command, seconds: isize, dir: &Path) -> Command {
    let (source, library) = (dir.join("clock.c"), dir.join(format!("clock-{seconds}.so")));
    if !library.exists() {
        fs::write(&source, LIBRARY).unwrap();
        let mut compile = Command::new("cc");
        compile.args(["-shared", "-fPIC", &format!("-DAHEAD={seconds}"), "-o"]);
        compile.arg(&library).arg(source);
        assert!(compile.status().unwrap().success());
    }
    command.env("LD_PRELOAD", library);
    command
}
