//! The invoice service. An invoice is never deleted, only voided.

use uuid::Uuid;

use crate::broker;
use crate::chassis::Result;
use crate::chassis::database::{Database, Transaction};
use crate::chassis::process::Process;
use crate::messages::{IssueInvoice, Reply, Step};
use crate::participant::Participant;

/// A rule that only this service knows, so that an order can fail after it has been paid.
const MAX_EUROS_WITHOUT_ADDRESS: i64 = 250;

pub fn start(process: &mut Process) -> Result<()> {
    let database = Database::new(&process.settings, process.service)?;
    broker::start(process, database, Invoices).map(drop)
}

struct Invoices;

impl Participant for Invoices {
    const STEP: Step = Step::Invoice;
    type Request = IssueInvoice;

    async fn perform(
        transaction: &Transaction<'_>,
        order: Uuid,
        IssueInvoice { cents, customer, address }: IssueInvoice,
    ) -> Result<Option<Reply>> {
        if cents > MAX_EUROS_WITHOUT_ADDRESS * 100 && address.trim().is_empty() {
            return Self::refuse(format!(
                "an invoice over €{MAX_EUROS_WITHOUT_ADDRESS} needs an address"
            ));
        }
        let sql = "INSERT INTO invoices (order_id, customer, address, cents)
                   VALUES ($1, $2, $3, $4) RETURNING number";
        let issued = transaction.query(sql, &[&order, &customer, &address, &cents]).await?;
        Ok(Some(Reply::InvoiceIssued { number: issued[0].get("number") }))
    }

    async fn compensate(transaction: &Transaction<'_>, order: Uuid) -> Result<()> {
        let sql = "UPDATE invoices SET voided_at = now() WHERE order_id = $1 AND voided_at IS NULL";
        transaction.query(sql, &[&order]).await.map(drop)
    }
}
