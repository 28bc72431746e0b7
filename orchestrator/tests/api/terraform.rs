//! What Terraform's provider for Docker sends and reads back: a second `plan` finds no difference.
//!
//! The provider compares each field of a response with its own state: what is sent must come back
//! in the same form, lists in the same order.

use serde_json::{Value, json};

use crate::client::Client;

/// Every field that was sent is in the answer as it was, unless it says nothing.
fn assert_kept(path: &str, sent: &Value, shown: &Value) {
    match sent {
        Value::Object(fields) => {
            for (key, value) in fields {
                assert_kept(&format!("{path}.{key}"), value, &shown[key]);
            }
        }
        Value::Array(items) => {
            assert_eq!(items.len(), shown.as_array().map_or(0, Vec::len), "{path}: {shown}");
            for (index, item) in items.iter().enumerate() {
                assert_kept(&format!("{path}[{index}]"), item, &shown[index]);
            }
        }
        // The provider takes an absent field for these.
        Value::Null => assert!(shown.is_null(), "{path}: {shown}"),
        Value::Bool(false) => assert!(shown.is_null() || shown == sent, "{path}: {shown}"),
        Value::String(text) if text.is_empty() => {
            assert!(shown.is_null() || shown == sent, "{path}: {shown}");
        }
        Value::Number(number) => {
            let shown = shown.as_f64().unwrap_or(0.0);
            let sent = number.as_f64().expect("a number");
            assert!((shown - sent).abs() < 1e-6, "{path}: {sent} became {shown}");
        }
        _ => assert_eq!(sent, shown, "{path}"),
    }
}

#[tokio::test]
async fn a_service_is_shown_as_it_was_sent() {
    let client = Client::new(1);
    let id = |answer: Value, key: &str| answer[key].as_str().expect("an id").to_owned();
    let network = json!({"Name": "front", "Driver": "overlay"});
    let network = id(client.post("/networks/create", &network).await.ok(), "Id");
    let file = |name: &str| json!({"Name": name, "Labels": {}, "Data": "YQ=="});
    let secret = id(client.post("/secrets/create", &file("password")).await.ok(), "ID");
    let config = id(client.post("/configs/create", &file("settings")).await.ok(), "ID");
    let second = 1_000_000_000_i64;
    let sent = json!({
        "Name": "full", "Labels": {"a": "b"},
        "TaskTemplate": {
            "ContainerSpec": {
                "Image": "demo/web:1", "Labels": {"c": "d"}, "Command": ["serve"], "Args": ["--flag"],
                "Hostname": "h", "Env": ["B=2", "A=1"], "Dir": "/", "User": "0", "Groups": ["0"],
                "Privileges": {"CredentialSpec": null, "SELinuxContext":
                    {"Disable": true, "User": "u", "Role": "", "Type": "", "Level": ""}},
                "ReadOnly": true,
                "Mounts": [
                    {"Type": "volume", "Source": "v", "Target": "/v", "ReadOnly": true, "VolumeOptions":
                        {"NoCopy": true, "Labels": {"l": "m"}, "DriverConfig":
                            {"Name": "local", "Options": {"type": "tmpfs", "device": "tmpfs"}}}},
                    {"Type": "bind", "Source": "/etc", "Target": "/e", "BindOptions": {"Propagation": "rprivate"}},
                    {"Type": "tmpfs", "Target": "/t", "TmpfsOptions": {"SizeBytes": 1_048_576, "Mode": 448}},
                ],
                "StopSignal": "SIGTERM", "StopGracePeriod": 10 * second,
                "Healthcheck": {"Test": ["CMD", "true"], "Interval": 5 * second, "Timeout": 2 * second, "Retries": 4},
                "Hosts": ["10.0.1.0 testhost"],
                "DNSConfig": {"Nameservers": ["10.0.0.1"], "Search": ["example.org"], "Options": ["timeout:3"]},
                "Secrets": [{"SecretID": secret, "SecretName": "password", "File":
                    {"Name": "/secrets.json", "UID": "0", "GID": "0", "Mode": 292}}],
                "Configs": [{"ConfigID": config, "ConfigName": "settings", "File":
                    {"Name": "/configs.json", "UID": "0", "GID": "0", "Mode": 292}}],
                "Isolation": "default", "Sysctls": {"net.core.somaxconn": "100"},
                "CapabilityAdd": ["CAP_NET_ADMIN"], "CapabilityDrop": ["CAP_SYS_ADMIN"], "Init": false,
            },
            "Resources": {
                "Limits": {"NanoCPUs": 1_000_000, "MemoryBytes": 536_870_912},
                "Reservations": {"NanoCPUs": 1_000_000, "MemoryBytes": 53_687_091},
            },
            "RestartPolicy": {"Condition": "on-failure", "Delay": 3 * second, "MaxAttempts": 4, "Window": 10 * second},
            "Placement": {
                "Constraints": ["node.role==manager"], "MaxReplicas": 2,
                "Preferences": [{"Spread": {"SpreadDescriptor": "node.labels.rack"}}],
                "Platforms": [{"Architecture": "amd64", "OS": "linux"}],
            },
            "Networks": [{"Target": network, "Aliases": ["x"]}],
            "LogDriver": {"Name": "json-file", "Options": {"max-size": "10m", "max-file": "3"}},
            "ForceUpdate": 0, "Runtime": "container",
        },
        "Mode": {"Replicated": {"Replicas": 2}},
        "UpdateConfig": {"Parallelism": 2, "Delay": 10 * second, "FailureAction": "pause",
            "Monitor": 5 * second, "MaxFailureRatio": 0.1, "Order": "start-first"},
        "RollbackConfig": {"Parallelism": 2, "Delay": 5_000_000, "FailureAction": "pause",
            "Monitor": 36_000 * second, "MaxFailureRatio": 0.9, "Order": "stop-first"},
        "EndpointSpec": {"Mode": "vip", "Ports": [
            {"Name": "random", "Protocol": "tcp", "TargetPort": 9090, "PublishMode": "ingress"},
            {"Protocol": "udp", "TargetPort": 8080, "PublishedPort": 18201, "PublishMode": "host"},
            {"Protocol": "tcp", "TargetPort": 8081, "PublishedPort": 18200, "PublishMode": "ingress"},
        ]},
    });
    let id = client.create(&sent).await;
    let shown = client.get(&format!("/services/{id}")).await.ok();
    assert_kept("Spec", &sent, &shown["Spec"]);
    // The ports are read from here, those that the cluster chose among them.
    assert_eq!(shown["Endpoint"]["Spec"]["Mode"], "vip");
    assert_kept("Endpoint.Ports", &sent["EndpointSpec"]["Ports"], &shown["Endpoint"]["Ports"]);
    assert!(shown["Endpoint"]["Ports"][0]["PublishedPort"].as_u64() >= Some(30_000), "{shown}");

    let short = json!({
        "Name": "short", "Labels": {}, "Mode": {}, "EndpointSpec": {},
        "TaskTemplate": {
            "ContainerSpec": {"Image": "demo/web:1", "StopGracePeriod": 0, "Healthcheck": {},
                "DNSConfig": {}, "Isolation": "default", "Init": false},
            "Resources": {}, "RestartPolicy": {}, "Placement": {}, "ForceUpdate": 0,
        },
    });
    let id = client.create(&short).await;
    let shown = client.get(&format!("/services/{id}")).await.ok();
    assert_kept("Spec", &short, &shown["Spec"]);
    // Without one of these it goes on asking for half a minute.
    assert_eq!(shown["Endpoint"]["Spec"]["Mode"], "vip");
}

#[tokio::test]
async fn networks_configs_and_secrets_are_shown_as_they_were_sent() {
    let client = Client::new(0);
    let sent = json!({
        "Name": "front", "Driver": "overlay", "Labels": {"x": "y"}, "Internal": true, "Attachable": true,
        "IPAM": {"Driver": "default", "Options": {"a": "b"}, "Config": [{"Subnet": "172.31.9.0/24",
            "Gateway": "172.31.9.1", "IPRange": "172.31.9.0/25", "AuxiliaryAddresses": {"h": "172.31.9.5"}}]},
    });
    let made = client.post("/networks/create", &sent).await.ok();
    let shown =
        client.get(&format!("/networks/{}", made["Id"].as_str().expect("an id"))).await.ok();
    assert_kept("network", &sent, &shown);
    assert_eq!((&shown["Scope"], &shown["Ingress"]), (&json!("swarm"), &json!(false)));
    assert_eq!((&shown["EnableIPv4"], &shown["EnableIPv6"]), (&json!(true), &json!(false)));
    // Computed: whatever the cluster chose is the same at the next read.
    let plain = json!({"Name": "plain", "Driver": "overlay", "IPAM": {"Driver": "default"}});
    let made = client.post("/networks/create", &plain).await.ok();
    let path = format!("/networks/{}", made["Id"].as_str().expect("an id"));
    let shown = client.get(&path).await.ok();
    assert!(shown["IPAM"]["Config"][0]["Subnet"].is_string(), "{shown}");
    assert_eq!(shown, client.get(&path).await.ok());

    for (kind, data) in [("configs", json!("YQ==")), ("secrets", Value::Null)] {
        let sent = json!({"Name": "file", "Labels": {"a": "b"}, "Data": "YQ=="});
        let made = client.post(&format!("/{kind}/create"), &sent).await.ok();
        let id = made["ID"].as_str().expect("an id");
        let shown = client.get(&format!("/{kind}/{id}")).await.ok();
        assert_eq!(shown["ID"], id);
        assert_eq!((&shown["Spec"]["Name"], &shown["Spec"]["Data"]), (&json!("file"), &data));
        assert_eq!(shown["Spec"]["Labels"], json!({"a": "b"}));
        let gone = client.get(&format!("/{kind}/aaaaaaaaaaaaaaaaaaaaaaaaa")).await;
        assert_eq!(gone.status, 404, "it is made again then");
    }
}
