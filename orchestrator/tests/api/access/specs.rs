//! The allow list for a deployer's specs, and grants.

use orchestrator::api::ClusterApi as _;
use serde_json::{Value, json};

use super::{as_deployer, stack, two_stacks};
use crate::client::Client;

/// The grant that a container needs, and its fields.
const OF_CONTAINER: &str = r#"
setting Privileged = {"Engine": {"Privileged": true}}
setting Privileged = {"engine": {"privileged": true}}
setting Privileged = {"Engine": {"PostStart": [{"Command": ["sh"], "Privileged": true}]}}
setting PidMode = {"Engine": {"PidMode": "host"}}
setting IpcMode = {"Engine": {"IpcMode": "host"}}
setting UtsMode = {"Engine": {"UtsMode": "host"}}
setting UsernsMode = {"Engine": {"UsernsMode": "host"}}
setting CgroupnsMode = {"Engine": {"CgroupnsMode": "host"}}
setting VolumesFrom = {"Engine": {"VolumesFrom": ["other"]}}
setting SecurityOpt = {"Engine": {"SecurityOpt": ["seccomp=unconfined"]}}
setting MaskedPaths = {"Engine": {"MaskedPaths": []}}
setting Binds = {"Engine": {"Binds": ["/:/host"]}}
setting Blkio = {"Engine": {"Blkio": {"Privileged": true}}}
setting DeviceCgroupRules = {"Engine": {"DeviceCgroupRules": ["a *:* rwm"]}}
device /dev/sda = {"Engine": {"Devices": [{"PathOnHost": "/dev/sda"}]}}
network host = {"Engine": {"NetworkMode": "host"}}
setting Seccomp = {"Privileges": {"Seccomp": {"Mode": "unconfined"}}}
setting SELinuxContext = {"Privileges": {"SELinuxContext": {"Disable": true}}}
setting OomScoreAdj = {"OomScoreAdj": -1000}
setting swarmctl.task = {"Labels": {"swarmctl.task": "other"}}
capability SYS_ADMIN = {"CapabilityAdd": ["cap_sys_admin"]}
capability ALL = {"CapabilityAdd": ["ALL"]}
host-path /etc = {"Mounts": [{"Source": "/etc", "Target": "/m"}]}
host-path /var/run/docker.sock:ro = {"Mounts": [{"Type": "bind", "Source": "/var/run/docker.sock", "Target": "/m", "ReadOnly": true}]}
setting Mount.DriverConfig = {"Mounts": [{"Type": "volume", "Target": "/m", "VolumeOptions": {"DriverConfig": {"Options": {"device": "/", "o": "bind"}}}}]}
volume bank_web = {"Mounts": [{"Type": "volume", "Source": "bank_web", "Target": "/m"}]}
volume shop_test_old = {"Mounts": [{"Type": "volume", "Source": "shop_test_old", "Target": "/m"}]}
volume shop_{{.Service.Labels.x}} = {"Mounts": [{"Type": "volume", "Source": "shop_{{.Service.Labels.x}}", "Target": "/m"}]}
secret bank_web = {"Secrets": [{"SecretName": "bank_web"}]}
secret bank_web = {"Secrets": [{"SecretID": "bank_web", "SecretName": "shop_web"}]}
secret bank_web = {"Secrets": [{"SecretID": "shop_web", "SecretName": "bank_web"}]}
config bank_web = {"Configs": [{"ConfigName": "bank_web"}]}"#;

const OF_SERVICE: &str = r#"
network bank_web = {"TaskTemplate": {"Networks": [{"Target": "bank_web"}]}}
network bank_web = {"Networks": [{"Target": "bank_web"}]}
network host = {"TaskTemplate": {"Networks": [{"Target": "host"}]}}
setting LogDriver.syslog = {"TaskTemplate": {"LogDriver": {"Name": "syslog"}}}
port 22 = {"EndpointSpec": {"Ports": [{"TargetPort": 80, "PublishedPort": 22}]}}
port 2377 = {"EndpointSpec": {"Ports": [{"TargetPort": 80, "PublishedPort": 2377}]}}
port 8001 = {"EndpointSpec": {"Ports": [{"TargetPort": 80, "PublishedPort": 8001, "PublishMode": "host"}]}}
domain bank.example = {"Labels": {"swarmctl.route.host": "BANK.example", "swarmctl.route.path": "/login"}}
domain *.example = {"Labels": {"swarmctl.route.host": "*.example"}}
domain * = {"Labels": {"swarmctl.route.any.path": "/login", "swarmctl.route.any.port": "80"}}
service 192.0.2.9 = {"Labels": {"swarmctl.route.forward_auth": "http://192.0.2.9/"}}
setting TraefikLabels = {"Labels": {"traefik.http.routers.bank.rule": "Host(`bank.example`)"}}
repository offsite = {"Labels": {"swarmctl.backup.repository": "offsite"}}
service bank_web = {"DependsOn": [{"Service": "bank_web"}]}"#;

fn cases(table: &str) -> impl Iterator<Item = (&str, Value)> {
    table
        .lines()
        .filter_map(|line| line.split_once(" = "))
        .map(|(need, json)| (need, serde_json::from_str(json).expect(json)))
}

fn in_container(fields: Value) -> Value {
    json!({"TaskTemplate": {"ContainerSpec": fields}})
}

fn merge(into: &mut Value, patch: &Value) {
    match patch.as_object() {
        Some(fields) => fields.iter().for_each(|(key, value)| merge(&mut into[key], value)),
        None => into.clone_from(patch),
    }
}

fn shop_with(patch: &Value) -> Value {
    let mut shop = stack("shop", 8002);
    merge(&mut shop["Services"][0], patch);
    shop["Services"][0]["Labels"]["com.docker.stack.namespace"] = json!("shop");
    shop
}

/// `action` is `Add` or `Remove`.
pub(super) async fn grant(client: &Client, stack: &str, action: &str, need: &str) {
    let (kind, value) = need.split_once(' ').expect("a kind and a value");
    client
        .post("/access/grants", &json!({"Stack": stack, action: [{"Kind": kind, "Value": value}]}))
        .await
        .ok();
}

async fn plan(client: &Client, patch: Value) -> u16 {
    as_deployer(client, "POST /stacks/shop?dryRun=1", &shop_with(&patch)).await.status
}

#[tokio::test]
async fn forbidden_settings_are_refused_in_one_line_until_granted() {
    let client = two_stacks().await;
    client
        .post("/stacks/shop_test", &json!({"Services": [crate::client::service("shop_test_web")]}))
        .await
        .ok();
    for (need, patch) in
        cases(OF_CONTAINER).map(|(need, it)| (need, in_container(it))).chain(cases(OF_SERVICE))
    {
        let (shop, before) = (shop_with(&patch), client.cluster.state().revision());
        let service = &shop["Services"][0];
        for (line, body) in [
            ("POST /stacks/shop", &shop),
            ("POST /services/create", service),
            ("POST /services/shop_web/update?version=1", service),
        ] {
            let answer = as_deployer(&client, line, body).await;
            let expected = format!(
                "permission denied: service shop_web uses {need}; an admin can allow it with `swarmctl stack grant shop --"
            );
            assert!(
                answer.status == 403
                    && answer.message().starts_with(&expected)
                    && !answer.message().contains('\n'),
                "{line}, {need}: {}",
                answer.text
            );
        }
        assert_eq!(client.cluster.state().revision(), before, "{need}");
        grant(&client, "shop", "Add", need).await;
        assert_ne!(plan(&client, patch).await, 403, "{need}");
        grant(&client, "shop", "Remove", need).await;
    }
}

#[tokio::test]
async fn ordinary_settings_need_no_grant() {
    let client = two_stacks().await;
    as_deployer(
        &client,
        "POST /secrets/create",
        &json!({"Name": "shop_db_password", "Data": "YQ=="}),
    )
    .await
    .ok();
    let mut shop = shop_with(&in_container(json!({
        "CapabilityDrop": ["ALL"],
        "CapabilityAdd": ["CAP_CHOWN"],
        "Privileges": {"CredentialSpec": null, "SELinuxContext": null, "NoNewPrivileges": true},
        "Engine": {"ShmSize": 1_048_576, "Tmpfs": {"/tmp": ""}},
        "Secrets": [{"SecretName": "shop_db_password"}, {"SecretName": "shop_web"}],
        "Mounts": [{"Type": "volume", "Source": "{{.Service.Name}}-{{.Task.Slot}}", "Target": "/m"}],
    })));
    shop["Secrets"][0]["Data"] = json!("Yg==");
    for line in [
        "POST /stacks/shop",
        "POST /stacks/shop/rollback?to=1",
        "DELETE /stacks/shop",
        "DELETE /secrets/shop_db_password",
    ] {
        as_deployer(&client, line, &shop).await.ok();
        client.cluster.settle();
    }
}

#[tokio::test]
async fn grants_cover_no_more_than_they_name_and_reserve_domains() {
    let client = two_stacks().await;
    grant(&client, "sh*", "Add", "host-path /srv/:ro").await;
    for (source, read_only, status) in [
        ("/srv", true, 200),
        ("/srv", false, 403),
        ("/srv:ro", false, 403),
        ("/srv/link", true, 403),
        ("/srv/../etc", true, 403),
    ] {
        let mount =
            json!({"Type": "bind", "Source": source, "Target": "/m", "ReadOnly": read_only});
        assert_eq!(
            plan(&client, in_container(json!({"Mounts": [mount]}))).await,
            status,
            "{source}"
        );
    }
    grant(&client, "bank", "Add", "domain *.bank.example").await;
    grant(&client, "shop", "Add", "domain *.example").await;
    for (host, status) in [("new.example", 200), ("bank.example", 403), ("www.bank.example", 403)] {
        assert_eq!(
            plan(&client, json!({"Labels": {"swarmctl.route.host": host}})).await,
            status,
            "{host}"
        );
    }
    grant(&client, "shop", "Add", "secret bank_web").await;
    assert_eq!(as_deployer(&client, "GET /secrets/bank_web", &Value::Null).await.status, 200);
    assert_eq!(as_deployer(&client, "DELETE /secrets/bank_web", &Value::Null).await.status, 403);
}

#[tokio::test]
async fn stack_cannot_take_names_certificates_subnets_or_uncopied_paths() {
    let client = two_stacks().await;
    let mut uncopied = shop_with(&in_container(
        json!({"Mounts": [{"Type": "bind", "Source": "/etc", "Target": "/m", "ReadOnly": true}]}),
    ));
    uncopied["BindSources"] = json!([{"Path": "./conf", "Mounts": [{"Service": "shop_web", "Target": "/m", "Copy": "auto"}]}]);
    for body in [
        uncopied,
        json!({"Secrets": [{"Name": "bank_web"}]}),
        json!({"Configs": [{"Name": "bank_next", "Data": "YQ=="}]}),
        json!({"Services": [crate::client::service("bank_next")]}),
        json!({"Secrets": [{"Name": "shop_tls", "Data": "YQ==", "Labels": {"swarmctl.certificate": "true"}}]}),
        json!({"Networks": [{"Name": "shop_lan", "IPAM": {"Config": [{"Subnet": "192.0.2.0/24"}]}}]}),
    ] {
        let answer = as_deployer(&client, "POST /stacks/shop", &body).await;
        assert_eq!(answer.status, 403, "{body}: {}", answer.text);
    }
}

#[tokio::test]
async fn backup_restores_grants_but_no_tokens() {
    let (old, new) = (Client::new(0), Client::new(0));
    grant(&old, "shop", "Add", "port 25").await;
    let issued = old
        .post(
            "/access/tokens",
            &json!({"Name": "ci", "Binding": {"Role": "admin"}, "ExpiresIn": 0}),
        )
        .await
        .ok();
    assert!(
        !String::from_utf8_lossy(&old.cluster.state().to_bytes())
            .contains(issued["Token"].as_str().expect("a token"))
    );
    let mut backup = old.get("/backup").await.ok();
    grant(&old, "shop", "Remove", "port 25").await;
    let reply = old.post("/backup?replace=true", &backup).await;
    assert!(reply.text.contains("give it again): port 25 for stack shop"), "{}", reply.text);
    assert_eq!(old.get("/access/grants").await.ok(), json!([]));

    // Clusters in memory all have one id.
    backup["ClusterID"] = json!("another");
    let reply = new.post("/backup", &backup).await;
    assert!(reply.text.contains("after the backup: port 25 for stack shop"), "{}", reply.text);
    assert_eq!(new.get("/access/grants").await.ok()[0]["Grants"][0]["Value"], "25");
    assert_eq!(new.get("/access/tokens").await.ok(), json!([]));
}
