//! Requests between services that pass the HTTP proxy of the caller's node.

use std::io::{BufRead as _, BufReader, Write as _};
use std::net::{Ipv4Addr, TcpListener, TcpStream};
use std::sync::Arc;
use std::time::{Duration, Instant};

use model::routing::{INTERNAL_PORT_LABEL, NODE_LABEL};
use model::wire::orders::{CanaryOrder, ServiceOrder};
use model::{Id, TaskId};

use crate::hosts::{PORT, TestNetwork, VIP, possible};
use crate::runtime;

/// Runs a test with tasks 11 and 12 on two hosts, and the caller `c20` on the second. Neither is an
/// ingress node.
fn with_a_proxied_port(test: impl FnOnce(&mut TestNetwork)) {
    if !possible() {
        return;
    }
    let runtime = runtime();
    let _inside = runtime.enter();
    let mut world = TestNetwork::new(2);
    world.orders.node.labels.insert(NODE_LABEL.into(), "false".into());
    world.container(2, 20);
    for (host, last) in [(1, 11), (2, 12)] {
        world.container(host, last);
        let bind = || TcpListener::bind((Ipv4Addr::UNSPECIFIED, PORT));
        let listener = world.inside(&format!("c{last}"), bind).expect("a port");
        std::thread::spawn(move || {
            for stream in listener.incoming().map_while(Result::ok) {
                std::thread::spawn(move || echo(&stream, last));
            }
        });
    }
    change(&mut world, |service| {
        service.ports.clear();
        service.routing.insert(INTERNAL_PORT_LABEL.into(), PORT.to_string());
    });
    world.set_backends(&[(1, 11), (2, 12)]);
    test(&mut world);
}

fn change(world: &mut TestNetwork, change: impl FnOnce(&mut ServiceOrder)) {
    change(Arc::make_mut(world.orders.services.values_mut().next().expect("a service")));
    world.publish_orders();
    world.wait_applied(world.orders.fence.revision);
}

/// The next head, in one line; empty at the end of the stream.
fn head(stream: &TcpStream) -> String {
    let lines = BufReader::new(stream).lines().map_while(Result::ok);
    lines.take_while(|line| !line.is_empty()).collect::<Vec<_>>().join("; ")
}

fn echo(mut stream: &TcpStream, task: u8) {
    while let Some(request) = Some(head(stream)).filter(|it| !it.is_empty()) {
        let response =
            format!("HTTP/1.1 204 No Content\r\ntask: {task}\r\necho: {request}\r\n\r\n");
        let _ = stream.write_all(response.as_bytes());
    }
}

fn connect(world: &TestNetwork) -> TcpStream {
    let stream = world.inside("c20", || TcpStream::connect((VIP, PORT))).expect("connects");
    stream.set_read_timeout(Some(Duration::from_secs(20))).expect("an option");
    stream
}

fn request(mut stream: &TcpStream) -> String {
    let request = b"GET /a//../b HTTP/1.1\r\nhost: demo_web\r\nx-forwarded-proto: https\r\n\r\n";
    stream.write_all(request).expect("sent");
    let response = head(stream).to_lowercase();
    for unchanged in ["get /a//../b ", "host: demo_web", "x-forwarded-proto: https"] {
        assert!(response.contains(unchanged), "{response}");
    }
    response
}

/// Of 100 requests.
fn share_of_task_11(stream: &TcpStream) -> usize {
    (0..100).filter(|_| request(stream).contains("task: 11")).count()
}

#[test]
fn requests_on_one_connection_are_balanced_and_a_canary_gets_its_share() {
    with_a_proxied_port(|world| {
        let kept = connect(world);
        assert_eq!(share_of_task_11(&kept), 50);
        change(world, |service| {
            let backends = service.backends.remove_with_key(&TaskId(Id(11))).into_iter().collect();
            service.canary = Some(CanaryOrder { percent: 10, header: None, backends });
        });
        assert_eq!(share_of_task_11(&kept), 10);

        change(world, |service| service.routing.clear());
        assert_eq!(kept.peek(&mut [0]).expect("closed"), 0);
        assert_eq!(share_of_task_11(&connect(world)), 0);
    });
}

#[test]
fn handover_of_the_data_plane_fails_no_request() {
    with_a_proxied_port(|world| {
        let idle = connect(world);
        request(&idle);
        idle.set_nonblocking(true).expect("an option");
        let successor = world.start_process(2, &["--take-over"]);
        let mut old =
            std::mem::replace(&mut world.hosts.get_mut(&2).expect("h2").process, successor);
        let began = Instant::now();
        // The old process closes idle connections soon after the handover.
        while idle.peek(&mut [0]).is_err() {
            request(&connect(world));
            assert!(began.elapsed() < Duration::from_secs(30), "no handover");
        }
        change(world, |_| {});
        old.kill().and_then(|()| old.wait()).expect("killed");
        assert_eq!(share_of_task_11(&connect(world)), 50);
    });
}
