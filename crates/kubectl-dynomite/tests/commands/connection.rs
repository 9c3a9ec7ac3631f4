//! Tests the ways in which the plugin reaches a cluster. The tests use a real kubectl, from
//! `KUBECTL_PATH` or the `PATH`.

use std::fs;
use std::io::{ErrorKind, Read as _};
use std::os::unix::fs::PermissionsExt as _;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use serde_json::{Value, json};

use crate::server::{PROGRAM, RING, Server, expect, metrics_path, recorded};
use crate::tls;
use crate::views::Running;

fn kubectl() -> Option<PathBuf> {
    let path = std::env::var_os("PATH").unwrap_or_default();
    let mut candidates = std::env::split_paths(&path).map(|it| it.join("kubectl"));
    let named = std::env::var_os("KUBECTL_PATH").map(PathBuf::from);
    let found = named.or_else(|| candidates.find(|it| it.is_file()));
    test_tier::or_skip(found, "kubectl is not installed")
}

fn plugin(kubectl: &Path, server: &Server, words: &str) -> Command {
    let mut command = server.command(PROGRAM, words);
    command.env("KUBECTL_PATH", kubectl);
    command
}

/// Changes the kubeconfig's cluster, and adds the user `ann`.
fn configure(server: &Server, cluster: &Value, user: &Value) {
    let file = server.file("config");
    let mut config: Value = serde_json::from_slice(&fs::read(&file).unwrap()).unwrap();
    json_patch::merge(&mut config["clusters"][0]["cluster"], cluster);
    config["users"] = json!([{"name": "ann", "user": user}]);
    fs::write(file, config.to_string()).unwrap();
}

fn secure_cluster(server: &Server) -> Value {
    let url = format!("https://{}", tls::front(server));
    json!({"server": url, "certificate-authority": "ca.pem", "tls-server-name": "api"})
}

#[test]
fn kubeconfigs_are_merged_and_a_server_may_have_a_path() {
    let Some(kubectl) = kubectl() else { return };
    let server = Server::healthy();
    let url = format!("http://{}/clusters/7", server.address());
    configure(&server, &json!({"server": url}), &json!({}));
    fs::write(server.file("empty"), "").unwrap();
    let mut pause = plugin(&kubectl, &server, "pause --request-timeout=0s");
    expect(pause.env("KUBECONFIG", "empty::config:absent"), 0, "");
    assert_eq!(server.get(RING)["spec"]["paused"], true);
    assert!(server.has_seen("PATCH /clusters/7/apis/"));
    let said = expect(
        &mut plugin(&kubectl, &server, "status --user other"),
        1,
        "\"other\" does not exist",
    );
    assert_eq!(said.lines().count(), 1, "{said}");
}

#[test]
fn the_flags_of_kubectl_and_a_v1_certificate_reach_a_server_in_no_proxy() {
    let Some(kubectl) = kubectl() else { return };
    let (server, proxy) = (Server::healthy(), Server::healthy());
    fs::write(server.file("me.pem"), recorded("client-v1.pem")).unwrap();
    let words = format!(
        "backups -n shop --cluster test -s https://{} --client-certificate me.pem --client-key me.pem \
         --token secret --as bob --as-group a --as-group b --as-uid 7 --request-timeout 90",
        tls::front(&server)
    );
    for (trust, code, part) in [
        (
            "--certificate-authority ca.pem --tls-server-name api",
            0,
            "no backups",
        ),
        ("--insecure-skip-tls-verify", 0, "no backups"),
        ("--certificate-authority ca.pem", 1, "x509"),
    ] {
        let mut command = plugin(&kubectl, &server, &format!("{words} {trust}"));
        command.env(
            "HTTPS_PROXY",
            format!("http://localhost:{}", proxy.address().port()),
        );
        let said = expect(command.env("NO_PROXY", "127.0.0.1"), code, part);
        assert_eq!(said.lines().count(), 1, "{said}");
    }
    for header in [
        r#""Bearer secret""#,
        r#"user": "bob""#,
        r#"group": "a""#,
        r#"group": "b""#,
        r#"uid": "7""#,
    ] {
        assert!(server.has_seen(header), "{header}");
    }
    assert!(!proxy.has_seen("CONNECT"));
}

#[test]
fn the_proxy_of_the_kubeconfig_is_used_in_spite_of_no_proxy() {
    let Some(kubectl) = kubectl() else { return };
    let (server, proxy) = (Server::healthy(), Server::healthy());
    let url = format!("http://{}", proxy.address());
    configure(&server, &json!({"proxy-url": url}), &json!({}));
    let mut backups = plugin(&kubectl, &server, "backups -n shop");
    expect(backups.env("NO_PROXY", "127.0.0.1"), 0, "no backups");
    assert!(proxy.has_seen("dynomitebackups") && !server.has_seen("GET"));
}

#[test]
fn one_login_serves_all_requests_and_port_forwards() {
    let Some(kubectl) = kubectl() else { return };
    let server = Server::healthy();
    let (version, pem) = ("client.authentication.k8s.io/v1", recorded("client-v1.pem"));
    let credential = json!({"apiVersion": version, "kind": "ExecCredential",
        "status": {"token": "fresh", "clientCertificateData": pem, "clientKeyData": pem}});
    let script = r#"printf 'Log in: ' >&2; printf %s "$0""#;
    let exec = json!({"apiVersion": version, "interactiveMode": "Never", "command": "/bin/sh",
        "args": ["-c", script, credential.to_string()]});
    configure(&server, &secure_cluster(&server), &json!({"exec": exec}));
    server.put(&metrics_path("ring-dc1-b-0"), &json!(503));
    server.put(
        "pods/ring-dc1-b-0/portforward",
        &json!(recorded("metrics.txt")),
    );
    let said = expect(
        &mut plugin(&kubectl, &server, "status --user ann"),
        0,
        "Healthy",
    );
    assert!(
        said.matches("Log in: ").count() == 1 && !said.contains('?'),
        "{said}"
    );
    assert!(server.has_seen("Bearer fresh"));
}

#[test]
fn the_relay_is_private_and_ends_when_the_plugin_is_killed() {
    let Some(kubectl) = kubectl() else { return };
    let (server, temporary) = (Server::healthy(), tempfile::tempdir().unwrap());
    let mut command = plugin(&kubectl, &server, "status -n shop --watch");
    let mut watch = Running::of(command.env("TMPDIR", temporary.path()));
    watch.line_with("Backups");
    let directory = fs::read_dir(&temporary).unwrap().next().unwrap().unwrap();
    assert_eq!(
        directory.metadata().unwrap().permissions().mode() & 0o777,
        0o700
    );
    let mut socket = UnixStream::connect(directory.path().join("api")).unwrap();
    socket
        .set_read_timeout(Some(Duration::from_mins(1)))
        .unwrap();
    drop(watch);
    let end = socket.read(&mut [0]).map_err(|it| it.kind());
    assert!(
        matches!(end, Ok(0) | Err(ErrorKind::ConnectionReset)),
        "{end:?}"
    );
}

#[test]
fn without_kubectl_its_flags_are_refused_and_not_ignored() {
    let server = Server::healthy();
    server.expect("pause --cluster other", 1, "kubectl cannot be started");
    assert!(server.writes().is_empty());
}
