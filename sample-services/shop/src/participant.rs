//! A service that performs one step of the saga, at most once for each order.
//!
//! The inbox keeps the last reply about each order. A repeated command gets that reply again. So
//! does a command that its own compensation has overtaken, which therefore changes nothing.

use serde::de::DeserializeOwned;
use uuid::Uuid;

use crate::broker::consumer::Receiver;
use crate::broker::outbox;
use crate::chassis::Result;
use crate::chassis::database::Transaction;
use crate::messages::{Command, Message, Reply, Step};

pub trait Participant: Send + Sync + 'static {
    const STEP: Step;
    type Request: DeserializeOwned + Send;

    /// With `None` the saga gets no reply, and times out.
    fn perform(
        transaction: &Transaction<'_>,
        order: Uuid,
        request: Self::Request,
    ) -> impl Future<Output = Result<Option<Reply>>> + Send;

    /// Undoes whatever is left of `perform`, which may be nothing.
    fn compensate(
        transaction: &Transaction<'_>,
        order: Uuid,
    ) -> impl Future<Output = Result<()>> + Send;

    fn refuse(reason: impl Into<String>) -> Result<Option<Reply>> {
        Ok(Some(Reply::Refused { step: Self::STEP, reason: reason.into() }))
    }
}

impl<P: Participant> Receiver for P {
    type Body = Command<P::Request>;

    async fn receive(
        &self,
        transaction: &Transaction<'_>,
        message: Message<Self::Body>,
    ) -> Result<()> {
        let Message { order, body: command } = message;
        let earlier =
            transaction.query("SELECT reply FROM inbox WHERE order_id = $1", &[&order]).await?;
        let reply = match (command, earlier.first()) {
            (Command::Perform(_), Some(earlier)) => serde_json::from_value(earlier.get("reply"))?,
            (Command::Perform(request), None) => P::perform(transaction, order, request).await?,
            (Command::Compensate, _) => {
                P::compensate(transaction, order).await?;
                Some(Reply::Compensated { step: P::STEP })
            }
        };

        let stored = serde_json::to_value(&reply)?;
        let sql =
            "INSERT INTO inbox VALUES ($1, $2) ON CONFLICT (order_id) DO UPDATE SET reply = $2";
        transaction.query(sql, &[&order, &stored]).await?;
        let (kind, reason) = (stored["type"].as_str(), stored["reason"].as_str());
        tracing::info!(%order, reply = kind, reason, "command handled");
        match reply {
            Some(reply) => outbox::add(transaction, "orders", order, reply).await,
            None => Ok(()),
        }
    }
}
