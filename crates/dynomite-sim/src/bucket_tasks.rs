//! Simulates the operator's tasks in the backup bucket. Also simulates the scratch pod, a temporary
//! pod that verifies backups and replays archived writes.

use std::collections::BTreeMap;
use std::task::{Context, Poll, Waker};

use dynomite_api::contract::{BucketAction, BucketAnswer, NodeReport};
use dynomite_planner::{Observed, Plan, Seen, TaskState};
use dynomite_snapshot::log::SegmentIndexes;
use dynomite_snapshot::task::{BucketTask, NoAnswer, TaskBucket};

use crate::time::{moment, shown};
use crate::world::World;

const SCRATCH_ADDRESS: &str = "10.255.0.1";

/// The operator's in-memory state of its tasks in the backup bucket. It is lost when the operator
/// dies.
#[derive(Default)]
pub(crate) struct BucketTasks {
    states: BTreeMap<String, TaskState>,
    indexes: SegmentIndexes,
    has_news: bool,
}

impl BucketTasks {
    pub(crate) fn has_news(&self) -> bool {
        self.has_news
    }

    pub(crate) fn show(&mut self, observed: &mut Observed) {
        observed.bucket_tasks.clone_from(&self.states);
        self.has_news = false;
    }

    /// Forgets the tasks that the operator's latest plan does not list.
    pub(crate) fn confirm(&mut self, plan: &Plan) {
        self.states.retain(|id, _| plan.bucket_tasks.contains(id));
    }
}

/// Access to the backup bucket through the pod with this address. Calls fail if that pod does not
/// answer.
struct Carrier<'a>(&'a mut World, &'a str);

impl TaskBucket for Carrier<'_> {
    async fn call(&mut self, action: BucketAction) -> Result<BucketAnswer, NoAnswer> {
        let Self(world, address) = self;
        let answers = match world.at_address(address) {
            Some(name) => world.ring.node_report(world.index(&name)).is_some(),
            // The address is not that of a node, so it may be the scratch pod, which replays
            // archived writes. Fail its calls at random, because a real replay often takes longer
            // than the request's timeout.
            None => {
                *address == SCRATCH_ADDRESS
                    && world.server.objects.scratch.is_some()
                    && !world.random.one_in(3)
            }
        };
        let answer = answers.then(|| world.ring.bucket.answer(action, moment(world.now)));
        answer.ok_or_else(|| NoAnswer("connection refused".to_owned()))
    }
}

impl World {
    pub(crate) fn run_bucket_task(&mut self, id: &str, address: &str, task: &BucketTask) {
        let (indexes, mut carrier) = (
            self.operator.bucket_tasks.indexes.clone(),
            Carrier(self, address),
        );
        let mut context = Context::from_waker(Waker::noop());
        let Poll::Ready(result) =
            std::pin::pin!(task.run(&mut carrier, &indexes)).poll(&mut context)
        else {
            unreachable!("a bucket in memory never waits");
        };
        if let Err(error) = &result {
            self.say(format!("a task in the bucket fails: {}", error.message));
        }
        let (tasks, now) = (&mut self.operator, self.ring.now);
        let state = tasks.bucket_tasks.states.entry(id.to_owned()).or_default();
        state.end(result, shown(now, tasks.clock_ms));
        tasks.bucket_tasks.has_news = true;
    }

    /// Simulates the kubelet for the scratch pod, which verifies backups: starts a pending pod
    /// after about a second.
    pub(crate) fn attend_scratch(&mut self) {
        let scratch = self.server.objects.scratch.as_mut();
        if let Some(scratch) =
            scratch.filter(|it| it.pod.status.is_none() && self.random.one_in(20))
        {
            scratch.pod.status.get_or_insert_default().pod_ip = Some(SCRATCH_ADDRESS.to_owned());
            let uid = scratch.pod.metadata.uid.as_deref().unwrap_or_default();
            scratch.report =
                Seen::Known(NodeReport::new("ring-scratch", uid, "1", moment(self.now)));
            self.server.bump();
        }
    }
}
