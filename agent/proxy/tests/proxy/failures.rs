//! Tasks that fail, are missing, or stop.

use crate::harness::{BUSY, CRASHING, DOWN, Harness, SERVICE, VANISHING};

const POST: &str = "POST /\nContent-Length: 5\n\norder";

#[tokio::test]
async fn a_request_that_reached_no_task_goes_to_another_with_its_body() {
    let harness = Harness::new(&["upstream.retries=0", "upstream.eject_for=1h"], &[DOWN, 1]);
    for _ in 0..6 {
        harness.expect(POST, 200, &["task 1 post", "order"]).await;
    }
    let dialed = harness.tasks.dialed.lock().expect("no panic");
    assert_eq!(dialed.iter().filter(|task| **task == DOWN).count(), 1);
}

#[tokio::test]
async fn page_that_never_was_is_neither_lost_nor_an_error() {
    let harness = Harness::new(&[], &[1]);
    harness.expect("GET /no-such-page", 404, &[]).await;
    harness.expect("GET /", 200, &[]).await;
    let traffic = &harness.proxy.traffic().services[&SERVICE];
    assert_eq!((traffic.dead_ends, traffic.outcomes.map(|it| it.failed())), (0, Some(0)));
}

#[tokio::test]
async fn endpoint_fails_by_the_answers_of_tasks_and_not_for_lack_of_one() {
    let harness = Harness::new(&["upstream.hold=0s"], &[1]);
    harness.expect(POST, 200, &[]).await;
    harness.route_to(&[]);
    harness.expect(POST, 503, &[]).await;
    assert_eq!(harness.proxy.traffic().services[&SERVICE].endpoints, []);
    harness.route_to(&[CRASHING]);
    harness.expect(POST, 502, &[]).await;
    let endpoints = &harness.proxy.traffic().services[&SERVICE].endpoints;
    assert_eq!(
        Vec::from_iter(endpoints.iter().map(|it| (&*it.name, it.failures))),
        [("POST /", 1)]
    );
}

#[tokio::test]
async fn redirect_is_a_dead_end_only_in_a_loop() {
    let harness = Harness::new(&[], &[1]);
    for (path, dead_ends) in [("/away", 0), ("/verify", 0), ("/loop", 1)] {
        harness.expect(&format!("GET {path}"), 302, &[]).await;
        assert_eq!(harness.proxy.traffic().services[&SERVICE].dead_ends, dead_ends, "{path}");
    }
}

#[tokio::test]
async fn forbidden_client_is_counted_apart() {
    let harness = Harness::new(&["route.allow=198.51.100.0/24"], &[1]);
    harness.expect("GET /", 403, &[]).await;
    let traffic = &harness.proxy.traffic().services[&SERVICE];
    assert_eq!((traffic.forbidden, traffic.requests, traffic.dead_ends), (1, 0, 0));
}

#[tokio::test]
async fn login_page_that_redirects_to_itself_lets_nobody_in() {
    let harness = Harness::new(&["route.forward_auth=http://web/verify"], &[1]);
    for (path, forbidden) in [("/", 0), ("/login?next=/", 1)] {
        harness.expect(&format!("GET {path}"), 302, &[]).await;
        assert_eq!(harness.proxy.traffic().services[&SERVICE].forbidden, forbidden, "{path}");
    }
}

#[tokio::test]
async fn removed_route_has_no_counters() {
    let mut harness = Harness::new(&[], &[CRASHING]);
    harness.expect("GET /", 502, &[]).await;
    assert_eq!(harness.proxy.traffic().services[&SERVICE].routes.len(), 1);
    harness.labels.insert("swarmctl.route.host".to_owned(), "b.org".to_owned());
    harness.route_to(&[CRASHING]);
    assert!(harness.proxy.traffic().services[&SERVICE].routes.is_empty());
}

#[tokio::test]
async fn server_errors_of_a_routes_guards_count_for_its_service() {
    for (setting, status, errors) in [
        // Nothing can listen on port 0.
        ("route.forward_auth=http://127.0.0.1:0/verify", 502, 1),
        ("route.forward_auth=http://absent/verify", 503, 1),
        ("route.forward_auth=http://web/verify", 302, 0),
    ] {
        let harness = Harness::new(&[setting], &[1]);
        harness.expect("GET /", status, &[]).await;
        let traffic = &harness.proxy.traffic().services[&SERVICE];
        let of_routes: u64 = traffic.routes.values().map(|it| it.outcomes.failed()).sum();
        assert_eq!(
            (traffic.outcomes.map(|it| it.failed()), of_routes),
            (Some(errors), errors),
            "{setting}"
        );
    }
}

#[tokio::test]
async fn missing_page_of_an_authentication_server_is_a_dead_end_of_the_route() {
    let harness = Harness::new(&["route.forward_auth=http://web/no-such-page"], &[1]);
    harness.expect("GET /", 404, &[]).await;
    let traffic = &harness.proxy.traffic().services[&SERVICE];
    assert_eq!((traffic.forbidden, traffic.routes.len()), (1, 1));
}

#[tokio::test]
async fn only_idempotent_requests_are_repeated() {
    let harness = Harness::new(&[], &[CRASHING, BUSY, 1]);
    for _ in 0..3 {
        harness.expect("GET /", 200, &["task 1"]).await;
    }
    let traffic = &harness.proxy.traffic().services[&SERVICE];
    assert_eq!(traffic.requests, 3);
    assert_eq!(traffic.outcomes.map(|it| (it.served, it.failed())), Some((3, 0)));
    assert_eq!(traffic.tasks.values().filter(|task| task.errors > 0).count(), 2);
    let harness = Harness::new(&[], &[CRASHING]);
    harness.expect(POST, 502, &[]).await;
    harness.expect("POST /", 502, &[]).await;
    assert_eq!(harness.tasks.reached.borrow().len(), 2);
    harness.expect("GET /", 502, &[]).await;
    assert_eq!(harness.tasks.reached.borrow().len(), 2 + 3);
}

#[tokio::test]
async fn a_request_is_held_until_there_is_a_task_and_the_service_is_reported() {
    let harness = Harness::new(&["autoscale.min=0"], &[]);
    let held = tokio::spawn(harness.send(POST));
    harness.proxy.awaited().wait_for(|all| all.contains(&SERVICE)).await.expect("the proxy");
    harness.route_to(&[1]);
    assert!(held.await.expect("a response").contains("task 1 post"));
    assert!(harness.proxy.awaited().borrow().is_empty());
    Harness::new(&["upstream.hold=10ms"], &[DOWN]).expect("GET /", 503, &["no task"]).await;
}

#[tokio::test]
async fn a_held_client_that_gives_up_is_no_error_of_the_new_task() {
    let harness = Harness::new(&["autoscale.min=0"], &[]);
    let held = tokio::spawn(harness.send("GET /wait"));
    harness.proxy.awaited().wait_for(|all| all.contains(&SERVICE)).await.expect("the proxy");
    harness.route_to(&[1]);
    until_figures(&harness, [0, 0, 0, 1]).await;
    held.abort();
    while harness.proxy.traffic().services[&SERVICE].active > 0 {
        tokio::task::yield_now().await;
    }
    assert_eq!(figures(&harness), [0; 4]);
}

#[tokio::test]
async fn a_draining_task_finishes_its_request_and_then_has_no_connection() {
    for protocol in ["route.protocol=http", "route.protocol=h2c"] {
        let harness = Harness::new(&[protocol], &[1]);
        let long = tokio::spawn(harness.send("GET /wait"));
        harness.until_reached(1).await;
        harness.expect("GET /", 200, &[]).await;
        harness.route_to(&[]);
        harness.tasks.release.notify_one();
        assert!(long.await.expect("a response").contains("200 ok"));
        // Nothing waits for a timer or a socket, so a bounded number of turns settles it.
        for _ in 0..1_000 {
            tokio::task::yield_now().await;
        }
        assert_eq!(harness.tasks.connections.receiver_count(), 0, "{protocol}");
    }
}

#[tokio::test]
async fn a_request_on_a_lost_host_is_repeated_elsewhere() {
    for protocol in ["route.protocol=http", "route.protocol=h2c"] {
        let harness = Harness::new(&[protocol, "route.timeout=1m"], &[VANISHING]);
        let stuck = tokio::spawn(harness.send("GET /"));
        harness.until_reached(1).await;
        harness.route_to(&[1]);
        assert!(stuck.await.expect("a response").contains("task 1 get"));
    }
}

#[tokio::test]
async fn requests_beyond_the_limit_are_refused_at_once() {
    let harness = Harness::new(&["upstream.max_requests=1"], &[1]);
    let long = tokio::spawn(harness.send("GET /wait"));
    harness.until_reached(1).await;
    harness.expect("GET /", 503, &["too many"]).await;
    harness.tasks.release.notify_one();
    long.await.expect("a response");
    harness.expect("GET /", 200, &[]).await;
}

#[tokio::test]
async fn a_client_that_gives_up_is_a_timeout_and_an_error_only_of_a_silent_task() {
    let mut harness = Harness::new(&[], &[1]);
    harness.has_canary = false;
    harness.route_to(&[1]);
    for (is_serving, patience) in [(false, 10), (false, 2_000), (true, 2_000), (true, 4_500)] {
        if is_serving {
            harness.expect("GET /", 200, &[]).await;
        }
        let patience = std::time::Duration::from_millis(patience);
        assert!(tokio::time::timeout(patience, harness.send("GET /wait")).await.is_err());
        while harness.proxy.traffic().services[&SERVICE].active > 0 {
            tokio::task::yield_now().await;
        }
    }
    let traffic = &harness.proxy.traffic().services[&SERVICE];
    assert_eq!(traffic.outcomes.map(|it| (it.timeouts, it.total())), Some((2, 4)));
    assert_eq!(traffic.tasks.values().map(|it| it.errors).sum::<u64>(), 1);
}

#[tokio::test]
async fn a_slow_task_opens_the_circuit_and_a_slow_client_does_not() {
    let settings = [
        "route.timeout=300ms",
        "upstream.circuit_breaker=true",
        "upstream.eject_after=1",
        "upstream.eject_for=1h",
    ];
    let harness = Harness::new(&settings, &[1]);
    harness.expect("POST /\nContent-Length: 9\n\nhalf", 408, &[]).await;
    harness.expect("GET /wait", 504, &[]).await;
    harness.expect("GET /", 503, &["circuit"]).await;
    let outcomes = harness.proxy.traffic().services[&SERVICE].outcomes.expect("counted");
    assert_eq!((outcomes.served, outcomes.errors, outcomes.timeouts), (0, 1, 1));
    let routes = &harness.proxy.traffic().services[&SERVICE].routes;
    assert_eq!(
        Vec::from_iter(routes.values().map(|it| (it.outcomes, it.failures))),
        [(outcomes, 2)]
    );
}

#[tokio::test]
async fn update_of_the_only_task_ends_event_streams_and_loses_no_request() {
    let mut harness = Harness::new(&["upstream.hold=100ms"], &[1]);
    let [events, result, slow] =
        ["GET /events", "POST /events", "GET /wait"].map(|it| tokio::spawn(harness.send(it)));
    harness.until_reached(3).await;
    harness.is_updating = true;
    harness.route_to(&[]);
    let held = tokio::spawn(harness.send(POST));
    let events = events.await.expect("a response");
    assert!(events.contains("data: 1") && events.ends_with("0\r\n\r\n"), "{events}");
    harness.tasks.release.notify_one();
    assert!(slow.await.expect("a response").contains("task 1 get"));
    harness.route_to(&[2]);
    assert!(held.await.expect("a response").contains("task 2 post"));
    assert!(!result.is_finished());
}

#[tokio::test]
async fn a_held_request_follows_its_route_to_another_port() {
    let mut harness = Harness::new(&[&format!("route.port={}", crate::harness::CLOSED_PORT)], &[1]);
    let held = tokio::spawn(harness.send(POST));
    while harness.tasks.dialed.lock().expect("no panic").is_empty() {
        tokio::task::yield_now().await;
    }
    harness.labels.insert("swarmctl.route.port".to_owned(), "80".to_owned());
    harness.route_to(&[1]);
    assert!(held.await.expect("a response").contains("task 1 post"));
}

#[tokio::test]
async fn a_response_that_breaks_off_is_one_failed_request() {
    let harness = Harness::new(&[], &[1]);
    harness.send("GET /broken").await;
    harness.expect("GET /", 200, &[]).await;
    let outcomes = harness.proxy.traffic().services[&SERVICE].outcomes.expect("counted");
    assert_eq!((outcomes.served, outcomes.errors), (1, 1));
    let routes = harness.proxy.traffic().services[&SERVICE].routes.clone();
    assert!(routes.values().map(|it| it.outcomes).eq([outcomes]));
    assert_eq!(figures(&harness), [2, 1, 0, 0]);
    for failures in 1..=3 {
        harness.send("GET /broken").await;
        assert_eq!(harness.proxy.traffic().services[&SERVICE].failing_for.is_some(), failures == 3);
    }
}

#[tokio::test]
async fn a_response_that_breaks_off_fails_its_endpoint() {
    let harness = Harness::new(&[], &[1]);
    harness.expect("GET /broken\nx-whole: yes", 200, &[]).await;
    harness.send("GET /broken").await;
    harness.send("GET /broken").await;
    let endpoints = harness.proxy.traffic().services[&SERVICE].endpoints.clone();
    let failures = Vec::from_iter(endpoints.iter().map(|it| (it.name.as_str(), it.failures)));
    assert_eq!(failures, [("GET /broken", 2)]);
}

/// The only task's requests, and its failed, unfinished and overdue ones.
fn figures(harness: &Harness) -> [u64; 4] {
    let traffic = &harness.proxy.traffic().services[&SERVICE];
    let task = traffic.tasks.values().next().cloned().unwrap_or_default();
    [task.requests, task.errors, task.unfinished, traffic.overdue.values().sum()]
}

async fn until_figures(harness: &Harness, wanted: [u64; 4]) {
    let mut polls = tokio::time::interval(std::time::Duration::from_millis(10));
    for _ in 0..3_000 {
        if figures(harness) == wanted {
            return;
        }
        polls.tick().await;
    }
    assert_eq!(figures(harness), wanted);
}

#[tokio::test]
async fn a_silent_file_or_page_is_overdue_and_a_silent_stream_is_served() {
    let harness = Harness::new(&[], &[1]);
    let [_file, page, _lines, _events] =
        ["length: 8", "type: text/html", "type: application/x-ndjson", "type: text/event-stream"]
            .map(|it| tokio::spawn(harness.send(&format!("GET /pause\nx-content-{it}"))));
    until_figures(&harness, [2, 0, 0, 2]).await;
    assert_eq!(harness.proxy.traffic().services[&SERVICE].uncounted, 2);
    page.abort();
    until_figures(&harness, [3, 0, 1, 1]).await;
    harness.tasks.release.notify_waiters();
    until_figures(&harness, [4, 0, 1, 0]).await;
}

#[tokio::test]
async fn a_stream_that_is_cut_has_failed_unless_it_has_lasted() {
    for kind in ["text/event-stream", "application/grpc"] {
        let harness = Harness::new(&[], &[1]);
        let outcomes = || {
            let all = harness.proxy.traffic().services[&SERVICE].outcomes.expect("counted");
            (all.served, all.errors)
        };
        let request = format!("GET /pause?cut\nx-content-type: {kind}");
        let lasting = tokio::spawn(harness.send(&request));
        until_figures(&harness, [1, 0, 0, 0]).await;
        harness.tasks.release.notify_waiters();
        lasting.await.expect("ended");
        assert_eq!(outcomes(), (1, 0), "{kind}");
        harness.send(&format!("GET /broken\nx-content-type: {kind}")).await;
        assert_eq!(outcomes(), (1, 1), "{kind}");
    }
}

#[tokio::test]
async fn events_that_answer_a_post_have_failed_whenever_they_are_cut() {
    let harness = Harness::new(&[], &[1]);
    let reply = tokio::spawn(harness.send("POST /pause?cut\nx-content-type: text/event-stream"));
    until_figures(&harness, [1, 0, 0, 0]).await;
    harness.tasks.release.notify_waiters();
    reply.await.expect("ended");
    let outcomes = harness.proxy.traffic().services[&SERVICE].outcomes.expect("counted");
    assert_eq!((outcomes.served, outcomes.errors), (0, 1));
}

#[tokio::test]
async fn a_chunked_body_that_is_cut_after_a_pause_is_one_error() {
    let harness = Harness::new(&[], &[1]);
    let _clients = ["application/json; charset=utf-8", "application/jsonl"]
        .map(|it| tokio::spawn(harness.send(&format!("GET /pause?cut\nx-content-type: {it}"))));
    until_figures(&harness, [1, 0, 0, 1]).await;
    harness.tasks.release.notify_waiters();
    until_figures(&harness, [2, 2, 0, 0]).await;
}

#[tokio::test]
async fn request_with_a_body_is_overdue_only_once_the_task_has_all_of_it() {
    let harness = Harness::new(&[], &[1]);
    let _clients = [9, 4]
        .map(|it| tokio::spawn(harness.send(&format!("POST /wait\nContent-Length: {it}\n\nhalf"))));
    until_figures(&harness, [0, 0, 0, 1]).await;
}
