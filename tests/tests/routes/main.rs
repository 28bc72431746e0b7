//! The HTTP ingress on real hosts: routes, canaries, Traefik's labels, certificates.

mod automation;
mod load;
mod planned_changes;

use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use cluster_tests::cluster::{TestCluster, eventually, text_of};
use cluster_tests::lab::PROBE;

/// Long enough on two busy cores.
const SOON: Duration = Duration::from_secs(90);
const CREATE: &str = "service create -d --no-resolve-image --update-monitor 1s";

/// Pebble, the test server of Let's Encrypt, with a DNS server that sends it to `$1` for every name.
/// It looks for challenges on the ports `$2` and `$3`; `$4` are further settings. Both end with the host.
const PEBBLE: &str = r#"
    mkdir -p /run/pebble && cd /run/pebble
    if [ ! -e ca.pem ]; then
        openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout key.pem -out ca.pem \
            -subj /CN=pebble -addext subjectAltName=IP:127.0.0.1 -addext basicConstraints=CA:FALSE
        setsid pebble-challtestsrv -defaultIPv4 $1 -defaultIPv6 '' -http01 '' -https01 '' -tlsalpn01 '' \
            -dns01 127.0.0.1:8053 -management 127.0.0.1:8055 >dns.log 2>&1 &
    fi
    echo '{"pebble": {"listenAddress": "127.0.0.1:140'$2'", "managementListenAddress": "127.0.0.1:150'$2'",
        "certificate": "ca.pem", "privateKey": "key.pem", "httpPort": '$2', "tlsPort": '$3"$4"'}}' >$2.json
    PEBBLE_VA_NOSLEEP=1 PEBBLE_WFE_NONCEREJECT=0 setsid pebble -config $2.json -dnsserver 127.0.0.1:8053 >$2.log 2>&1 &
"#;

const BINDING: &str = r#", "externalAccountBindingRequired": true, "externalAccountMACKeys": {"kid": "c2VjcmV0LWtleS1vZi10aGUtYmluZGluZw"}"#;
/// A DNS provider for lego, whose program is missing at first, and the key of [`BINDING`].
const DNS_SECRETS: &str = r#"
    cd /run/pebble
    cat >dns.new <<'END'
#!/bin/sh
[ $1 != present ] || curl -sf --noproxy '*' -d '{"host": "'$2'", "value": "'$3'"}' http://127.0.0.1:8055/set-txt
END
    chmod +x dns.new
    printf 'EXEC_PATH=/var/dns.sh\nEXEC_POLLING_INTERVAL=1\n' | swarmctl secret create dns -
    echo c2VjcmV0LWtleS1vZi10aGUtYmluZGluZw | swarmctl secret create eab -
"#;

fn words(line: &str) -> Vec<&str> {
    line.split_whitespace().collect()
}

fn swarmctl(cluster: &TestCluster, line: &str) -> Result<String> {
    cluster.swarmctl("m1", &words(line))
}

/// Every host name in the arguments leads to the node.
fn curl(cluster: &TestCluster, node: &str, arguments: &str) -> Result<String> {
    let mut curl = Command::new("curl");
    let to = format!("::{}", cluster.address(node, 0).trim_end_matches('0'));
    curl.args(["-sSi", "--noproxy", "*", "-m", "70", "--connect-to", &to]).args(words(arguments));
    text_of(curl)
}

#[track_caller]
fn expect(text: &str, look: impl Fn() -> Result<String>) {
    eventually(text, SOON, || {
        let shown = look()?;
        ensure!(shown.contains(text), "{shown}");
        Ok(())
    });
}

fn deploy_spec(cluster: &TestCluster, stack: &str, file: &str) -> Result<String> {
    let spec = format!("{}/../specs/{file}", env!("CARGO_MANIFEST_DIR"));
    cluster.swarmctl("m1", &["deploy", stack, "--resolve-image", "never", "-c", &spec])
}

mod on_real_hosts {
    use super::*;

    #[test]
    fn a_bad_canary_stays_within_its_share_and_an_idle_service_wakes() -> Result<()> {
        let cluster = TestCluster::up("canary", 1, 1);
        cluster.load_probe();
        swarmctl(&cluster, "ingress update --access-log on")?;
        let idle = "-l swarmctl.route.host=idle.test -l swarmctl.route.port=8080 -l swarmctl.autoscale.min=0
            -l swarmctl.autoscale.max=1 -l swarmctl.autoscale.requests=10 -l swarmctl.autoscale.down_after=1s";
        cluster.docker("m1", &words(&format!("{CREATE} --name idle {idle} {PROBE} serve")))?;
        let web = "-l swarmctl.route.host=web.test -l swarmctl.route.port=8080 -l swarmctl.canary.steps=10%
            -l swarmctl.canary.interval=2s -l swarmctl.canary.min_requests=20 -l swarmctl.canary.latency_margin=10000%
            --replicas 2 --no-healthcheck";
        cluster.docker("m1", &words(&format!("{CREATE} --name web {web} {PROBE} serve")))?;
        expect("2/2", || swarmctl(&cluster, "service ls"));
        expect("200 OK", || curl(&cluster, "w1", "web.test"));
        for (arguments, max_errors, outcome) in
            [("serve --failing", 10, "too many errors"), ("serve --port 8080", 0, "promoted")]
        {
            cluster.swarmctl("m1", &["service", "update", "-d", "--args", arguments, "web"])?;
            expect(outcome, || {
                let good = curl(&cluster, "w1", "web.test/health?[1-100]")
                    .expect("responses")
                    .matches("200 OK")
                    .count();
                assert!(good + max_errors >= 100, "{good} of 100 with `{arguments}`");
                swarmctl(&cluster, "service inspect --format {{.Spec.Labels}} web")
            });
            expect("completed", || {
                swarmctl(&cluster, "service inspect --format {{.UpdateStatus.State}} web")
            });
        }
        expect("0/0", || swarmctl(&cluster, "service ls"));
        let (began, response) = (Instant::now(), curl(&cluster, "w1", "-d order idle.test/echo")?);
        ensure!(response.ends_with("order"), "{response}");
        println!("the first request waited {:?}", began.elapsed());
        let logged = swarmctl(&cluster, "ingress logs idle --node w1 --tail all")?;
        ensure!(logged.contains(" 200 POST http://idle.test/echo 5B "), "{logged}");
        Ok(())
    }

    #[test]
    fn a_stack_for_traefik_gets_its_certificates_by_each_challenge() -> Result<()> {
        let cluster = TestCluster::up("acme", 1, 1);
        cluster.load_probe();
        let labels = "-l traefik.enable=true -l traefik.http.routers.app.rule=Host(`app.example.test`)
            -l traefik.http.routers.app.entrypoints=websecure -l traefik.http.routers.app.tls.certresolver=le
            -l traefik.http.services.app.loadbalancer.server.port=8080 --constraint node.hostname==m1";
        cluster.docker("m1", &words(&format!("{CREATE} --name app {labels} {PROBE} serve")))?;
        cluster
            .docker("m1", &words(&format!("{CREATE} --name proxy -p 443:8080 {PROBE} serve")))?;
        swarmctl(&cluster, "ingress update --traefik-labels on")?;
        expect("service proxy publishes port 443", || {
            swarmctl(&cluster, "ingress ls --format json")
        });
        expect("200 OK", || curl(&cluster, "w1", "http://app.example.test:443"));
        swarmctl(&cluster, "service rm proxy")?;
        expect("HTTP/2 200", || curl(&cluster, "w1", "--insecure -L http://app.example.test"));
        if ["pebble", "lego"].iter().any(|it| Command::new(it).arg("-h").output().is_err()) {
            test_kit::skip("pebble or lego is not installed");
            return Ok(());
        }
        let (root, address) =
            (tempfile::NamedTempFile::new()?, cluster.host("w1").address.to_string());
        let verified = format!("--cacert {} https://app.example.test", root.path().display());
        let use_authority = |http: &str, https: &str, more: &str, flags: &str| {
            cluster.exec("m1", &["sh", "-c", PEBBLE, "sh", &address, http, https, more]);
            let fetch =
                format!("exec m1 curl -sSfk --noproxy * https://127.0.0.1:150{http}/roots/0");
            let pem = eventually("pebble runs", SOON, || text_of(cluster.command(&words(&fetch))));
            cluster.exec("m1", &words(&format!(
                "swarmctl ingress update --acme-email ops@example.test --acme-ca /run/pebble/ca.pem \
                 --acme-directory https://127.0.0.1:140{http}/dir {flags}"
            )));
            std::fs::write(&root, pem)
        };
        // Each authority reaches only one of the ports.
        for (http, https) in [("80", "444"), ("81", "443")] {
            use_authority(http, https, "", "")?;
            for node in ["m1", "w1"] {
                expect("HTTP/2 200", || curl(&cluster, node, &verified));
            }
        }
        // This one reaches neither, and demands an account binding.
        cluster.exec("m1", &["sh", "-ec", DNS_SECRETS]);
        let domains = "traefik.http.routers.app.tls.domains[0].main=*.example.test";
        swarmctl(&cluster, &format!("service update -d --label-add {domains} app"))?;
        let dns = "--acme-eab-kid kid --acme-eab-secret eab --acme-dns-provider exec --acme-dns-secret dns \
            --acme-dns-flags --dns.resolvers=127.0.0.1:8053,--dns.disable-cp";
        use_authority("82", "445", BINDING, dns)?;
        // The second failure begins a pause of minutes.
        eventually("two orders have failed", SOON, || {
            let log = cluster.run(&words("logs m1 agent"));
            ensure!(log.matches("lego failed").count() >= 2, "{log}");
            Ok(())
        });
        cluster.exec("m1", &words("cp /run/pebble/dns.new /var/dns.sh"));
        expect("*.example.test", || swarmctl(&cluster, "ingress retry"));
        expect("HTTP/2 200", || curl(&cluster, "w1", &verified));
        let kept = swarmctl(&cluster, "ingress certificates")?;
        ensure!(kept.matches("127.0.0.1:140").count() == 3, "{kept}");
        // Without managers, the data plane keeps the keys that the agent does not store.
        cluster.run(&words("kill m1"));
        cluster.run(&words("restart agent w1 --kill"));
        cluster.wait_until_resumed("w1");
        expect("no route", || curl(&cluster, "w1", &format!("-HHost:other {verified}")));
        Ok(())
    }
}
