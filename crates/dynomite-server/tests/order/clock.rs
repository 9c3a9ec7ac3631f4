//! Programs with a wall clock that is ahead.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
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

/// Returns scripts in `dir` that run the programs with a clock that is `seconds` ahead.
pub fn ahead(programs: [&Path; 2], seconds: usize, dir: &Path) -> [PathBuf; 2] {
    if seconds == 0 {
        return programs.map(Path::to_owned);
    }
    let (source, library) = (dir.join("clock.c"), dir.join(format!("clock-{seconds}.so")));
    fs::write(&source, LIBRARY).unwrap();
    let mut compile = Command::new("cc");
    compile.args(["-shared", "-fPIC", &format!("-DAHEAD={seconds}"), "-o"]);
    assert!(
        compile
            .arg(&library)
            .arg(source)
            .status()
            .unwrap()
            .success()
    );
    programs.map(|program| {
        let name = program.file_name().unwrap().display();
        let script = dir.join(format!("{name}-{seconds}"));
        let (library, program) = (library.display(), program.display());
        let text = format!("#!/bin/sh\nLD_PRELOAD='{library}' exec '{program}' \"$@\"\n");
        fs::write(&script, text).unwrap();
        fs::set_permissions(&script, fs::Permissions::from_mode(0o755)).unwrap();
        script
    })
}
