//! Every service is killed at every step of the saga.
//!
//! A deferred trigger holds the step's transaction inside its `COMMIT`. After the kill the test
//! either aborts it, or lets it commit although its service will never know.

use anyhow::{Context as _, Result};
use serde_json::{Value, json};
use uuid::Uuid;

use crate::site::{COMPLETED, DECLINED, SERVICES, Site, basket, becomes};

#[derive(Clone, Copy, Debug, PartialEq)]
enum Course {
    Completes,
    IsDeclined,
    /// At the last step, so that all three are compensated.
    TimesOut,
}

#[derive(Debug)]
enum Point {
    /// The order service records such an event.
    Event(Value),
    /// This service handles a command, with a reply of this type.
    Reply(&'static str, &'static str),
    /// This service has sent a message, and removes it from its outbox.
    Sent(&'static str),
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Fate {
    Aborted,
    Committed,
}

const HELD: &str = "pg_locks WHERE locktype = 'advisory' AND objsubid = 2 AND NOT granted";

#[tokio::test]
async fn order_with_services_killed_at_each_step_completes_once() -> Result<()> {
    let event = |kind| Point::Event(json!({"type": kind}));
    let points = [
        event("placed"),
        Point::Reply("inventory", "stock_reserved"),
        event("stock_reserved"),
        Point::Reply("payments", "payment_taken"),
        event("payment_taken"),
        Point::Reply("invoices", "invoice_issued"),
        event("invoice_issued"),
    ];
    let points = points.into_iter().chain(SERVICES.map(Point::Sent));
    crash_at_each(points.map(|point| (Course::Completes, point))).await
}

#[tokio::test]
async fn order_with_services_killed_at_each_compensation_is_wholly_undone() -> Result<()> {
    let compensated = |step| Point::Event(json!({"type": "compensated", "step": step}));
    crash_at_each([
        (Course::IsDeclined, Point::Reply("payments", "refused")),
        (Course::IsDeclined, Point::Event(json!({"type": "refused"}))),
        (Course::IsDeclined, Point::Reply("inventory", "compensated")),
        (Course::IsDeclined, compensated("stock")),
        (Course::TimesOut, Point::Event(json!({"type": "timed_out"}))),
        (Course::TimesOut, Point::Reply("payments", "compensated")),
        (Course::TimesOut, compensated("payment")),
        (Course::TimesOut, Point::Reply("invoices", "compensated")),
        (Course::TimesOut, compensated("invoice")),
    ])
    .await
}

async fn crash_at_each(cases: impl IntoIterator<Item = (Course, Point)>) -> Result<()> {
    let Some(mut site) = Site::up(&SERVICES).await? else { return Ok(()) };
    for (course, point) in cases {
        for fate in [Fate::Aborted, Fate::Committed] {
            crash(&mut site, course, &point, fate)
                .await
                .with_context(|| format!("{point:?}, {fate:?}"))?;
        }
    }
    assert_eq!(site.tool("dead-letters list")?, "");
    site.tool("audit").map(drop)
}

async fn crash(site: &mut Site, course: Course, point: &Point, fate: Fate) -> Result<()> {
    let id = Uuid::new_v4();
    let (card, events) = match course {
        Course::Completes => ("approved", COMPLETED),
        Course::IsDeclined => ("declined", DECLINED),
        Course::TimesOut => (
            "approved",
            "stock_reserved payment_taken timed_out compensated compensated compensated",
        ),
    };
    let basket = basket("beans", 2, card);
    let (service, trigger) = point.trigger(id);
    site.execute(service, &trigger).await?;
    let gate = site.database(service).connection().await?.0;
    gate.batch_execute("SELECT pg_advisory_lock(0, 0)").await?;

    if course == Course::TimesOut {
        time_out_at_invoice(site, id, &basket).await?;
    }
    // The request itself may be what is held.
    tokio::select! {
        Err(error) = site.place_as(id, &basket) => return Err(error),
        held = becomes(true, async || Ok(site.count(service, HELD).await? > 0)) => held?,
    }

    site.kill(&SERVICES)?;
    if fate == Fate::Aborted {
        gate.batch_execute(&format!("SELECT pg_terminate_backend(pid, 20000) FROM {HELD}")).await?;
    }
    gate.batch_execute("SELECT pg_advisory_unlock(0, 0); DROP FUNCTION hold CASCADE").await?;
    site.start(&SERVICES)?;

    // As a client that has no response would.
    site.place_as(id, &basket).await?;
    site.wait_for(id, events).await
}

/// The invoice is issued, but its reply is lost.
async fn time_out_at_invoice(site: &Site, id: Uuid, basket: &Value) -> Result<()> {
    let lose_reply = "CREATE OR REPLACE RULE lose_reply AS ON INSERT TO outbox
                      WHERE NEW.message ->> 'type' = 'invoice_issued' DO INSTEAD NOTHING";
    site.execute("invoices", lose_reply).await?;
    site.place_as(id, basket).await?;
    let issued = format!("invoices WHERE order_id = '{id}'");
    becomes(1i64, async || site.count("invoices", &issued).await).await?;
    site.expire_deadlines().await
}

impl Point {
    /// The service, and the SQL that makes its commit wait for the test's lock.
    fn trigger(&self, id: Uuid) -> (&'static str, String) {
        let (service, change, row, pattern) = match self {
            Self::Event(event) => {
                ("orders", "INSERT ON events", "NEW", json!({"order_id": id, "event": event}))
            }
            Self::Reply(service, kind) => (
                *service,
                "INSERT OR UPDATE ON inbox",
                "NEW",
                json!({"order_id": id, "reply": {"type": kind}}),
            ),
            Self::Sent(service) => {
                (*service, "DELETE ON outbox", "OLD", json!({"message": {"order": id}}))
            }
        };
        let sql = format!(
            "CREATE FUNCTION hold() RETURNS trigger LANGUAGE plpgsql
                 AS 'BEGIN PERFORM pg_advisory_xact_lock(0, 0); RETURN NULL; END';
             CREATE CONSTRAINT TRIGGER hold AFTER {change} INITIALLY DEFERRED
                 FOR EACH ROW WHEN (to_jsonb({row}) @> '{pattern}') EXECUTE FUNCTION hold()"
        );
        (service, sql)
    }
}
