//! Runs programs with a wall clock that is ahead or behind.

use std::fs;
use std::path::Path;
use std::process::Command;

/// The C source of an `LD_PRELOAD` library that replaces the three wall-clock functions of libc.
/// The library must not allocate, because Redis' allocator reads the clock while it initialises.
/// For that reason, Redis hangs with libfaketime.
const LIBRARY: &str = r"
#include <sys/syscall.h>
#include <sys/time.h>
#include <time.h>
#include <unistd.h>

int clock_gettime(clockid_t clock, struct timespec *at) {
    int result = syscall(SYS_clock_gettime, clock, at);
    if (clock == CLOCK_REALTIME) {
        long long nanos = at->tv_sec * 1000000000LL + at->tv_nsec + AHEAD * 1000000LL;
        at->tv_sec = nanos / 1000000000;
        at->tv_nsec = nanos % 1000000000;
    }
    return result;
}
int gettimeofday(struct timeval *at, void *zone) {
    int result = syscall(SYS_gettimeofday, at, zone);
    long long micros = at->tv_sec * 1000000LL + at->tv_usec + AHEAD * 1000LL;
    at->tv_sec = micros / 1000000;
    at->tv_usec = micros % 1000000;
    return result;
}
time_t time(time_t *out) {
    struct timeval at;
    gettimeofday(&at, 0);
    if (out) *out = at.tv_sec;
    return at.tv_sec;
}
";

/// Makes `command` run with a clock that is `millis` milliseconds ahead. The preloaded library that
/// shifts the clock is compiled into `dir`.
pub(crate) fn ahead(command: Command, millis: usize, dir: &Path) -> Command {
    if millis == 0 {
        return command;
    }
    shifted(command, millis.cast_signed(), dir)
}

/// Sets a program's clock back by an hour. A store with this clock still loads and returns keys
/// that have expired during a test.
pub fn an_hour_ago(command: Command, dir: &Path) -> Command {
    shifted(command, -3_600_000, dir)
}

fn shifted(mut command: Command, millis: isize, dir: &Path) -> Command {
    let (source, library) = (dir.join("clock.c"), dir.join(format!("clock-{millis}.so")));
    if !library.exists() {
        fs::write(&source, LIBRARY).unwrap();
        let mut compile = Command::new("cc");
        compile.arg("-std=gnu23");
        compile.args(["-shared", "-fPIC", &format!("-DAHEAD={millis}"), "-o"]);
        compile.arg(&library).arg(source);
        assert!(compile.status().unwrap().success());
    }
    command.env("LD_PRELOAD", library);
    command
}
