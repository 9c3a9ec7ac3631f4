//! Rejects the commands that follow a refused `MULTI` or `SELECT`.
//!
//! The client means them for a transaction or another database, and would repeat them all after the
//! error.

use bytes::Bytes;
use dynomite_protocol::resp::write;

use crate::command::{Class, Command};
use crate::engine::Engine;
use crate::now::Now;
use crate::output::SessionId;
use crate::transaction::ABORTED;

const NOT_EXECUTED: &str = "ERR Dynomite: not executed, because the MULTI before it was refused: \
    send the commands without MULTI, after DISCARD";

const OTHER_DATABASE: &str = "ERR Dynomite: not executed, because the SELECT before it was refused: \
    a ring has one database, number 0; set the client's database to 0";

impl Engine {
    /// The reply to a command that an earlier refusal blocks; `None` if the command may run.
    pub(crate) fn answer_after_refusal(
        &mut self,
        now: Now,
        id: SessionId,
        command: &Command,
    ) -> Option<Bytes> {
        let client = self.client_mut(id)?;
        if client.transaction_refused {
            let ends = matches!(command.name, "exec" | "discard");
            client.transaction_refused = !ends;
            if ends {
                self.end_transaction(now, id);
            }
            return match command.name {
                "exec" => Some(write::error_reply(ABORTED)),
                "discard" => Some(write::OK),
                "quit" | "reset" => None,
                _ => Some(write::error_reply(NOT_EXECUTED)),
            };
        }
        let concerns_data = match command.class {
            Class::Own | Class::PubSub | Class::Refused(_) | Class::Store => false,
            Class::Transaction => command.name == "watch",
            _ => true,
        };
        (client.database_refused && concerns_data).then(|| write::error_reply(OTHER_DATABASE))
    }
}
