//! The tests of two client libraries, against three racks of two nodes.

use std::process::Command;

use dynomite_rig::{eventually, stores};

use super::start;
use crate::{FLUSH, is_long};

/// Runs a program against a node that decides nothing. The options name its host and its port.
fn output_of(command: &mut Command, [host, port]: [&str; 2]) -> Option<String> {
    let ring = start(3, 2, FLUSH)?;
    let address = ring.node(3).clients;
    command.args([
        host,
        &address.ip().to_string(),
        port,
        &address.port().to_string(),
    ]);
    let output = command.current_dir(&**ring.dir()).output().unwrap();
    Some(String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned())
}

#[test]
fn memccapable_passes() {
    let Some(program) = stores::named_by("DYNOMITE_MEMCCAPABLE") else {
        return;
    };
    let Some(output) = output_of(
        Command::new(program).args(["-a", "-v", "-t", "60"]),
        ["-h", "-p"],
    ) else {
        return;
    };
    assert_eq!(output.matches("[pass]").count(), 27, "{output}");
}

fn pytest(selection: &str) -> Option<String> {
    let packages = stores::named_by("DYNOMITE_PYMEMCACHE")?;
    let mut pytest = Command::new("python3");
    pytest
        .env("PYTHONPATH", &packages)
        .args("-m pytest -q -p no:cacheprovider --disable-warnings --tb=line -k".split(' '))
        .arg(selection)
        .arg(packages.join("pymemcache/test/test_integration.py"));
    output_of(&mut pytest, ["--server", "--port"])
}

#[test]
fn the_integration_tests_of_pymemcache_pass_in_long_runs() {
    // `test_tls` needs a server with pymemcache's own certificate.
    let Some(output) = is_long()
        .then(|| pytest("not test_tls and not test_touch"))
        .flatten()
    else {
        return;
    };
    // `test_misc` changes the memory limit of its store, which a ring refuses.
    assert!(output.contains("6 failed, 88 passed"), "{output}");
    let mut failures = output.lines().filter(|line| line.starts_with("FAILED"));
    assert!(
        failures.all(|line| line.contains("::test_misc[")),
        "{output}"
    );
    assert!(output.contains("would reach only one store"), "{output}");

    // It touches an item with a lifetime of one second, which ends at the next tick of memcached's clock.
    eventually("test_touch passes between two ticks", || {
        pytest("test_touch").unwrap().contains("6 passed")
    });
}
