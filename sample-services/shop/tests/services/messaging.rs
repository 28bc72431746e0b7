//! Messages that come twice, too late, not at all, or cannot be handled.

use anyhow::Result;
use async_nats::HeaderMap;
use serde_json::{Value, json};
use shop::broker::{self, Broker, WORK};
use uuid::Uuid;

use crate::site::{COMPLETED, SERVICES, Site, basket, becomes};

/// Without an id, so that the broker drops no repeat.
async fn send_twice(site: &Site, service: &str, order: Uuid, mut message: Value) -> Result<()> {
    message["order"] = json!(order);
    let context = Broker::new(&site.settings)?.connect().await?;
    for _ in 0..2 {
        broker::publish(
            &context,
            broker::subject(service),
            HeaderMap::new(),
            message.to_string().into(),
        )
        .await?;
    }
    becomes(0u64, async || Ok(context.get_stream(WORK).await?.cached_info().state.messages)).await
}

#[tokio::test]
async fn messages_repeated_or_after_their_compensation_change_nothing() -> Result<()> {
    let Some(site) = Site::up(&SERVICES).await? else { return Ok(()) };
    let completed = site.place(&basket("beans", 1, "approved")).await?;
    site.wait_for(completed, COMPLETED).await?;
    let refunded = site.place(&basket("machine", 1, "approved")).await?;
    site.wait_for(refunded, "stock_reserved payment_taken refused compensated compensated").await?;
    let never_begun = site.place(&basket("mug", 6, "approved")).await?;
    site.wait_for(never_begun, "refused").await?;

    for (service, perform) in [
        ("inventory", json!({"type": "perform", "lines": [{"sku": "beans", "quantity": 1}]})),
        ("payments", json!({"type": "perform", "cents": 2400, "card": "approved"})),
        ("invoices", json!({"type": "perform", "cents": 2400, "customer": "ann", "address": ""})),
    ] {
        for order in [refunded, never_begun] {
            send_twice(&site, service, order, json!({"type": "compensate"})).await?;
        }
        for order in [completed, refunded, never_begun] {
            send_twice(&site, service, order, perform.clone()).await?;
        }
    }
    send_twice(&site, "orders", completed, json!({"type": "payment_taken", "cents": 2400})).await?;

    site.wait_for(completed, COMPLETED).await?;
    assert_eq!(site.count("payments", "ledger").await?, 3, "two charges and one refund");
    assert_eq!(site.tool("dead-letters list")?, "");
    site.tool("audit").map(drop)
}

#[tokio::test]
async fn message_that_keeps_failing_is_a_dead_letter_until_it_is_retried() -> Result<()> {
    let Some(site) = Site::up(&SERVICES).await? else { return Ok(()) };
    site.execute("payments", "ALTER TABLE ledger ADD CONSTRAINT broken CHECK (cents <> 450)")
        .await?;
    let stuck = site.place(&basket("filters", 1, "approved")).await?;
    site.wait_for(site.place(&basket("beans", 1, "approved")).await?, COMPLETED).await?;
    site.tool("dead-letters provoke")?;

    let metrics = format!("http://{}/metrics", site.processes.admin_address("payments"));
    becomes(true, async || {
        Ok(site.http.get(&metrics).send().await?.text().await?.contains("shop_dead_letters 2\n"))
    })
    .await?;
    let list = site.tool("dead-letters list")?;
    assert!(list.contains("constraint \"broken\"") && list.contains("not JSON"), "{list}");

    site.execute("payments", "ALTER TABLE ledger DROP CONSTRAINT broken").await?;
    site.tool("dead-letters retry")?;
    site.wait_for(stuck, COMPLETED).await?;
    site.tool("audit").map(drop)
}

#[tokio::test]
async fn saga_with_broker_wiped_and_database_crashed_still_ends() -> Result<()> {
    let Some(mut site) = Site::up(&SERVICES).await? else { return Ok(()) };
    let unanswered = site.place(&basket("beans", 1, "no_answer")).await?;
    becomes(1i64, async || site.count("payments", "ledger").await).await?;
    site.kill(&["payments"])?;
    site.expire_deadlines().await?;
    site.wait_for(unanswered, "stock_reserved timed_out compensated").await?;
    becomes(0i64, async || site.count("orders", "outbox").await).await?;

    // The refund is now only in the broker.
    site.kill(&["nats"])?;
    std::fs::remove_dir_all(site.processes.path("jetstream"))?;
    let meanwhile = site.place(&basket("beans", 1, "approved")).await?;
    site.kill(&["db"])?;
    site.start(&["nats", "payments", "db"])?;

    site.wait_for(meanwhile, COMPLETED).await?;
    site.expire_deadlines().await?;
    site.wait_for(unanswered, "stock_reserved timed_out compensated compensated").await?;
    site.tool("audit").map(drop)
}
