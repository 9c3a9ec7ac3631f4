//! A replica gets keys and values only during the round that the operator has ordered.

use dynomite_api::contract::{COMPARE_KEYS_MAX, COMPARE_LEVEL_MAX, CompareAsk, CompareQuestion};
use serde::Serialize;
use tokio::sync::watch;

use super::ask_replicas::Replicas;
use super::{CompareError, CompareReply, Comparer};
use crate::driver_channels::{ReplicationAsk, SidecarView};

impl Comparer {
    /// Answers another replica's question.
    pub(crate) async fn answer(
        &self,
        view: &watch::Receiver<SidecarView>,
        from: &ReplicationAsk,
        question: CompareQuestion,
    ) -> Result<CompareReply, CompareError> {
        let work = self.work(&view.borrow()).filter(|work| {
            (work.order.round, &work.cluster_uid, work.token)
                == (question.round, &from.cluster_uid, from.token)
        });
        let Some(work) = work else {
            return Err(CompareError::NoOrder);
        };
        match question.ask {
            CompareAsk::Keys { cursor } => {
                let mut lent = self.own().await?;
                let keys = lent.own.keys(&cursor).await;
                json(&lent.back(keys)?)
            }
            CompareAsk::Votes { keys } if keys.len() <= COMPARE_KEYS_MAX && !keys.is_empty() => {
                let mut lent = self.own().await?;
                let votes = lent.own.votes(&keys).await;
                json(&lent.back(votes)?)
            }
            CompareAsk::Value { key, is } => {
                let mut lent = self.own().await?;
                let value = lent.own.value(&key, &is).await;
                let value = lent.back(value)?;
                let value = value.ok_or(CompareError::ValueChanged)?;
                Ok(CompareReply::Value(value.into()))
            }
            CompareAsk::Level { keys } if keys.len() <= COMPARE_LEVEL_MAX && work.order.repair => {
                let mut replicas = Replicas::new(self, &work);
                json(&self.level(&mut replicas, keys).await)
            }
            _ => Err(CompareError::NotAllowed),
        }
    }
}

fn json(value: &impl Serialize) -> Result<CompareReply, CompareError> {
    let body = serde_json::to_vec(value)?;
    Ok(CompareReply::Json(body.into()))
}
