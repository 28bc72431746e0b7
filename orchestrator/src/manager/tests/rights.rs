//! What a manager's certificate is worth after its node was demoted or removed.

use axum::http::Request;
use model::spec::NodeSpec;
use orchestrator_core::command::{Batch, Command, Force};

use super::*;

#[tokio::test(flavor = "multi_thread")]
async fn certificate_of_a_demoted_or_removed_manager_loses_its_rights_at_once() {
    let leader = Running::first_as(Running::whole).await;
    // Without an address it never becomes a member, so only its role admits it.
    let (key, request) = join_request(leader.token(Role::Manager), "m2", "");
    let JoinReply { node: id, certificate, .. } =
        ask(&leader.pool(), &leader.target(), "/join", &request).await.expect("let in");
    let copied =
        pool(Identity::new(&certificate.cert_pem, &key, &certificate.ca_pem).expect("an identity"));
    let send = async |method: &str, path: &str| {
        let request =
            Request::builder().method(method).uri(path).body(Body::empty()).expect("a request");
        copied.send(&leader.target(), request).await.expect("a response")
    };
    let rights = async || {
        let mut allowed = Vec::new();
        for (method, path) in
            [("GET", "/api/backup"), ("POST", "/raft/read-position"), ("POST", "/session")]
        {
            if send(method, path).await.status().is_success() {
                allowed.push(path);
            }
        }
        allowed
    };
    let write = async |command| {
        let written = leader
            .log
            .propose_batch(
                crate::host::clock(),
                None,
                Batch { commands: vec![command], base: None },
            )
            .await;
        written.expect("written").applied.responses[0].clone().expect("applied");
    };
    assert_eq!(rights().await.len(), 3);
    let watch = send("GET", "/api/watch").await.into_body();

    let version = leader.log.state().state.node(id).expect("the node").meta.version;
    write(Command::UpdateNode {
        id,
        version,
        spec: Box::new(NodeSpec { role: Role::Worker, ..NodeSpec::default() }),
    })
    .await;
    assert_eq!(rights().await, ["/session"]);
    assert!(timeout(SOON, watch.collect()).await.expect("the open stream ends").is_err());

    write(Command::RemoveNode { id, force: Force::Yes }).await;
    assert!(rights().await.is_empty());
    leader.stop().await;
}
