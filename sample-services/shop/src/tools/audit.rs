//! Audits the books: compares what the orders' events promise with what each service has stored.
//!
//! The databases have no common snapshot, so it waits for a moment in which no order moves.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use uuid::Uuid;

use super::load::{Sample, Target, read_lines};
use crate::chassis::Settings;
use crate::chassis::database::Database;
use crate::chassis::process::RETRY;
use crate::orders::events::Pages;
use crate::orders::saga::{Order, State};

/// More would hide the verdict.
const MAX_PRINTED: usize = 20;

/// For each service, queries for its accounts: a name and a balance.
const ACCOUNTS: [(&str, &str); 4] = [
    (
        "inventory",
        "SELECT format('order %s: %s reserved', order_id, sku), quantity::bigint FROM reservations
      UNION ALL SELECT sku || ': units taken from stock', received - available FROM products",
    ),
    ("payments", "SELECT format('order %s: cents paid', order_id), cents FROM ledger"),
    (
        "invoices",
        "SELECT format('order %s: cents invoiced', order_id), cents FROM invoices
      WHERE voided_at IS NULL",
    ),
    (
        "orders",
        "SELECT sku || ': units in sales', units FROM sales
      UNION ALL SELECT sku || ': cents in sales', revenue_cents FROM sales
      UNION ALL SELECT format('order %s: %s in the history', id, status), 1 FROM order_history",
    ),
];

#[derive(clap::Args)]
pub struct Options {
    /// Seconds to wait for open orders to end
    #[arg(long, default_value_t = 60)]
    wait: u64,
    /// The output of `load`: every order that it saw acknowledged must exist
    #[arg(long)]
    requests: Option<PathBuf>,
}

/// An account that is absent has the balance 0.
type Accounts = BTreeMap<String, i64>;

struct Books {
    orders: BTreeMap<Uuid, Order>,
    accounts: Accounts,
}

pub async fn run(settings: &Settings, options: &Options) -> Result<ExitCode> {
    let samples: Vec<Sample> = options.requests.as_deref().map_or(Ok(Vec::new()), read_lines)?;
    let acknowledged: BTreeSet<_> = samples.iter().filter_map(acknowledged_order).collect();
    let books = read_at_rest(settings, Duration::from_secs(options.wait)).await?;

    let in_state = |state| books.orders.values().filter(move |order| order.state == state);
    let cents: i64 = in_state(State::Completed).map(Order::total_cents).sum();
    println!(
        "{} orders in the books: {} completed for €{}.{:02}, {} undone",
        books.orders.len(),
        in_state(State::Completed).count(),
        cents / 100,
        cents % 100,
        in_state(State::Cancelled).count(),
    );
    if options.requests.is_some() {
        ensure!(!acknowledged.is_empty(), "no order was acknowledged, so the run proves nothing");
        let orders = acknowledged.iter().filter_map(|id| books.orders.get(id));
        let completed = orders.filter(|order| order.state == State::Completed).count();
        println!("{} acknowledged in this run, {completed} of them completed", acknowledged.len());
    }

    let findings = books.check(&acknowledged);
    for finding in findings.iter().take(MAX_PRINTED) {
        println!("  {finding}");
    }
    if findings.is_empty() {
        println!("PASSED: orders, stock, payments, invoices and read models add up");
        Ok(ExitCode::SUCCESS)
    } else {
        println!("FAILED: the books do not add up; findings: {}", findings.len());
        Ok(ExitCode::FAILURE)
    }
}

impl Books {
    fn check(&self, acknowledged: &BTreeSet<Uuid>) -> Vec<String> {
        let lost = acknowledged.iter().filter(|id| !self.orders.contains_key(id));
        let mut findings: Vec<_> =
            lost.map(|id| format!("order {id}: acknowledged, but lost")).collect();

        let mut expected = Accounts::new();
        let mut expect = |account, amount| *expected.entry(account).or_default() += amount;
        for (id, order) in &self.orders {
            let status = order.state.status();
            expect(format!("order {id}: {status} in the history"), 1);
            match order.state {
                State::Performing(_) | State::Compensating(_) => {
                    findings.push(format!("order {id}: still {status}"))
                }
                State::Cancelled => {}
                State::Completed => {
                    expect(format!("order {id}: cents paid"), order.total_cents());
                    expect(format!("order {id}: cents invoiced"), order.total_cents());
                    for line in &order.placed.basket.lines {
                        let (sku, units) = (&line.sku, i64::from(line.quantity));
                        expect(format!("order {id}: {sku} reserved"), units);
                        expect(format!("{sku}: units taken from stock"), units);
                        expect(format!("{sku}: units in sales"), units);
                    }
                    for line in &order.priced {
                        expect(format!("{}: cents in sales", line.sku), line.cents);
                    }
                }
            }
        }

        for account in expected.keys().chain(self.accounts.keys()).collect::<BTreeSet<_>>() {
            let [expected, found] =
                [&expected, &self.accounts].map(|all| all.get(account).unwrap_or(&0));
            if expected != found {
                findings.push(format!("{account}: {found}, expected {expected}"));
            }
        }
        findings
    }
}

fn acknowledged_order(sample: &Sample) -> Option<Uuid> {
    let Target::Order { id } = sample.target else { return None };
    sample.succeeded().then_some(id)
}

/// After `wait` it reads the books as they are, and open orders become findings.
async fn read_at_rest(settings: &Settings, wait: Duration) -> Result<Books> {
    let orders = Database::new(settings, "orders")?;
    let attempt = async || {
        let before = events_at_rest(&orders).await?;
        let books = read(settings, &orders).await?;
        ensure!(events_at_rest(&orders).await? == before, "an order came in");
        Ok(books)
    };
    let (began, mut backoff) = (Instant::now(), RETRY);
    while began.elapsed() < wait {
        match attempt().await {
            Ok(books) => return Ok(books),
            Err(_) => backoff.pause().await,
        }
    }
    read(settings, &orders).await
}

/// The number of events, or an error while there is work to do.
async fn events_at_rest(orders: &Database) -> Result<i64> {
    let sql =
        "SELECT count(*), EXISTS (TABLE deadlines) OR EXISTS (TABLE projection_queue) FROM events";
    let row = &orders.query(sql, &[]).await?[0];
    ensure!(!row.get::<_, bool>(1), "orders are open");
    Ok(row.get(0))
}

async fn read(settings: &Settings, orders: &Database) -> Result<Books> {
    let mut books = Books { orders: BTreeMap::new(), accounts: Accounts::new() };
    for (service, sql) in ACCOUNTS {
        for row in Database::new(settings, service)?.query(sql, &[]).await? {
            *books.accounts.entry(row.get(0)).or_default() += row.get::<_, i64>(1);
        }
    }
    let mut connection = orders.connection().await?;
    let (transaction, mut pages) = (connection.begin().await?, Pages::default());
    while let Some(page) = pages.next(&transaction).await? {
        books.orders.extend(page.into_iter().map(|stream| (stream.id, stream.order)));
    }
    Ok(books)
}
