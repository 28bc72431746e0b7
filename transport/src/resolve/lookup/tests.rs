//! Tests against name servers on loopback.

use hickory_proto::op::MessageType;
use hickory_proto::rr::rdata::{A, AAAA};
use hickory_proto::rr::{RData, Record};
use tokio::net::{TcpListener, UdpSocket};
use tokio::task::JoinSet;

use super::*;

/// How a server handles queries.
#[derive(Clone, Copy)]
enum Server {
    /// `web.lan.` and `shop_db.lan.` have an address of each kind, no other name has any.
    Knows,
    /// The same, but no response fits into a datagram.
    KnowsByTcp,
    /// The same, but queries for IPv6 addresses are lost.
    KnowsFourOnly,
    Says(ResponseCode),
    Silent,
}

fn respond(bytes: &[u8], server: Server, is_tcp: bool) -> Option<Vec<u8>> {
    let mut message = Message::from_vec(bytes).expect("a question");
    message.metadata.message_type = MessageType::Response;
    let query = message.queries[0].clone();
    match server {
        Server::Silent => return None,
        Server::KnowsFourOnly if query.query_type() == RecordType::AAAA => return None,
        Server::Says(code) => message.metadata.response_code = code,
        Server::KnowsByTcp if !is_tcp => message.metadata.truncation = true,
        Server::Knows | Server::KnowsByTcp | Server::KnowsFourOnly => {
            if ["web.lan.", "shop_db.lan."].contains(&query.name().to_string().as_str()) {
                let data = if query.query_type() == RecordType::A {
                    RData::A(A::new(192, 0, 2, 1))
                } else {
                    RData::AAAA(AAAA::new(0x2001, 0xdb8, 0, 0, 0, 0, 0, 1))
                };
                message.add_answer(Record::from_rdata(query.name().clone(), 0, data));
            } else {
                message.metadata.response_code = ResponseCode::NXDomain;
            }
        }
    }
    Some(message.to_vec().expect("an answer"))
}

/// Starts servers that live as long as the set, and returns settings that list them in order.
async fn serve(servers: &[Server]) -> (ResolverSettings, JoinSet<()>) {
    let mut settings = ResolverSettings::read("search lan\noptions timeout:1 attempts:1");
    let mut tasks = JoinSet::new();
    for server in servers.iter().copied() {
        // UDP and TCP need the same port; retry if it is taken.
        let (udp, tcp) = loop {
            let udp = UdpSocket::bind("127.0.0.1:0").await.expect("a port");
            if let Ok(tcp) = TcpListener::bind(udp.local_addr().expect("an address")).await {
                break (udp, tcp);
            }
        };
        settings.servers.push(udp.local_addr().expect("an address"));
        tasks.spawn(async move {
            let mut buffer = [0; 512];
            loop {
                let (length, client) = udp.recv_from(&mut buffer).await.expect("a question");
                if let Some(respond) = respond(&buffer[..length], server, false) {
                    udp.send_to(&respond, client).await.expect("sent");
                }
            }
        });
        tasks.spawn(async move {
            loop {
                let (mut stream, _) = tcp.accept().await.expect("a connection");
                let question = dns::read_message(&mut stream).await.expect("a question");
                if let Some(respond) = respond(&question, server, true) {
                    dns::write_message(&mut stream, &respond).await.expect("sent");
                }
            }
        });
    }
    (settings, tasks)
}

#[tokio::test]
async fn a_server_that_cannot_say_leads_to_the_next() {
    let refused = Server::Says(ResponseCode::Refused);
    let failed = Server::Says(ResponseCode::ServFail);
    let both = "192.0.2.1 2001:db8::1";
    for (servers, expected) in [
        (&[Server::Knows][..], both),
        (&[refused, failed, Server::Knows], both),
        (&[Server::Silent, Server::Knows], both),
        (&[Server::KnowsByTcp], both),
        (&[Server::KnowsFourOnly], "192.0.2.1"),
        (&[Server::Says(ResponseCode::NXDomain), Server::Knows], "no address is known for web"),
        (&[Server::Knows, refused], both),
        (&[refused], "Query refused"),
        (&[Server::Silent], "no answer"),
        (&[refused, Server::Silent], "Query refused"),
    ] {
        let (settings, _tasks) = serve(servers).await;
        let found = match addresses(&settings, "web").await {
            Ok(found) => found.iter().map(ToString::to_string).collect::<Vec<_>>().join(" "),
            Err(error) => error.to_string(),
        };
        assert!(found.to_lowercase().contains(&expected.to_lowercase()), "{found}, not {expected}");
    }
}

#[tokio::test]
async fn names_with_an_underscore_are_asked_for_like_any() {
    let (settings, _tasks) = serve(&[Server::Knows]).await;
    assert_eq!(addresses(&settings, "shop_db").await.expect("known").len(), 2);
}
