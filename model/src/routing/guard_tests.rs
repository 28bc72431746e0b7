//! No port, spelling or unreadable input takes a request around a guard.

use proptest::prelude::*;

use super::tests::{find, labels, resolve, table};
use super::*;

const PASSWORD: &str = "middlewares.pw.basicauth.users=ann:{SHA}VBPuJHI7uixaa6LQGWx4s+5GKNE=";
const PORT: &str = "services.s.loadbalancer.server.port=1";

/// Whether the request reaches a service without a guard.
fn is_open(table: &RouteTable, url: &str, client: Option<[u8; 4]>) -> bool {
    let Resolution::Routes(found) = resolve(table, url, client) else { return false };
    let redirects = |route: &Route| url.starts_with("http:") && route.requires_tls();
    table.routes()[found].iter().any(|route| !route.is_guarded() && !redirects(route))
}

/// Ways to write `/admin/x:y` that some server reads as that.
fn spelling() -> impl Strategy<Value = String> {
    let letter = |c: char| {
        let upper = c.to_ascii_uppercase();
        let forms = [
            c.to_string(),
            upper.to_string(),
            format!("%{:02x}", c as u8),
            format!("%{:02X}", upper as u8),
        ];
        prop::sample::select(forms.to_vec())
    };
    let word =
        |text: &str| text.chars().map(letter).collect::<Vec<_>>().prop_map(|all| all.concat());
    let slash =
        || prop::sample::select(vec!["/", "//", "/./", "/z/../", "%2f", "%5C", ";a=b/", "/z/..;/"]);
    let start = prop::sample::select(vec!["/", "//", "/z/%2e%2e/", "/%2F", "/;/"]);
    let end = prop::sample::select(vec!["", "/", "//", ";a", "/."]);
    (start, word("admin"), slash(), word("x:y"), end)
        .prop_map(|(a, b, c, d, e)| format!("{a}{b}{c}{d}{e}"))
}

fn listener() -> impl Strategy<Value = &'static str> {
    let all =
        ["", "entrypoints=web", "entrypoints=websecure", "entrypoints=web,websecure", "tls=true"];
    prop::sample::select(all.to_vec())
}

proptest! {
    #[test]
    fn guarded_router_is_open_on_no_port_and_by_no_spelling(
        site in listener(),
        admin in listener(),
        matcher in prop::sample::select(vec!["PathPrefix(`/admin`)", "PathPrefix(`/admin/`)", "Path(`/admin/x:y`)", "PathRegexp(`^/admin/x:y$`)"]),
        scheme in "https?",
        path in spelling(),
    ) {
        let lines = format!(
            "routers.site.rule=Host(`a.org`)\nrouters.site.{site}\n{PORT}\n{PASSWORD}
             routers.admin.rule=Host(`a.org`) && {matcher}\nrouters.admin.{admin}\nrouters.admin.middlewares=pw"
        );
        let table = table("traefik.http.", &[&lines]);
        let url = format!("{scheme}://a.org{path}");
        prop_assert!(!is_open(&table, &url, None), "{}", url);
        prop_assert!(["http", "https"].iter().any(|it| is_open(&table, &format!("{it}://a.org/z"), None)), "the site is closed");
    }

    #[test]
    fn guarded_route_is_open_by_no_spelling(scheme in "https?", path in spelling()) {
        let table = table(ROUTE_PREFIX, &["host=a.org\nport=1", "host=a.org\npath=/admin\nport=1\nallow=10.0.0.1"]);
        let url = format!("{scheme}://a.org{path}");
        prop_assert!(!is_open(&table, &url, None), "{}", url);
    }

    #[test]
    fn excluded_path_is_open_by_no_spelling(path in spelling()) {
        let lines = format!("routers.r.rule=Host(`a.org`) && !PathPrefix(`/admin`)\n{PORT}");
        let url = format!("http://a.org{path}");
        prop_assert!(!is_open(&table("traefik.http.", &[&lines]), &url, None), "{}", url);
    }

    /// A typing error in one label of a guard, other than in the name of its host or path.
    #[test]
    fn damaged_guard_grants_nothing(line in 0..4_usize, at in any::<prop::sample::Index>(), with in "[ \"-~]?") {
        let mut lines = [
            "routers.admin.middlewares=pw,lan".to_owned(),
            PASSWORD.to_owned(),
            "middlewares.lan.ipallowlist.sourcerange=10.0.0.0/8".to_owned(),
            "routers.admin.rule=Host(`a.org`) && PathPrefix(`/admin`)".to_owned(),
        ];
        let text = &mut lines[line];
        let start = [14, 15, 16, text.find(" &&").unwrap_or(0)][line];
        let end = if line == 3 { text.len() - "/admin`)".len() } else { text.len() };
        let at = start + at.index(end - start);
        prop_assume!(&text[at..=at] != "=");
        text.replace_range(at..=at, &with);
        let all = format!("routers.site.rule=Host(`a.org`)\n{PORT}\n{}", lines.join("\n"));
        prop_assert!(!is_open(&table("traefik.http.", &[&all]), "http://a.org/admin", None), "{}", all);
    }
}

#[test]
fn unknown_client_matches_no_rule_that_lets_in_and_each_that_guards() {
    let inside = format!("routers.r.rule=Host(`a.org`) && ClientIP(`10.0.0.0/8`)\n{PORT}");
    let outside = format!(
        "routers.r.rule=Host(`a.org`)\n{PORT}\n{PASSWORD}
         routers.g.rule=Host(`a.org`) && !ClientIP(`10.0.0.0/8`)\nrouters.g.middlewares=pw"
    );
    for lines in [inside, outside] {
        let table = table("traefik.http.", &[&lines]);
        assert!(is_open(&table, "http://a.org/", Some([10, 0, 0, 1])));
        assert!(!is_open(&table, "http://a.org/", None));
    }
}

#[test]
fn open_route_gets_no_share_of_a_guarded_one() {
    let table = table(
        ROUTE_PREFIX,
        &["host=a.org\nport=1\nweight=50", "host=a.org\nport=2\nweight=50\nallow=10.0.0.1"],
    );
    assert!(!is_open(&table, "http://a.org/", None));
}

#[test]
fn broken_router_for_plain_http_leaves_https_alone() {
    let lines = format!(
        "routers.all.rule=HostRegexp(`^[a-z.]+$`)\nrouters.all.entrypoints=web\nrouters.all.middlewares=up@file
         routers.r.rule=Host(`a.org`)\nrouters.r.tls=true\n{PORT}"
    );
    assert_eq!(find(&table("traefik.http.", &[&lines]), "https://a.org/")[0].errors, []);
}

#[test]
fn unreadable_switch_enables_nothing() {
    let service = labels("traefik.", "enable=flase\nhttp.routers.r.rule=Host(`a.org`)");
    assert!(!is_routed(&service, true));
    assert!(check_node(&labels("swarmctl.", "ingress=flase")).is_some());
    let (settings, errors) =
        IngressSettings::read(&labels(TRAEFIK_PREFIX, "exposed_by_default=flase"));
    assert!(errors.len() == 1 && !settings.traefik.exposes(&labels("traefik.", "enable=true")));
}
