//! Runs the saga: stores each event in one transaction with the commands and the deadline that follow.
//!
//! Nothing is kept in memory, so any replica can take any order's next step.

use std::time::Duration;

use prometheus_client::metrics::gauge::Gauge;
use serde_json::json;
use tracing::Instrument as _;
use uuid::Uuid;

use super::events;
use super::saga::{Event, Order, Placed, State};
use crate::broker::consumer::Receiver;
use crate::broker::outbox;
use crate::chassis::database::{Database, Transaction};
use crate::chassis::process::Process;
use crate::chassis::{Error, Result, telemetry};
use crate::messages::{Command, IssueInvoice, Message, Reply, ReserveStock, Step, TakePayment};

/// By how much a deadline may be overrun.
const POLL: Duration = Duration::from_millis(500);

#[derive(Clone, Copy)]
pub struct Coordinator {
    pub step_timeout: Duration,
}

impl Receiver for Coordinator {
    type Body = Reply;

    async fn receive(&self, transaction: &Transaction<'_>, reply: Message<Reply>) -> Result<()> {
        let order = load(transaction, reply.order).await?;
        self.record(transaction, reply.order, order, Event::Replied(reply.body)).await
    }
}

impl Coordinator {
    pub async fn place(
        self,
        transaction: &Transaction<'_>,
        id: Uuid,
        placed: Placed,
    ) -> Result<()> {
        events::append(transaction, id, &Event::Placed(placed.clone())).await?;
        self.proceed(transaction, id, &Order::new(placed)).await
    }

    pub fn watch_deadlines(self, process: &mut Process, database: Database) {
        let age = Gauge::default();
        process.metrics.register("oldest_open_order_age_seconds", "0 if none is open", age.clone());
        process.repeat("order age", 4 * POLL, (database.clone(), age), measure_age);
        process.repeat("deadlines", POLL, (self, database), |(this, database)| {
            this.expire_due(database)
        });
    }

    async fn record(
        self,
        transaction: &Transaction<'_>,
        id: Uuid,
        mut order: Order,
        event: Event,
    ) -> Result<()> {
        let was_compensating = matches!(order.state, State::Compensating(_));
        if !order.apply(&event) {
            tracing::info!(order = %id, "ignored a repeated or late reply");
            return Ok(());
        }
        events::append(transaction, id, &event).await?;
        // The other compensations are already on their way.
        if was_compensating && order.state != State::Cancelled {
            return Ok(());
        }
        self.proceed(transaction, id, &order).await
    }

    /// Sends the commands that the order's state calls for, and sets their deadline.
    async fn proceed(self, transaction: &Transaction<'_>, id: Uuid, order: &Order) -> Result<()> {
        match &order.state {
            State::Performing(step) => {
                outbox::add(
                    transaction,
                    step.service(),
                    id,
                    Command::Perform(request(order, *step)),
                )
                .await?;
            }
            State::Compensating(steps) => {
                for step in steps {
                    outbox::add(transaction, step.service(), id, Command::<()>::Compensate).await?;
                }
            }
            State::Completed | State::Cancelled => {
                tracing::info!(order = %id, status = order.state.status(), "order ended");
                return transaction
                    .query("DELETE FROM deadlines WHERE order_id = $1", &[&id])
                    .await
                    .map(drop);
            }
        }
        // The wait doubles with each missed deadline, up to four times the timeout.
        let sql = "INSERT INTO deadlines (order_id, due_at, traceparent)
                   VALUES ($1, now() + make_interval(secs => $2), $3)
                   ON CONFLICT (order_id) DO UPDATE
                   SET due_at = now() + make_interval(secs => $2 * 2 ^ least(deadlines.missed, 2))";
        transaction
            .query(sql, &[&id, &self.step_timeout.as_secs_f64(), &telemetry::traceparent()])
            .await
            .map(drop)
    }

    async fn expire_due(self, database: Database) -> Result<()> {
        let sql = "SELECT order_id, traceparent FROM deadlines WHERE due_at <= now()
                   ORDER BY due_at LIMIT 100";
        let mut outcome = Ok(());
        for due in database.query(sql, &[]).await? {
            let span = tracing::info_span!("deadline");
            telemetry::continue_trace(&span, due.get("traceparent"));
            // One broken order must not hold up those behind it.
            outcome =
                outcome.and(self.expire(&database, due.get("order_id")).instrument(span).await);
        }
        outcome
    }

    async fn expire(self, database: &Database, id: Uuid) -> Result<()> {
        let mut connection = database.connection().await?;
        let transaction = connection.begin().await?;
        transaction.lock_order(id).await?;
        // A reply or another replica may have come first.
        let sql = "UPDATE deadlines SET missed = missed + 1
                   WHERE order_id = $1 AND due_at <= now() RETURNING 1";
        if transaction.query(sql, &[&id]).await?.is_empty() {
            return Ok(());
        }
        let order = load(&transaction, id).await?;
        if let State::Performing(step) = order.state {
            self.record(&transaction, id, order, Event::TimedOut { step }).await?;
        } else {
            // A compensation cannot be given up, only asked for again.
            self.proceed(&transaction, id, &order).await?;
        }
        transaction.commit().await
    }
}

pub async fn count_open(transaction: &Transaction<'_>) -> Result<i64> {
    Ok(transaction.query("SELECT count(*) FROM deadlines", &[]).await?[0].get(0))
}

fn request(order: &Order, step: Step) -> serde_json::Value {
    let Placed { customer, basket, .. } = order.placed.clone();
    let cents = order.total_cents();
    match step {
        Step::Stock => json!(ReserveStock { lines: basket.lines }),
        Step::Payment => json!(TakePayment { cents, card: basket.card }),
        Step::Invoice => json!(IssueInvoice { cents, customer, address: basket.address }),
    }
}

async fn load(transaction: &Transaction<'_>, id: Uuid) -> Result<Order> {
    Ok(events::load(transaction, id).await?.ok_or(Error::UnknownOrder(id))?.order)
}

async fn measure_age((database, age): (Database, Gauge)) -> Result<()> {
    let sql =
        "SELECT coalesce(extract(epoch FROM now() - min(placed_at)), 0)::bigint FROM deadlines";
    age.set(database.query(sql, &[]).await?[0].get(0));
    Ok(())
}
