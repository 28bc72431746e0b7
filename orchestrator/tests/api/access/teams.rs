//! Two teams that choose the same names for everything.

use std::collections::BTreeMap;

use data_encoding::BASE64;
use serde_json::{Value, json};

use super::request;
use super::specs::grant;
use crate::client::{Answer, Client};

const TEAMS: [&str; 2] = ["shop", "shop_api"];
/// With a team's prefix, half of these give a name that the other team can spell too.
const NAMES: [&str; 4] = ["web", "api_web", "data", "api_data"];

async fn by(client: &Client, team: &str, line: &str, body: &Value) -> Answer {
    let roles = json!([{"Role": "deployer", "Stacks": [team]}]).to_string();
    client.send(request(&roles, line, body)).await
}

async fn cluster() -> Client {
    let client = Client::new(1);
    let mut swarm = client.get("/swarm").await.ok();
    swarm["Spec"]["Labels"] = json!({"swarmctl.ingress.traefik_labels": "true"});
    let path = format!("/swarm/update?version={}", swarm["Version"]["Index"]);
    client.post(&path, &swarm["Spec"]).await.ok();
    for team in TEAMS {
        grant(&client, team, "Add", "setting TraefikLabels").await;
        grant(&client, team, "Add", "setting swarmctl.certificate").await;
    }
    client
}

async fn admit(client: &Client, team: &str) {
    let binding = json!({"Role": "deployer", "Stacks": [team]});
    client
        .post("/access/tokens", &json!({"Name": team, "Binding": binding, "ExpiresIn": 0}))
        .await
        .ok();
}

fn host(team: &str) -> String {
    format!("{}.test", team.replace('_', "-"))
}

/// A service whose Traefik names are everybody's first choice.
fn service(team: &str, name: &str, has_router: bool) -> Value {
    let mut labels = json!({"traefik.http.services.web.loadbalancer.server.port": "80"});
    if has_router {
        labels["traefik.http.routers.web.rule"] = json!(format!("Host(`{}`)", host(team)));
    }
    json!({"Name": name, "Labels": labels, "TaskTemplate": {"ContainerSpec": {"Image": "demo/web:1"}}})
}

/// A stack whose service uses an object of this kind, which the stack may declare.
fn stack(
    team: &str,
    own: &str,
    (kind, name): (&str, &str),
    declares: bool,
    has_router: bool,
) -> Value {
    let mut service = service(team, own, has_router);
    let task = &mut service["TaskTemplate"];
    match kind {
        "Secret" => task["ContainerSpec"]["Secrets"] = json!([{"SecretName": name}]),
        "Config" => task["ContainerSpec"]["Configs"] = json!([{"ConfigName": name}]),
        "Network" => task["Networks"] = json!([{"Target": name}]),
        _ => {
            let options = json!({"Labels": {"com.docker.stack.namespace": team}});
            task["ContainerSpec"]["Mounts"] = json!([{"Type": "volume", "Source": name, "Target": "/d", "VolumeOptions": options}]);
        }
    }
    let mut stack = json!({"Services": [service]});
    if declares && kind != "Volume" {
        stack[format!("{kind}s")] = json!([object(kind, name)]);
    }
    stack
}

fn object(kind: &str, name: &str) -> Value {
    match kind {
        "Network" => json!({"Name": name, "Driver": "overlay"}),
        _ => json!({"Name": name, "Data": "YQ=="}),
    }
}

/// Returns how many requests were accepted.
async fn play(seed: u64) -> usize {
    let mut draws = 0..;
    let mut draw = |below: usize| {
        (model::Id::derive(seed, 0, draws.next().unwrap_or(0)).0 % below as u128) as usize
    };
    let (client, mut accepted) = (cluster().await, 0);
    // By kind and name. No object is removed, so its first user keeps it.
    let mut owners: BTreeMap<(&str, String), &str> = BTreeMap::new();
    admit(&client, TEAMS[0]).await;
    let arrival = draw(12);
    for step in 0..30 {
        if step == arrival {
            admit(&client, TEAMS[1]).await;
        }
        let team = TEAMS[draw(1 + usize::from(step >= arrival))];
        let [own, name] = [draw(2), draw(4)].map(|it| format!("{team}_{}", NAMES[it]));
        let kind = ["Secret", "Config", "Network", "Volume"][draw(4)];
        let (line, body) = match draw(3) {
            0 if kind != "Volume" => {
                (format!("POST /{}s/create", kind.to_lowercase()), object(kind, &name))
            }
            how => (
                format!("POST /stacks/{team}"),
                stack(team, &own, (kind, &name), how == 1, draw(3) > 0),
            ),
        };
        if by(&client, team, &line, &body).await.status >= 300 {
            continue;
        }
        accepted += 1;
        client.cluster.settle();
        let used = line.contains("stacks").then_some(("Service", own));
        for key in used.into_iter().chain([(kind, name)]) {
            assert_eq!(*owners.entry(key).or_insert(team), team, "seed {seed}: {line} {body}");
        }
        let ingress = client.get("/ingress").await.ok();
        for route in ingress["Routes"].as_array().into_iter().flatten() {
            let target = route["Target"].as_str().or(route["Service"].as_str()).expect("a name");
            let rule = format!("Host(`{}`)", host(owners[&("Service", target.to_owned())]));
            assert_eq!(route["Rule"], rule, "seed {seed}: {line} {body}");
        }
    }
    for ((kind, name), owner) in owners.iter().filter(|it| it.0.0 != "Volume") {
        for team in TEAMS {
            let line = format!("GET /{}s/{name}", kind.to_lowercase());
            let sees = by(&client, team, &line, &Value::Null).await.status == 200;
            assert_eq!(sees, team == *owner, "seed {seed}: {team}: {line}");
        }
    }
    accepted
}

#[tokio::test]
async fn no_team_gets_the_others_objects_or_visitors() {
    for seed in 0..25 {
        assert!(play(seed).await >= 5, "seed {seed}: hardly anything was accepted");
    }
}

#[tokio::test]
async fn certificate_names_only_the_teams_domains_and_stays_the_teams() {
    let client = cluster().await;
    for team in TEAMS {
        let body = json!({"Services": [service(team, &format!("{team}_web"), true)]});
        by(&client, team, &format!("POST /stacks/{team}"), &body).await.ok();
    }
    for (hosts, status) in [(vec![host("shop"), host("shop_api")], 403), (vec![host("shop")], 201)]
    {
        let made = rcgen::generate_simple_self_signed(hosts).expect("a certificate");
        let data = BASE64.encode((made.cert.pem() + &made.signing_key.serialize_pem()).as_bytes());
        let body =
            json!({"Name": "shop_site", "Data": data, "Labels": {"swarmctl.certificate": "true"}});
        let answer = by(&client, "shop", "POST /secrets/create", &body).await;
        assert_eq!(answer.status, status, "{}", answer.text);
    }
    assert_eq!(by(&client, "shop", "DELETE /secrets/shop_site", &Value::Null).await.status, 204);
}

#[tokio::test]
async fn time_zone_needs_no_grant_unless_it_is_writable() {
    let client = cluster().await;
    for (is_read_only, status) in [(true, 200), (false, 403)] {
        let mut spec = service("shop", "shop_web", true);
        let path = "/etc/localtime";
        spec["TaskTemplate"]["ContainerSpec"]["Mounts"] =
            json!([{"Type": "bind", "Source": path, "Target": path, "ReadOnly": is_read_only}]);
        let body = json!({"Services": [spec]});
        assert_eq!(by(&client, "shop", "POST /stacks/shop?dryRun=1", &body).await.status, status);
    }
}
