//! Passes each request to the code for the clients' protocol, RESP or memcached. That code decides
//! which stores get the request. Both protocols share the code that then executes and replicates
//! it.

use dynomite_protocol::dnode::{Header, Kind};

use super::{Context, Features, memcached};
use crate::interface::SessionId;
use crate::job::RequestPlan;
use crate::session::AnyRequest;

impl Features {
    /// Decides what to do with a new request. `header` is the peer protocol's header, and is `None`
    /// for a client's request.
    #[inline]
    pub(crate) fn plan(
        &mut self,
        cx: &mut Context<'_>,
        id: SessionId,
        request: AnyRequest,
        header: Option<&Header>,
    ) -> RequestPlan {
        let request = match request {
            AnyRequest::Resp(ref request) => request,
            AnyRequest::Memcached(request) => {
                let admitted = cx.sessions.admit_memcached(id, request);
                return admitted.map_or(RequestPlan::Later, |it| {
                    memcached::plan(cx, &mut self.used_items, id, it)
                });
            }
        };
        if let Some(header) = header {
            let (replication, mut cx) = cx.replication();
            replication.take_header(&mut cx, id, header, request);
        } else if self.topics.is_monitored() {
            self.topics.show_to_monitors(cx, id, request);
        }
        let plan = match header {
            None => self.plan_for_client(cx, id, request),
            Some(header) if cx.settings.speaks_memcached() => {
                memcached::plan_for_peer(cx, id, header, request).into()
            }
            Some(header) if header.kind == Kind::Forward => self.plan_for_forward(cx, id, request),
            Some(header) => self.plan_for_peer(cx, id, header, request).into(),
        };
        // Choose the answer's RESP version only after the request has been handled, because `HELLO`
        // is answered in the version that it has just selected.
        cx.sessions.shape_newest(id, cx.catalog, request);
        plan
    }

    /// Decides what to do with a request that had to wait and may now continue.
    pub(crate) fn plan_parked(
        &mut self,
        cx: &mut Context<'_>,
        id: SessionId,
        request: AnyRequest,
    ) -> RequestPlan {
        let is_forwarded = cx.sessions.peer(id).is_some();
        match request {
            AnyRequest::Resp(request) if is_forwarded => self.plan_for_forward(cx, id, &request),
            AnyRequest::Resp(request) => self.plan_for_client(cx, id, &request),
            AnyRequest::Memcached(request) => {
                memcached::plan(cx, &mut self.used_items, id, request)
            }
        }
    }
}
