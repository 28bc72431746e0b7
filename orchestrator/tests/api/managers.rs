//! How managers whose log differs from the leader's are reported.

use orchestrator::backend::{ClusterApi as _, LogTrouble};

use crate::client::Client;

#[tokio::test]
async fn a_manager_that_is_behind_or_refused_is_named_wherever_one_looks() {
    let client = Client::new(1);
    let manager = client.cluster.node();
    let told = async |trouble: LogTrouble| {
        client.cluster.logs_behind.lock().expect("no panic").insert(manager, trouble);
        let node = client.get(&format!("/nodes/{manager}")).await.ok();
        let explained = client.get(&format!("/explain/node/{manager}")).await.ok();
        assert_eq!(explained["Settled"], false, "{explained}");
        (node, explained["Sentences"].to_string())
    };
    let (node, explained) = told(LogTrouble::Behind { entries: 15 }).await;
    assert_eq!(node["ManagerStatus"]["Behind"], 15);
    let said = node["Status"]["Message"].as_str().expect("a message");
    assert!(said.contains("15 entries of the log behind"), "{said}");
    assert!(explained.contains("Its manager is 15 entries"), "{explained}");
    let (node, explained) = told(LogTrouble::LeftBehind).await;
    assert_eq!(node["ManagerStatus"]["Behind"], serde_json::Value::Null);
    assert!(explained.contains("Its manager is refused"), "{explained}");
    assert!(explained.contains("swarmctl node demote"), "{explained}");
}
