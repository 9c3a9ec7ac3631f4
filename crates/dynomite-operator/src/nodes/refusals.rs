//! Decides when the status reports that a node keeps rejecting the configuration that the operator
//! sends.

/// After a node has rejected its configuration this many times in a row, the status reports that.
/// One or two rejections only mean that another update came first.
const REFUSED_MAX: u32 = 3;

/// Counts how often in a row one pod has rejected the configuration that the operator sent.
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
