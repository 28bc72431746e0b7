//! What the access log records.

use model::api::AccessLogEntry;
use model::wire::access_log::AccessLogQuery;

use crate::harness::Harness;

const ON: &str = "ingress.access_log=on";

fn entries(harness: &Harness) -> Vec<AccessLogEntry> {
    let found = harness.proxy.access_log(&AccessLogQuery { limit: 9, ..AccessLogQuery::default() });
    found.entries.into_iter().map(|(_, entry)| entry).collect()
}

#[tokio::test]
async fn log_is_off_by_default() {
    let harness = Harness::new(&[], &[1]);
    harness.expect("GET /", 200, &[]).await;
    assert_eq!(entries(&harness), []);
}

#[tokio::test]
async fn entry_has_the_request_id_of_the_task_and_no_credentials() {
    let harness = Harness::new(&[ON], &[1]);
    let request = "GET /a;jsessionid=s3cret?key=s3cret\nAuthorization: Bearer s3cret\n\
        Cookie: a=s3cret\nReferer: http://b.org/?s3cret\nUser-Agent: \u{9b}2J";
    let response = harness.expect(request, 200, &[]).await;
    let [entry] = &entries(&harness)[..] else { panic!("expected one entry") };
    assert!(response.contains(&format!(">x-request-id: {}\n", entry.request_id)), "{response}");
    assert_eq!([&entry.host, &entry.path, &entry.service], ["a.org", "/a", "web"]);
    assert!(entry.bytes > 0 && !entry.task_id.is_empty() && entry.user_agent.is_ascii());
    assert!(!format!("{entry:?}").contains("s3cret"));
}

#[tokio::test]
async fn refused_requests_are_logged() {
    let harness = Harness::new(&[ON, "route.path=/a", "route.allow=198.51.100.7"], &[1]);
    for (request, status) in [("GET /a", 403), ("GET /b", 404), ("GET /a\nHost: b.org", 400)] {
        harness.expect(request, status, &[]).await;
        let entry = entries(&harness).pop().expect("an entry");
        assert_eq!((entry.status, &*entry.client, &*entry.task_id), (status, "192.0.2.1", ""));
    }
}

#[tokio::test]
async fn client_that_leaves_is_logged_as_499() {
    let harness = Harness::new(&[ON], &[1]);
    tokio::select! {
        response = harness.send("GET /wait") => panic!("{response}"),
        () = harness.until_reached(1) => {}
    }
    harness.tasks.connections.closed().await;
    let entry = entries(&harness).pop().expect("an entry");
    assert_eq!((entry.status, &*entry.service), (499, "web"));
}
