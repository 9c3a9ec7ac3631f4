//! Implements `status`, which shows the ring's health once, or keeps refreshing it with `--watch`.

use std::process::ExitCode;
use std::time::Duration;

use anyhow::Result;
use console::{Term, measure_text_width};

use crate::output::{self, Format};
use crate::ring::Ring;
use crate::screen;
use crate::text::plain;
use crate::view::View;

const INTERVAL: Duration = Duration::from_secs(2);

pub(super) async fn show(ring: &Ring, format: Format) -> Result<ExitCode> {
    let view = View::gather(ring).await;
    output::print(&format.render(&view, screen::draw)?)?;
    Ok(view.headline.health.into())
}

/// Keeps refreshing the status until the user interrupts the command. An outage of the API server
/// does not end it.
pub(super) async fn watch(ring: &Ring, format: Format) -> Result<()> {
    let terminal = Term::stdout();
    let redraws = terminal.is_term() && format.is_for_people();
    let mut shown = String::new();
    loop {
        let frame = match ring.read_again().await {
            Ok(ring) => format.render(&View::gather(&ring).await, screen::draw)?,
            Err(error) => {
                let failure = serde_json::json!({"error": format!("{error:#}")});
                format.render(&failure, |_| plain(&format!("error: {error:#}")))?
            }
        };
        if redraws {
            terminal.clear_screen()?;
            output::print(&top_of(&frame, terminal.size()))?;
        } else if frame != shown {
            output::print(&format!("{frame}\n"))?;
        }
        shown = frame;
        tokio::time::sleep(INTERVAL).await;
    }
}

/// The first lines of `frame` that fit the terminal. The rest is cut off, so that the first line,
/// which sums up the ring's health, never scrolls away.
fn top_of(frame: &str, (height, width): (u16, u16)) -> String {
    let mut rows = 0;
    let fits = |line: &&str| {
        rows += measure_text_width(line)
            .div_ceil(width.max(1).into())
            .max(1);
        rows < height.into()
    };
    frame
        .lines()
        .take_while(fits)
        .collect::<Vec<_>>()
        .join("\n")
}
