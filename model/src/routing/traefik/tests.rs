//! Routers together with what was imported of Traefik's own configuration.

use crate::routing::tests::{find, imported_table, labels, ports, table};
use crate::routing::*;
use crate::spec::ServiceSpec;

const PREFIX: &str = "traefik.http.";
const PORT: &str = "services.s.loadbalancer.server.port=1";
const USER: &str = "ann:{SHA}VBPuJHI7uixaa6LQGWx4s+5GKNE=";
const PORTS: &str =
    "entrypoints.in.port=http\nentrypoints.safe.port=https\nentrypoints.lan.port=other";

fn router(more: &str) -> String {
    format!("routers.r.rule=Host(`a.org`)\n{PORT}\n{more}")
}

/// What happens to a request over HTTP, and to one over HTTPS.
fn outcomes(table: &RouteTable) -> [&'static str; 2] {
    ["http", "https"].map(|scheme| match find(table, &format!("{scheme}://a.org/")) {
        [] => "none",
        [route, ..] if scheme == "http" && route.requires_tls() => "redirect",
        [route, ..] if !route.errors.is_empty() => "invalid",
        [route, ..] if route.is_guarded() => "guarded",
        _ => "open",
    })
}

#[test]
fn entry_points_give_routers_their_tls_redirect_and_middlewares() {
    let password = format!(
        "entrypoints.safe.middlewares=pw@file\nfile.http.middlewares.pw.basicauth.users={USER}"
    );
    let tls = "entrypoints.safe.tls=true";
    let redirect = "entrypoints.in.redirect=permanent";
    let mutual = "file.tls.options.default.clientauth.cafiles=/ca.pem";
    for (imported, more, expected) in [
        (String::new(), "", ["open", "none"]),
        (String::new(), "routers.r.entrypoints=safe", ["none", "none"]),
        (tls.to_owned(), "", ["open", "open"]),
        (tls.to_owned(), "routers.r.entrypoints=lan", ["none", "none"]),
        (format!("{tls}\nentrypoints.in.default=false"), "", ["none", "open"]),
        (format!("{tls}\n{redirect}\n{password}"), "", ["redirect", "guarded"]),
        (format!("{tls}\n{redirect}\n{password}"), "routers.r.entrypoints=in", ["none", "none"]),
        (format!("{tls}\n{password}"), "", ["none", "guarded"]),
        (format!("{tls}\nentrypoints.safe.middlewares=gone@file"), "", ["none", "invalid"]),
        (format!("{tls}\n{redirect}\n{mutual}"), "", ["redirect", "invalid"]),
        (mutual.to_owned(), "routers.r.tls=true", ["none", "invalid"]),
        (
            "file.tls.options.m.minversion=VersionTLS12".to_owned(),
            "routers.r.tls.options=m@file",
            ["none", "open"],
        ),
    ] {
        let table = imported_table(&format!("{PORTS}\n{imported}"), PREFIX, &[&router(more)]);
        assert_eq!(outcomes(&table), expected, "{imported}\n{more}");
    }
}

#[test]
fn name_of_a_file_is_not_taken_for_that_of_a_label() {
    let imported = format!(
        "{PORTS}\nusers./etc/users={USER}\nfile.http.middlewares.c.chain.middlewares=m
         file.http.middlewares.m.basicauth.usersfile=/etc/users"
    );
    for (name, expected) in [("m", "open"), ("m@file", "guarded"), ("c@file", "guarded")] {
        let lines = router(&format!("routers.r.middlewares={name}\nmiddlewares.m.compress=true"));
        assert_eq!(outcomes(&imported_table(&imported, PREFIX, &[&lines]))[0], expected, "{name}");
    }
}

#[test]
fn router_of_a_file_leads_to_a_service_but_not_out_of_the_cluster() {
    for (url, expected) in [("http://s0:81", "open"), ("http://192.0.2.7", "invalid")] {
        let imported = format!(
            "{PORTS}\nfile.http.routers.f.rule=Host(`a.org`)\nfile.http.routers.f.service=f
             file.http.services.f.loadbalancer.servers[0].url={url}"
        );
        assert_eq!(outcomes(&imported_table(&imported, PREFIX, &[PORT]))[0], expected);
    }
}

#[test]
fn router_on_an_unknown_entry_point_yields_to_one_with_its_rule() {
    let other = "routers.f.rule=Host(`a.org`)\nrouters.f.entrypoints=federation";
    let table = table(PREFIX, &[&router(&format!("routers.r.entrypoints=web\n{other}"))]);
    assert_eq!((outcomes(&table)[0], ports(&table, "http://a.org/")), ("open", vec![1]));
}

#[test]
fn services_with_one_definition_share_a_router() {
    for second in [PORT.to_owned(), router("")] {
        assert_eq!(ports(&table(PREFIX, &[&router(""), &second]), "http://a.org/"), [1, 1]);
    }
}

#[test]
fn only_services_that_traefik_saw_are_exposed() {
    let imported = "exposed_by_default=false\nconstraints=Label(`zone`, `public`) && !LabelRegex(`env`, `^dev`)";
    let settings = IngressSettings::of(&labels(TRAEFIK_PREFIX, imported)).traefik;
    for (lines, expected) in [
        ("traefik.enable=true\nzone=public", true),
        ("traefik.http.routers.r.rule=Host(`a.org`)\nzone=public", false),
        ("traefik.enable=true", false),
        ("traefik.enable=true\nzone=public\nenv=dev2", false),
    ] {
        assert_eq!(settings.exposes(&labels("", lines)), expected, "{lines}");
    }
}

#[test]
fn labels_without_effect_are_named() {
    for (lines, expected) in [
        ("enable=true\nfrontend.rule=Host:a.org", "Traefik 1"),
        ("enable=true\ntcp.routers.r.rule=HostSNI(`*`)", "TCP"),
        ("http.routers.r.rule=Host(`a.org`)", "lacks traefik.enable"),
        ("enable=true", "no router"),
    ] {
        let spec = ServiceSpec { labels: labels("traefik.", lines), ..ServiceSpec::default() };
        let found = ineffective_labels(&spec, &TraefikSettings::default());
        assert!(matches!(&found[..], [only] if only.contains(expected)), "{found:?}");
    }
}

#[test]
fn host_pattern_of_the_other_version_is_dead() {
    for (rule, in_versions) in [
        ("Host(`a`) && PathRegexp(`/.*`)", [false, false]),
        ("HostRegexp(`{s:[a-z]+}.b`)", [false, true]),
        ("Host(`a`) || HostRegexp(`^b{2}$`)", [true, false]),
        ("Host(`a`, `*.b`)", [true, true]),
    ] {
        assert_eq!(
            [true, false].map(|it| super::dead_host(rule, it).is_some()),
            in_versions,
            "{rule}"
        );
    }
}
