//! Finds the ring that the command line refers to, and runs the subcommand on it.

mod backups;
mod cli;
mod detachment;
mod growth;
mod key;
mod key_recovery;
mod leaders;
mod links;
mod logs;
mod obstacles;
mod pods;
mod promotion;
mod release_patches;
mod report;
mod restore;
mod size;
mod status;
mod suspension;
mod top;
mod version;
mod writes;

use std::process::ExitCode;

use anyhow::{Result, anyhow};
use dynomite_protocol::store::Ability;

use crate::arguments::{Arguments, CLI_HINT, Command};
use crate::kubernetes::{Kubernetes, Missing};
use crate::page;
use crate::ring::Ring;

pub(crate) async fn run(arguments: Arguments) -> Result<ExitCode> {
    if let Command::Version {
        downgrade: false, ..
    } = arguments.command
    {
        version::show_own()?;
    }
    let api = Kubernetes::connect(arguments.connection).await?;
    let ring = &find_ring(api, &arguments.command).await?;
    if let Some(ability) = needed_ability(&arguments.command) {
        ring.spec().store.kind.require(ability)?;
    }
    match arguments.command {
        Command::Status {
            format,
            watch: false,
            ..
        } => return status::show(ring, format).await,
        Command::Key {
            name,
            hex,
            database,
            format,
            ..
        } => return key::show(ring, database, &name, hex, format).await,
        Command::Cli {
            node,
            database,
            command,
            ..
        } => {
            return cli::run(ring, node.as_deref(), database, &command).await;
        }
        Command::Status { format, .. } => status::watch(ring, format).await,
        Command::Top { format, keys, .. } => top::show(ring, keys, format).await,
        Command::Ui { port, .. } => page::serve(ring, port).await,
        Command::Join {
            other,
            local_writes,
            consent,
            waiting,
            ..
        } => Box::pin(links::join(ring, &other, local_writes, consent, waiting)).await,
        Command::Detach {
            home,
            consent,
            waiting,
            ..
        } => Box::pin(detachment::detach(ring, &home, consent, waiting)).await,
        Command::Backup {
            name,
            store,
            time,
            waiting,
            ..
        } => backups::take(ring, name, store, time, waiting).await,
        Command::Backups { format, .. } => backups::list(ring, format).await,
        Command::Writes(asked) => writes::list(ring, &asked).await,
        Command::Restore(asked) => match &asked.keys {
            Some(pattern) => Box::pin(key_recovery::recover(ring, &asked, pattern)).await,
            None => restore::restore(ring, &asked).await,
        },
        Command::Scale {
            nodes,
            allow_separate_keys,
            with,
            consent,
            waiting,
            ..
        } if !with.is_empty() => {
            Box::pin(growth::grow(
                ring,
                &with,
                nodes,
                allow_separate_keys,
                consent,
                waiting,
            ))
            .await
        }
        Command::Scale {
            nodes,
            allow_separate_keys,
            waiting,
            ..
        } => size::scale(ring, nodes, allow_separate_keys, waiting).await,
        Command::Obstacles { .. } => obstacles::show(ring).await,
        Command::Version {
            downgrade: true, ..
        } => release_patches::show_downgrade(ring).await,
        Command::Version { .. } => version::show(ring).await,
        Command::Restart { waiting, .. } => pods::restart(ring, waiting).await,
        Command::Replace {
            node,
            force,
            consent,
            waiting,
            ..
        } => pods::replace(ring, &node, force, consent, waiting).await,
        Command::Maintenance { length, .. } => pods::open_window(ring, length).await,
        Command::Switchover { clear: true, .. } => leaders::allow_everywhere(ring).await,
        Command::Switchover { from, waiting, .. } => leaders::move_out(ring, &from, waiting).await,
        Command::Promote {
            force,
            consent,
            waiting,
            ..
        } => promotion::promote(ring, force, consent, waiting).await,
        Command::Pause { .. } => suspension::pause(ring).await,
        Command::Hibernate {
            consent, waiting, ..
        } => suspension::hibernate(ring, consent, waiting).await,
        Command::Resume { waiting, .. } => suspension::resume(ring, waiting).await,
        Command::Logs {
            node, tail, follow, ..
        } => logs::print(ring, node.as_deref(), tail, follow).await,
        Command::Report {
            file,
            operator_namespace,
            ..
        } => report::write(ring, file, &operator_namespace).await,
    }?;
    Ok(ExitCode::SUCCESS)
}

async fn find_ring(api: Kubernetes, command: &Command) -> Result<Ring> {
    Ring::find(api, command)
        .await
        .map_err(|error| match command {
            // Add a hint about `--`, because in `kubectl dynomite cli ping` the Redis command is
            // parsed as a ring's name.
            Command::Cli {
                target, command, ..
            } if target.ring.is_some() && command.is_empty() && error.is::<Missing>() => {
                anyhow!("{error}; or {CLI_HINT}")
            }
            _ => error,
        })
}

fn needed_ability(command: &Command) -> Option<Ability> {
    match command {
        Command::Backup { .. }
        | Command::Backups { .. }
        | Command::Writes(_)
        | Command::Restore(_) => Some(Ability::Backups),
        Command::Join {
            local_writes: true, ..
        } => Some(Ability::LocalWrites),
        Command::Join { .. } | Command::Promote { .. } => Some(Ability::Datacenters),
        Command::Scale { .. } | Command::Obstacles { .. } => Some(Ability::Resharding),
        Command::Switchover { clear: false, .. } => Some(Ability::OneOrder),
        Command::Key { database, .. } | Command::Cli { database, .. } if !database.is_zero() => {
            Some(Ability::Databases)
        }
        Command::Hibernate { .. } => Some(Ability::Volume),
        _ => None,
    }
}
