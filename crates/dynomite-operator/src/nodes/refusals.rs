//! Decides when a node's rejections of its desired document are reported in the status.

/// After this many rejections of a desired document in a row, the status reports them. One or two
/// only mean that another write came first.
const REFUSED_MAX: u32 = 3;

/// Consecutive rejections of a desired document by one pod.
#[derive(Default)]
pub struct Refusals {
    pod_uid: String,
    in_a_row: u32,
    why: String,
}

impl Refusals {
    pub fn note(&mut self, pod_uid: &str, why: &str) {
        if self.pod_uid != pod_uid {
            *self = Self {
                pod_uid: pod_uid.to_owned(),
                ..Self::default()
            };
        }
        self.in_a_row = self.in_a_row.saturating_add(1);
        why.clone_into(&mut self.why);
    }

    pub fn is_of(&self, pod_uid: Option<&str>) -> bool {
        pod_uid == Some(self.pod_uid.as_str())
    }

    /// The reason, once there are so many rejections that a retry will not help.
    pub fn lasting(&self) -> Option<&str> {
        (self.in_a_row >= REFUSED_MAX).then_some(self.why.as_str())
    }
}
