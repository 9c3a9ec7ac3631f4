//! Caches, a session store and a rate limiter of `tests/applications` run in both datacenters at once.

use std::io::{BufRead as _, BufReader, Write as _};
use std::process::{Child, ChildStdout, Command, Stdio};

use dynomite_rig::Datacenters;

use super::{settle, start_in_long_runs, wait_for_all};
use crate::order::following::APP;

struct Application {
    child: Child,
    output: BufReader<ChildStdout>,
}

impl Application {
    fn start(name: &str, both: &Datacenters) -> Self {
        assert!(
            Command::new(APP)
                .args(["install", name])
                .status()
                .unwrap()
                .success()
        );
        let [home, following] = [&both.home, &both.following].map(|ring| ring.node(0).clients);
        let mut child = Command::new(APP)
            .args([
                "run",
                name,
                &home.ip().to_string(),
                &home.port().to_string(),
                "1",
            ])
            .env("FOLLOWING_HOST", following.ip().to_string())
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        let output = BufReader::new(child.stdout.take().unwrap());
        Self { child, output }
    }

    fn wait_for(&mut self, word: &str) {
        let mut lines = (&mut self.output)
            .lines()
            .map(Result::unwrap)
            .inspect(|line| println!("{line}"));
        assert!(
            lines.any(|line| line.starts_with(word)),
            "the application ended before `{word}`"
        );
    }

    fn go_on_until(&mut self, word: &str) {
        self.child.stdin.as_mut().unwrap().write_all(b"\n").unwrap();
        self.wait_for(word);
    }
}

#[test]
fn sessions_and_rate_limits_work_on_both_sides_of_a_partition_in_long_runs() {
    run_through_a_partition(&["express-session", "rack-attack"]);
}

#[test]
fn djangos_caches_act_in_a_partition_as_the_manual_says_in_long_runs() {
    run_through_a_partition(&["django"]);
}

fn run_through_a_partition(names: &[&str]) {
    let Some(both) = start_in_long_runs() else {
        return;
    };
    for name in names {
        let mut application = Application::start(name, &both);
        application.wait_for("halfway");
        settle(&both);
        both.cut();
        application.go_on_until("finished");
        wait_for_all(&both.following, "the writes are pending", |it| {
            it.pending > 0
        });
        settle(&both);
        application.go_on_until("result");
        assert!(application.child.wait().unwrap().success());
    }
}
