//! Implements `switchover`, which moves the leaders out of racks, for example before maintenance of
//! their zone.

use std::time::Duration;

use anyhow::{Result, ensure};
use dynomite_api::annotations::ANNOTATION_NO_LEADERS_IN;
use dynomite_api::crd::{ConditionType, condition};

use crate::arguments::Waiting;
use crate::output;
use crate::progress::{self, Progress};
use crate::ring::Ring;
use crate::view::View;

/// The default timeout of `switchover`. A leadership transfer is quick. But older releases ignore
/// the annotation that requests it, and the command would then wait for ever.
const SWITCHOVER_TIMEOUT: Duration = Duration::from_mins(1);

pub(super) async fn move_out(ring: &Ring, racks: &[String], waiting: Waiting) -> Result<()> {
    ring.ensure_active()?;
    let known: Vec<String> = ring.spec().racks.iter().map(|it| it.name.clone()).collect();
    for rack in racks {
        ensure!(
            known.contains(rack),
            "the ring has no rack {rack}: choose from {}",
            known.join(", ")
        );
    }
    ensure!(
        known.iter().any(|it| !racks.contains(it)),
        "the leaders need a rack: leave at least one out of --from"
    );
    let order = ring
        .status()
        .and_then(|it| condition(&it.conditions, ConditionType::OneOrder));
    ensure!(
        order.is_some_and(|it| it.status == "True"),
        "the ring has no leaders: see its condition OneOrder"
    );
    let home = ring.status().and_then(|it| it.home.as_ref());
    ensure!(
        home.is_none_or(|it| it.tokens_at_home > 0),
        "the ring follows another datacenter, and has no leaders: `kubectl dynomite promote` moves the home here"
    );
    let list = racks.join(",");
    ring.annotate(ANNOTATION_NO_LEADERS_IN, Some(list.clone()))
        .await?;
    let waiting = Waiting {
        timeout: waiting.timeout.or(Some(SWITCHOVER_TIMEOUT)),
        ..waiting
    };
    progress::follow("the switchover", waiting, async || {
        let view = View::gather(&ring.read_again().await?).await;
        let done = view.nodes.iter().filter(|node| node.leader && !racks.contains(&node.rack)).count();
        let all = view.tokens.len();
        Ok(if done == all {
            Progress::Done(format!("No leader is in {list}. `kubectl dynomite switchover --clear` lets leaders return."))
        } else {
            Progress::of(done, all, format!("{done} of {all} tokens have a leader outside {list}; a handover needs a replica in sync, and an operator and nodes that are as new as this plugin"))
        })
    }).await
}

pub(super) async fn allow_everywhere(ring: &Ring) -> Result<()> {
    ring.annotate(ANNOTATION_NO_LEADERS_IN, None).await?;
    output::sentence("Leaders may be in every rack again.")
}
