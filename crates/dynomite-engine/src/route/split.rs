//! Routes requests whose keys are on several nodes. Commands such as `MGET` and `DEL` are split
//! into one request for each key range (segment). Other commands get `CROSSSLOT`.

use bytes::{Bytes, BytesMut};
use dynomite_protocol::resp::{Request, write};
use smallvec::SmallVec;

use super::{Reach, Router, copies};
use crate::answer::Merge;
use crate::command::{Command, Split};
use crate::error_text::wrong_arity;
use crate::job::{JobOrAnswer, JobPlan};

impl Router<'_> {
    /// Splits a request into one part for each key range (segment), unless all its keys are in the
    /// same range.
    pub(crate) fn plan_split(
        &self,
        command: &'static Command,
        split: Split,
        request: &Request,
        reach: Reach,
    ) -> JobOrAnswer {
        let (step, end) = match split {
            Split::Array | Split::Sum => (1, request.len()),
            Split::Pairs => (2, request.len()),
            Split::Samples => (3, request.len()),
            Split::Documents => (1, request.len() - 1),
        };
        if end < 2 || !(end - 1).is_multiple_of(step) {
            return Err(wrong_arity(command.name));
        }
        // Collect the key ranges in the order of their first key. For each key, `places` gets the
        // index of its range in that list.
        let mut segments: SmallVec<usize, 1> = SmallVec::new();
        let mut place_of_segment = vec![u32::MAX; self.ring.topology().segments()];
        let mut places: Vec<u32> = Vec::new();
        for at in (1..end).step_by(step) {
            let segment = self.segment_of(request.arg(at))?;
            let place = &mut place_of_segment[segment];
            if *place == u32::MAX {
                *place = u32::try_from(segments.len()).unwrap_or(u32::MAX);
                segments.push(segment);
            }
            places.push(*place);
        }
        if let [segment] = segments[..] {
            let plan = self.plan_one(command, request, segment, reach);
            return self.with_deciders(command, plan, &segments);
        }
        let parts = fragments(command.name, request, step, &places, segments.len())
            .into_iter()
            .zip(&segments)
            .map(|(payload, &segment)| self.part(command, payload, segment, reach))
            .collect();
        let merge = match split {
            Split::Array | Split::Documents | Split::Samples => {
                Merge::Array(elements(&places, segments.len()))
            }
            Split::Sum => Merge::Sum,
            Split::Pairs => Merge::AllOk,
        };
        let plan = JobPlan {
            copies: copies(command, reach, &segments),
            ..JobPlan::fragmented(command, parts, merge)
        };
        self.with_deciders(command, plan, &segments)
    }

    /// The error for keys on several nodes. It uses the error code of Redis Cluster, which clients
    /// know.
    pub(crate) fn cross_slot(&self, what: &str) -> Bytes {
        let advice = self.hash_tag_advice();
        // Executed: no. Give the keys a common hash tag, as in `{tag}:key`, or keep them in one of
        // the databases 1 to 15.
        write::error_reply(&format!(
            "CROSSSLOT Dynomite: Keys of {what} are on several nodes{advice}"
        ))
    }

    /// The advice to append to an error about keys on several nodes.
    pub(crate) fn hash_tag_advice(&self) -> String {
        match self.settings.placement.hash_tag {
            Some(tag) => {
                let (open, close) = (char::from(tag.open), char::from(tag.close));
                format!("; give them a common hash tag, as in {open}tag{close}:key")
            }
            None => ", and this ring has no hash tags to keep them together: a ring gets them \
                     when it is made, by hash_tag in dynomite.settings"
                .to_owned(),
        }
    }

    /// The key range (segment) that contains all these keys; `None` if they are in several.
    pub(crate) fn common_segment(
        &self,
        request: &Request,
        keys: &[usize],
    ) -> Result<Option<usize>, Bytes> {
        let mut common = None;
        for &at in keys {
            let segment = self.segment_of(request.arg(at))?;
            if *common.get_or_insert(segment) != segment {
                return Ok(None);
            }
        }
        Ok(common)
    }
}

/// Splits a multi-key request into `parts` requests. Each has the command's name in lower case, as
/// Netflix's engine writes it, and the arguments of its own keys. Each also gets the trailing
/// arguments, such as the path of `JSON.MGET`.
fn fragments(
    name: &str,
    request: &Request,
    step: usize,
    places: &[u32],
    parts: usize,
) -> Vec<Bytes> {
    let end = 1 + places.len() * step;
    let mut keys = vec![0_usize; parts];
    for place in places {
        keys[*place as usize] += 1;
    }
    let mut out: Vec<BytesMut> = keys
        .iter()
        .map(|count| {
            let mut out = BytesMut::new();
            write::array(&mut out, 1 + count * step + request.len() - end);
            write::bulk(&mut out, name.as_bytes());
            out
        })
        .collect();
    for (index, place) in places.iter().enumerate() {
        for offset in 0..step {
            write::bulk(
                &mut out[*place as usize],
                request.arg(1 + index * step + offset),
            );
        }
    }
    for part in &mut out {
        request.args_from(end).for_each(|it| write::bulk(part, it));
    }
    out.into_iter().map(BytesMut::freeze).collect()
}

/// For each key of a split request: the index of the part that has the key, and the index of the
/// key's element in that part's answer.
fn elements(places: &[u32], parts: usize) -> Vec<(u32, u32)> {
    let mut next = vec![0_u32; parts];
    places
        .iter()
        .map(|&place| {
            let element = next[place as usize];
            next[place as usize] += 1;
            (place, element)
        })
        .collect()
}
