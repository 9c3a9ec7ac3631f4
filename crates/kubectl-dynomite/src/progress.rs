//! Shows the progress of work that the operator does for a command. A terminal gets a progress bar.
//! Other output gets a line for each new message and for every 10%.

use std::time::{Duration, Instant};

use anyhow::{Result, bail, ensure};
use dynomite_api::crd::{ConditionType, condition};
use indicatif::{HumanDuration, ProgressBar, ProgressFinish, ProgressStyle};

use crate::arguments::Waiting;
use crate::kubernetes::ApiError;
use crate::output;
use crate::ring::Ring;
use crate::text::plain;

const INTERVAL: Duration = Duration::from_millis(500);

pub(crate) enum Progress {
    Going {
        percent: u32,
        message: String,
    },
    /// The work is done. This message is the command's last output.
    Done(String),
}

impl Progress {
    pub(crate) fn of(done: usize, all: usize, message: String) -> Self {
        let percent = u32::try_from(done * 100 / all.max(1)).unwrap_or(100);
        Self::Going { percent, message }
    }
}

/// A progress bar that never moves backwards, and vanishes when it is dropped.
pub(crate) struct Bar {
    drawing: ProgressBar,
    start: Instant,
    reached: u32,
    message: String,
}

impl Bar {
    pub(crate) fn new() -> Result<Self> {
        let style =
            ProgressStyle::with_template("{bar:30.green/dim} {pos:>3}%  {elapsed}{prefix}\n{msg}")?;
        Ok(Self {
            drawing: ProgressBar::new(100)
                .with_style(style)
                .with_finish(ProgressFinish::AndClear),
            start: Instant::now(),
            reached: 0,
            message: String::new(),
        })
    }

    pub(crate) fn show(&mut self, percent: u32, message: &str) {
        let reached = percent.clamp(self.reached, 99);
        let left = (self.start.elapsed() * (100 - reached)).checked_div(reached);
        let left = left.map_or_default(|it| format!(", about {} left", HumanDuration(it)));
        if self.drawing.is_hidden() && (message != self.message || reached / 10 > self.reached / 10)
        {
            output::note(&format!("{reached}%{left}: {message}"));
        }
        self.drawing.set_position(reached.into());
        self.drawing.set_prefix(left);
        self.drawing.set_message(plain(message));
        self.reached = reached;
        message.clone_into(&mut self.message);
    }
}

/// Calls `look` repeatedly and shows the progress, until the operator has finished the work.
/// Exiting early, as by Ctrl-C, does not stop the operator.
pub(crate) async fn follow(
    work: &str,
    waiting: Waiting,
    mut look: impl AsyncFnMut() -> Result<Progress>,
) -> Result<()> {
    output::sentence(&format!("Requested {work}."))?;
    if waiting.no_wait {
        return Ok(());
    }
    let mut bar = Bar::new()?;
    loop {
        let (percent, message) = match look().await {
            Ok(Progress::Done(sentence)) => {
                drop(bar);
                return output::sentence(&sentence);
            }
            Ok(Progress::Going { percent, message }) => (percent, message),
            Err(error) if matches!(error.downcast_ref(), Some(ApiError::Unreachable(_))) => {
                (0, error.to_string())
            }
            Err(error) => return Err(error),
        };
        bar.show(percent, &message);
        ensure!(
            waiting
                .timeout
                .is_none_or(|limit| bar.start.elapsed() < limit),
            "{work} has not finished in time, and stays requested: {message}"
        );
        tokio::time::sleep(INTERVAL).await;
    }
}

/// A message that says what the operator is doing or waiting for. Fails if the operator needs the
/// user to act, because waiting would not help.
pub(crate) fn activity(ring: &Ring) -> Result<String> {
    let Some(status) = ring.current_status() else {
        return Ok("the operator has not seen the change yet".to_owned());
    };
    let holds = |of| condition(&status.conditions, of).filter(|it| it.status == "True");
    if let Some(stop) = holds(ConditionType::Stalled).or_else(|| holds(ConditionType::Paused)) {
        bail!(
            "the request is still pending, but the operator needs you to act: {}",
            stop.message
        );
    }
    Ok(holds(ConditionType::Reconciling).map_or_else(
        || "waiting for the operator".to_owned(),
        |it| it.message.clone(),
    ))
}
