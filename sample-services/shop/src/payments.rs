//! The sample payment service: charges and refunds test cards, and keeps a ledger.

use uuid::Uuid;

use crate::broker;
use crate::chassis::Result;
use crate::chassis::database::{Database, Transaction};
use crate::chassis::process::Process;
use crate::messages::{Card, Reply, Step, TakePayment};
use crate::participant::Participant;

pub fn start(process: &mut Process) -> Result<()> {
    let database = Database::new(&process.settings, process.service)?;
    broker::start(process, database, Payments).map(drop)
}

struct Payments;

impl Participant for Payments {
    const STEP: Step = Step::Payment;
    type Request = TakePayment;

    async fn perform(
        transaction: &Transaction<'_>,
        order: Uuid,
        TakePayment { cents, card }: TakePayment,
    ) -> Result<Option<Reply>> {
        let reply = match card {
            Card::Declined => return Self::refuse("the card was declined"),
            Card::Approved => Some(Reply::PaymentTaken { cents }),
            Card::NoAnswer => None,
        };
        let sql = "INSERT INTO ledger (order_id, cents) VALUES ($1, $2)";
        transaction.query(sql, &[&order, &cents]).await?;
        Ok(reply)
    }

    async fn compensate(transaction: &Transaction<'_>, order: Uuid) -> Result<()> {
        let sql = "INSERT INTO ledger (order_id, cents)
                   SELECT order_id, -sum(cents) FROM ledger WHERE order_id = $1
                   GROUP BY order_id HAVING sum(cents) > 0";
        transaction.query(sql, &[&order]).await.map(drop)
    }
}
