//! The proxies of others, each in front of the task's `mode: host` port.

use anyhow::Result;
use serde_json::json;

use crate::cluster::{Cluster, find_program};

pub const HOST_PORT: u16 = 8002;
pub const DOMAIN: &str = "bench.test";
pub const HAPROXY: &str = "HAProxy";
pub const HAPROXY_WITH_HEADERS: &str = "HAProxy, same headers";
pub const TRAEFIK: &str = "Traefik";
pub const CADDY: &str = "Caddy";

const HAPROXY_PORT: u16 = 8003;
const TRAEFIK_PORT: u16 = 8004;
const SAME_HEADERS_PORT: u16 = 8005;
const CADDY_PORT: u16 = 8006;
const CERTIFICATE: &str = "/run/bench.pem";

/// Makes HAProxy set the headers that every route sets.
const SAME_HEADERS: &str = "
    unique-id-format %[uuid]
    unique-id-header X-Request-Id
    http-request del-header X-Forwarded- -m beg
    http-request set-header X-Real-Ip %[src]
    http-request set-header X-Forwarded-Proto http
    http-request set-header X-Forwarded-Host %[req.hdr(host)]
    http-request set-header X-Forwarded-Port 80
    http-response set-header X-Request-Id %[unique-id]";

/// What the proxies understand.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Layer {
    Tcp,
    Http,
    Https,
}

/// Starts those that are installed, and returns their ports. `pem` has a certificate and its key.
pub fn start(
    cluster: &Cluster,
    host: &str,
    layer: Layer,
    pem: &str,
) -> Result<Vec<(&'static str, u16)>> {
    cluster.shell(host, &format!(r#"echo "$0" >{CERTIFICATE}"#), pem)?;
    let (task, mut started) = (format!("{}:{HOST_PORT}", cluster.host("w1")?.address), Vec::new());
    if layer != Layer::Https {
        start_haproxy(cluster, host, layer)?;
        started.push((HAPROXY, HAPROXY_PORT));
        started.extend((layer == Layer::Http).then_some((HAPROXY_WITH_HEADERS, SAME_HEADERS_PORT)));
    }
    let mut spawn = |name, port, command: String, config: String| {
        let script = format!(
            r#"echo "$0" >/run/{name}.yml
            HOME=/run setsid {command} >/dev/null 2>&1 &
            echo $! >/run/peer-{name}.pid
            curl -s --noproxy '*' --retry 6 --retry-connrefused http://127.0.0.1:{port}/health"#
        );
        started.push((name, port));
        cluster.shell(host, &script, &config)
    };
    // Both keep as many idle connections to the task as there are clients.
    if let Some(program) = find_program("traefik").filter(|_| layer != Layer::Tcp) {
        let mut router = json!({"rule": "PathPrefix(`/`)", "service": "web"});
        if layer == Layer::Https {
            router["tls"] = json!({});
        }
        let service = json!({"loadBalancer": {"servers": [{"url": format!("http://{task}")}]}});
        let config = json!({
            "http": {"routers": {"web": router}, "services": {"web": service}},
            "tls": {"certificates": [{"certFile": CERTIFICATE, "keyFile": CERTIFICATE}]},
        });
        let command = format!(
            "{program} --entrypoints.web.address=:{TRAEFIK_PORT} --providers.file.filename=/run/{TRAEFIK}.yml \
             --global.checknewversion=false --serverstransport.maxidleconnsperhost=1000"
        );
        spawn(TRAEFIK, TRAEFIK_PORT, command, config.to_string())?;
    }
    if let Some(program) = find_program("caddy").filter(|_| layer == Layer::Https) {
        let config = format!(
            "{{
               admin off
               auto_https off
             }}
             https://{DOMAIN}:{CADDY_PORT} {{
               tls {CERTIFICATE} {CERTIFICATE}
               reverse_proxy {task} {{
                 transport http {{
                   keepalive_idle_conns_per_host 1000
                 }}
               }}
             }}"
        );
        let command = format!("{program} run --adapter caddyfile --config /run/{CADDY}.yml");
        spawn(CADDY, CADDY_PORT, command, config)?;
    }
    Ok(started)
}

pub fn stop(cluster: &Cluster, host: &str) -> Result<()> {
    let script = "for file in $(find /run -maxdepth 1 -name 'peer-*.pid'); do kill $(cat $file); rm $file; done";
    cluster.shell(host, script, "").map(drop)
}

fn start_haproxy(cluster: &Cluster, host: &str, layer: Layer) -> Result<()> {
    let mode =
        if layer == Layer::Http { "http\noption forwardfor\nhttp-reuse always" } else { "tcp" };
    let task = &cluster.host("w1")?.address;
    let listen = |port| format!("listen p{port}\nbind :{port}\nserver task {task}:{HOST_PORT}\n");
    let mut config = format!(
        "global
           maxconn 1500
         defaults
           mode {mode}
           option splice-auto
           timeout connect 5s
           timeout client 1m
           timeout server 1m
         {}",
        listen(HAPROXY_PORT)
    );
    if layer == Layer::Http {
        config += &(listen(SAME_HEADERS_PORT) + SAME_HEADERS);
    }
    let start =
        r#"echo "$0" >/run/haproxy.cfg && haproxy -D -p /run/peer-haproxy.pid -f /run/haproxy.cfg"#;
    cluster.shell(host, start, &config).map(drop)
}
