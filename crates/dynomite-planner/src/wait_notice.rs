//! A wait that carries its own reason and message, so that the text stays with the code that decides it.

use crate::wait_reasons::Wait;

/// A step's message for people.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Notice {
    /// One word for conditions, `CamelCase`; documented with the conditions.
    pub reason: &'static str,
    /// The problem, its place and its remedy. The text must stay the same during the wait, because
    /// each new message is another Event.
    pub message: String,
    /// The node that has the problem.
    pub node: Option<String>,
    pub weight: Weight,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Weight {
    /// The ring still matches its spec.
    Informs,
    /// The operator continues when the condition has passed.
    Waits,
    /// Nothing goes on before a person has acted.
    AsksPerson,
}

impl Notice {
    /// A notice with this weight, about no particular node.
    pub(crate) fn new(weight: Weight, reason: &'static str, message: impl Into<String>) -> Self {
        Self {
            reason,
            message: message.into(),
            node: None,
            weight,
        }
    }

    pub(crate) fn informs(reason: &'static str, message: impl Into<String>) -> Self {
        Self::new(Weight::Informs, reason, message)
    }

    pub(crate) fn waits(reason: &'static str, message: impl Into<String>) -> Self {
        Self::new(Weight::Waits, reason, message)
    }

    pub(crate) fn asks_person(reason: &'static str, message: impl Into<String>) -> Self {
        Self::new(Weight::AsksPerson, reason, message)
    }

    pub(crate) fn about(mut self, node: &str) -> Self {
        self.node = Some(node.to_owned());
        self
    }
}

impl From<Notice> for Wait {
    fn from(notice: Notice) -> Self {
        Self::Notice(notice)
    }
}
