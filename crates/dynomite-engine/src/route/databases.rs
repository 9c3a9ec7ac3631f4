//! Checks whether a client may use a database, and handles the commands that refer to a second
//! database.

use bytes::Bytes;
use dynomite_protocol::database::Database;
use dynomite_protocol::resp::{Request, write};
use dynomite_protocol::store::Ability;

use super::Router;
use crate::command::{Command, key_args, target_database};
use crate::error_text;
use crate::ring::Place;

impl Router<'_> {
    /// Whether the keys of the request's database are on several nodes.
    pub(crate) fn is_spread(&self) -> bool {
        self.database.is_zero() && self.ring.is_spread()
    }

    /// The key range (segment) whose replicas hold all keys of the request's database; `None` for
    /// database 0.
    pub(super) fn database_segment(&self) -> Option<usize> {
        (!self.database.is_zero()).then(|| self.ring.segment_at(Place::FirstGroup).ok())?
    }

    pub(crate) fn keyless_segment(&self) -> usize {
        self.database_segment()
            .unwrap_or_else(|| self.ring.own_segment())
    }

    /// The database whose number is in this argument, or the error for the client.
    pub(crate) fn database_at(&self, request: &Request, at: usize) -> Result<Database, Bytes> {
        let number = request.number(at);
        let number = number.ok_or_else(|| write::error_reply(error_text::NO_INTEGER))?;
        let database = Database::new(number);
        let database = database.ok_or_else(|| write::error_reply(error_text::NO_SUCH_DATABASE))?;
        if !database.is_zero() {
            self.check_has_databases()?;
        }
        Ok(database)
    }

    /// Fails with the error for the client unless databases 1 to 15 accept requests now.
    pub(crate) fn check_databases(&self, command: &Command) -> Result<(), Bytes> {
        self.check_has_databases()?;
        self.check_decider(command.name, self.ring.segment_at(Place::FirstGroup)?)
    }

    fn check_has_databases(&self) -> Result<(), Bytes> {
        let has_search = self.catalog.has_search();
        if self.ring.first_group().is_some() && !has_search {
            return Ok(());
        }
        self.ring.check_known()?;
        let advice = if has_search {
            "its module Search would mix their keys up: set the client's database to 0"
        } else if !self.settings.store_kind.has(Ability::Databases) {
            "its kind of store has no others: set the client's database to 0"
        } else if self.ring.topology().datacenters().len() > 1 {
            "it has several datacenters and no home: set spec.home"
        } else if self.replication.order().has_leaders() {
            "some nodes may not support more: finish the upgrade in all datacenters"
        } else {
            "the others need one order of writes: set spec.consistency.order to One"
        };
        Err(write::error_reply(&format!(
            "{}: this ring has one database, number 0, because {advice}",
            error_text::NO_SUCH_DATABASE
        )))
    }

    /// Whether a request moves or copies a key between database 0 and another database.
    pub(crate) fn crosses_zero(&self, command: &Command, request: &Request) -> bool {
        let target = target_database(command, request).and_then(|at| request.number(at));
        target.is_some_and(|it| (it == 0) != self.database.is_zero())
    }

    /// Rewrites a `MOVE` or `COPY` to use the store's number for the destination database; `None`
    /// for any other request.
    pub(crate) fn with_store_target(
        &self,
        command: &Command,
        request: &Request,
    ) -> Result<Option<Request>, Bytes> {
        let Some(at) = target_database(command, request) else {
            return Ok(None);
        };
        let target = self.database_at(request, at)?;
        // Check every `MOVE`, because Kvrocks reports success for it but moves nothing.
        if !target.is_zero() || command.name == "move" {
            self.check_databases(command)?;
        }
        if self.ring.is_spread() && self.crosses_zero(command, request) {
            let text = "ERR Dynomite: COMMAND cannot cross between database 0 and the others while a rack has several \
                nodes: use DUMP and RESTORE";
            return Err(error_text::about(command.name, text));
        }
        if target.is_zero()
            && key_args(command, request)
                .last()
                .is_some_and(<[u8]>::is_empty)
        {
            return Err(error_text::reply(error_text::EMPTY_KEY));
        }
        let number = target.in_store().to_string();
        Ok(Some(request.with_arg(at, number.as_bytes())))
    }
}
