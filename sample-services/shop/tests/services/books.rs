//! The read models, the audit, and what the order service refuses.

use anyhow::Result;
use futures_util::future::try_join_all;
use reqwest::Method;
use serde_json::json;
use uuid::Uuid;

use crate::processes::run;
use crate::site::{COMPLETED, DECLINED, SERVICES, Site, basket};

#[tokio::test]
async fn read_models_rebuilt_while_orders_race_equal_the_old_ones() -> Result<()> {
    let Some(site) = Site::up(&SERVICES).await? else { return Ok(()) };
    let mug = basket("mug", 1, "approved");
    site.wait_for(site.place(&mug).await?, COMPLETED).await?;
    for _ in 0..4 {
        let mut command = site.processes.shop();
        let rebuild = tokio::task::spawn_blocking(move || run(command.arg("rebuild")));
        try_join_all((0..6).map(|_| site.place(&mug))).await?;
        assert!(rebuild.await??.contains("equal"));
    }
    assert!(
        site.tool("audit")?.contains("5 completed for €75.00, 20 undone"),
        "there are five mugs"
    );

    let read = async || {
        let first = site.get("/orders").await?;
        let last = first["orders"][19]["id"].as_str().unwrap_or_default();
        let second = site.get(&format!("/orders?before={last}")).await?;
        anyhow::Ok((site.get("/sales").await?, first, second))
    };
    let before = read().await?;
    assert_eq!(before.0, json!([{"sku": "mug", "units": 5, "revenue_cents": 7500}]));
    assert_eq!(before.2["orders"].as_array().map(Vec::len), Some(5));
    site.execute("orders", "UPDATE sales SET units = 0; DELETE FROM order_history").await?;
    assert!(site.tool("rebuild")?.contains("differ"));
    assert_eq!(read().await?, before);
    Ok(())
}

#[tokio::test]
async fn audit_of_damaged_books_names_each_fault_and_exits_with_1() -> Result<()> {
    let Some(site) = Site::up(&SERVICES).await? else { return Ok(()) };
    site.execute("inventory", include_str!("../../chaos/plant.sql")).await?;
    site.wait_for(site.place(&basket("kettle", 3, "declined")).await?, DECLINED).await?;
    site.wait_for(site.place(&basket("beans", 1, "approved")).await?, COMPLETED).await?;
    site.execute(
        "payments",
        "INSERT INTO ledger (order_id, cents) SELECT order_id, cents FROM ledger",
    )
    .await?;
    site.execute("invoices", "UPDATE invoices SET voided_at = now()").await?;
    site.place(&basket("filters", 1, "no_answer")).await?;
    let requests = site.processes.path("requests.jsonl");
    let lost =
        json!({"kind": "order", "id": Uuid::new_v4(), "at_ms": 0, "took_ms": 0, "status": 202});
    std::fs::write(&requests, lost.to_string())?;

    let audit = site.tool(&format!("audit --wait 0 --requests {}", requests.display()));
    let verdict = audit.expect_err("the books are damaged").to_string();
    for part in [
        "exit status: 1",
        "kettle: units taken from stock: 3, expected 0",
        "cents paid: 4800, expected 2400",
        "cents invoiced: 0, expected 2400",
        "still processing",
        "acknowledged, but lost",
    ] {
        assert!(verdict.contains(part), "no `{part}` in {verdict}");
    }
    Ok(())
}

#[tokio::test]
async fn order_that_is_invalid_or_reuses_an_id_or_meets_a_backlog_is_refused() -> Result<()> {
    let Some(site) = Site::up(&["orders"]).await? else { return Ok(()) };
    let path = format!("/orders/{}", site.place(&basket("beans", 1, "approved")).await?);
    let line = json!({"sku": "mug", "quantity": 5});
    for (body, status) in [
        (basket("beans", 2, "approved"), 409),
        (basket("beans", -1, "approved"), 422),
        (basket("be\0ans", 1, "approved"), 422),
        (basket("beans", 1, "cash"), 422),
        (json!({"lines": [], "card": "approved"}), 422),
        (json!({"lines": [line, line], "card": "approved"}), 422),
    ] {
        assert_eq!(
            site.request(Method::PUT, &path)?.json(&body).send().await?.status(),
            status,
            "{body}"
        );
    }
    assert_eq!(site.http.get(site.processes.url("orders") + &path).send().await?.status(), 401);
    let backlog = "INSERT INTO deadlines (order_id, due_at, traceparent)
                   SELECT gen_random_uuid(), 'infinity', '' FROM generate_series(1, 199)";
    site.execute("orders", backlog).await?;
    for (path, status) in [(path, 202), (format!("/orders/{}", Uuid::new_v4()), 429)] {
        let request = site.request(Method::PUT, &path)?.json(&basket("beans", 1, "approved"));
        assert_eq!(request.send().await?.status(), status);
    }
    assert_eq!(site.count("orders", "events").await?, 1);
    Ok(())
}
