//! Implements `obstacles`, which lists the keys that block a rescale. The ring's status does not
//! name these keys, because a user who may read the status may have no permission to read the data.

use std::process::Stdio;

use anyhow::{Context as _, Result, anyhow, ensure};
use dynomite_protocol::rescale::OBSTACLES_COMMAND;
use futures::{StreamExt as _, stream};

use crate::kubernetes::NO_KUBECTL;
use crate::output;
use crate::ring::Ring;
use crate::store::{SESSIONS_MAX, engine_address, redis_cli};
use crate::text::plain;

pub(super) async fn show(ring: &Ring) -> Result<()> {
    ring.ensure_awake()?;
    let questions =
        stream::iter(ring.nodes()).map(async |it| (&it.name, ask(ring, &it.name).await));
    let answers: Vec<_> = questions.buffered(SESSIONS_MAX).collect().await;
    let (mut lines, mut gaps) = (Vec::new(), Vec::new());
    for (node, answer) in answers {
        match answer {
            Ok(text) => lines.extend(
                text.lines()
                    .map(|line| format!("{node}: {}\n", plain(line))),
            ),
            Err(why) => gaps.push(format!("{node}: {why}")),
        }
    }
    output::print(&lines.concat())?;
    ensure!(
        gaps.is_empty(),
        "{} of the nodes could not be queried. The first is {}",
        gaps.len(),
        gaps[0]
    );
    if lines.is_empty() {
        output::sentence("No engine has seen a key that blocks a rescale since it started.")?;
    }
    Ok(())
}

async fn ask(ring: &Ring, node: &str) -> Result<String> {
    let mut command = redis_cli(ring.api(), node, &[]);
    command.args(engine_address(ring)).arg(OBSTACLES_COMMAND);
    let said = command.stdin(Stdio::null()).output();
    let said = tokio::time::timeout(ring.api().request_timeout(), said).await;
    let said = said.map_err(|_| anyhow!("no answer within --request-timeout"))?;
    let said = said.context(NO_KUBECTL)?;
    let [text, errors] = [&said.stdout, &said.stderr].map(|it| String::from_utf8_lossy(it));
    ensure!(
        said.status.success(),
        "{}",
        errors.lines().next().unwrap_or("kubectl has failed")
    );
    ensure!(
        !text.starts_with("ERR "),
        "its engine is of an older release, which writes the key of a failed move to its log"
    );
    Ok(text.trim().to_owned())
}
