//! Provides shell completion through kubectl's plugin mechanism, which works for every shell.
//! kubectl runs a program named `kubectl_complete-dynomite` with the typed words, and reads one
//! candidate from each line of its output.

use std::path::Path;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::Result;
use clap::{Arg, CommandFactory as _, FromArgMatches as _};
use dynomite_api::crd::TIME_LATEST;
use kube::ResourceExt as _;

use crate::arguments::Arguments;
use crate::connection::Connection;
use crate::kubernetes::Kubernetes;
use crate::{output, ring};

const PROGRAM: &str = "kubectl_complete-dynomite";
/// The last line of the completion output. It tells the shell to offer no file names.
const NO_FILES: &str = ":4";
const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);

/// The words to complete, if this program was started as `kubectl_complete-dynomite`.
pub(crate) fn typed_words() -> Option<Vec<String>> {
    let mut words = std::env::args_os().map(|word| word.to_string_lossy().into_owned());
    let program = words.next()?;
    (Path::new(&program).file_stem()? == PROGRAM).then(|| words.collect())
}

pub(crate) async fn answer(words: &[String]) -> Result<ExitCode> {
    let (begun, before) = words
        .split_last()
        .map_or(("", words), |(last, before)| (last, before));
    let mut lines = candidates(before, begun).await.unwrap_or_default();
    lines.retain(|line| line.starts_with(begun));
    lines.push(NO_FILES.to_owned());
    output::print(&lines.join("\n"))?;
    Ok(ExitCode::SUCCESS)
}

async fn candidates(before: &[String], begun: &str) -> Option<Vec<String>> {
    let mut root = Arguments::command()
        .no_binary_name(true)
        .ignore_errors(true);
    let matches = root.try_get_matches_from_mut(before).ok()?;
    let Some((name, given)) = matches.subcommand() else {
        return Some(
            root.get_subcommands()
                .map(|it| it.get_name().to_owned())
                .collect(),
        );
    };
    let command = root.find_subcommand(name)?;
    let long = |flag: &Arg| Some(format!("--{}", flag.get_long()?));
    if begun.starts_with('-') {
        let shown = command.get_arguments().filter(|it| !it.is_hide_set());
        return Some(shown.filter_map(long).collect());
    }
    let awaits_value = |flag: &&Arg| {
        let short = flag.get_short().map(|letter| format!("-{letter}"));
        flag.get_action().takes_values() && [long(flag), short].contains(&before.last().cloned())
    };
    let next_positional = || {
        command
            .get_positionals()
            .find(|it| !given.contains_id(it.get_id().as_str()))
    };
    let wanted = command
        .get_arguments()
        .find(awaits_value)
        .or_else(next_positional)?;
    let id = match wanted.get_id().as_str() {
        "backup" if given.contains_id("time") => "ring",
        "time" => return Some(vec![TIME_LATEST.to_owned()]),
        id => id,
    };
    if !matches!(id, "ring" | "node" | "from") {
        return Some(
            wanted
                .get_possible_values()
                .iter()
                .map(|it| it.get_name().to_owned())
                .collect(),
        );
    }
    let mut connection = Connection::from_arg_matches(&matches).ok()?;
    connection.request_timeout = Some(REQUEST_TIMEOUT);
    let rings = ring::all(&Kubernetes::connect(connection).await.ok()?)
        .await
        .ok()?;
    let names = rings.iter().flat_map(|resource| match id {
        "ring" => vec![resource.name_any()],
        "node" => ring::nodes(resource)
            .map(|node| node.name.clone())
            .collect(),
        _ => resource
            .spec
            .racks
            .iter()
            .map(|rack| rack.name.clone())
            .collect(),
    });
    Some(names.collect())
}
