//! Labels in, the chosen route out.

use http::{HeaderMap, Method};

use super::*;
use crate::{Id, ServiceId};

pub(super) fn labels(prefix: &str, lines: &str) -> Labels {
    let pairs = lines.lines().filter_map(|line| line.trim().split_once('='));
    pairs.map(|(key, value)| (format!("{prefix}{key}"), value.to_owned())).collect()
}

pub(super) fn table(prefix: &str, services: &[&str]) -> RouteTable {
    imported_table("", prefix, services)
}

/// `imported` are settings below [`TRAEFIK_PREFIX`].
pub(super) fn imported_table(imported: &str, prefix: &str, services: &[&str]) -> RouteTable {
    let services = services.iter().zip(0..).map(|(lines, n)| RoutedService {
        id: ServiceId(Id(n)),
        name: format!("shop_s{n}"),
        stack: Some("shop".to_owned()),
        labels: labels(prefix, lines),
    });
    let (settings, errors) = IngressSettings::read(&labels(TRAEFIK_PREFIX, imported));
    assert_eq!(errors, []);
    RouteTable::new(&services.collect::<Vec<_>>(), &settings.traefik)
}

pub(super) fn resolve(table: &RouteTable, url: &str, client: Option<[u8; 4]>) -> Resolution {
    let url: http::Uri = url.parse().expect("a URL");
    let is_tls = url.scheme_str() == Some("https");
    table.resolve(&RequestFacts {
        is_tls,
        is_secure: is_tls,
        host: url.host().expect("a host"),
        path: &path::normalize(url.path()),
        method: &Method::GET,
        headers: &HeaderMap::new(),
        client: client.map(Into::into),
    })
}

pub(super) fn find<'a>(table: &'a RouteTable, url: &str) -> &'a [Route] {
    match resolve(table, url, Some([192, 0, 2, 1])) {
        Resolution::Routes(found) => &table.routes()[found],
        _ => &[],
    }
}

pub(super) fn ports(table: &RouteTable, url: &str) -> Vec<u16> {
    find(table, url).iter().filter_map(|route| route.target).map(|(_, port)| port).collect()
}

#[test]
fn the_most_specific_route_wins_and_equal_ones_share() {
    let table = table(
        ROUTE_PREFIX,
        &[
            "path=/\nport=1",
            "host=*.example.com\npath=/api/v2\nport=2",
            "a.host=WWW.example.com, example.com\na.port=3\nb.host=www.example.com\nb.path=/api/\nb.port=4",
            "host=example.com\nport=5\nweight=5",
            "host=example.com\nport=6\nheader=X-Beta: 1",
        ],
    );
    for (url, expected) in [
        ("http://other.org/", &[1][..]),
        ("http://a.example.com/api/v2/x", &[2]),
        ("http://a.b.example.com/api/v2", &[1]),
        ("http://www.example.com/apiary", &[3]),
        ("http://www.example.com/api", &[4]),
        ("https://www.example.com/api/v2", &[4]),
        ("http://example.com/", &[3, 5]),
    ] {
        assert_eq!(ports(&table, url), expected, "{url}");
    }
}

#[test]
fn every_mistake_is_reported_once_and_no_password_is_repeated() {
    let lines = "route.host=a.org,b.org\nroute.prot=80\nroute.basic_auth=me:hunter2\nroute.path=api\n\
        route.request_headers.Content-Length=1\nupstream.retries=-1\ndrain=long";
    let errors = check(&labels("swarmctl.", lines));
    assert_eq!(errors.len(), 7, "{errors:#?}");
    assert!(!format!("{errors:?}").contains("hunter2"));
    assert_eq!(
        ports(&table(ROUTE_PREFIX, &["host=http://a.org\nport=1"]), "http://b.org/"),
        [0; 0]
    );
}

#[test]
fn paths_have_one_normal_form() {
    for (given, normal) in [
        ("/a/../admin", "/admin"),
        ("//%61dmin/./x/", "/admin/x/"),
        ("/a/%2e%2E/..", "/"),
        ("/a%2fb/.well-known", "/a%2Fb/.well-known"),
        ("/caf\u{e9}", "/caf%C3%A9"),
        ("/%%36%31", "/%2561"),
    ] {
        assert_eq!(path::normalize(given), normal);
        assert_eq!(path::normalize(normal), normal);
    }
    for (given, kept) in [("/", "/"), ("//", "//"), ("/a//b/", "/a//b/"), ("/a//../%62/.", "/a/b/")]
    {
        assert_eq!(path::normalize_keeping_slashes(given), kept);
    }
    assert_eq!(path::lenient("//a").as_deref(), Some("/a"));
    assert_eq!(path::lenient("/a/..;x/b%2Fc").as_deref(), Some("/b/c"));
    assert_eq!(path::lenient("/a%20b"), None);
}

#[test]
fn traefik_rules_match_as_documented() {
    for (rule, url, matches) in [
        ("Host(`a.org`,`b.org`)", "b.org/", true),
        ("Host(`a.org`) || Host(`b.org`) && PathPrefix(`/x`)", "a.org/", true),
        ("(Host(`a.org`) || Host(`b.org`)) && PathPrefix(`/x`)", "a.org/", false),
        ("Host(\"a.org\") && PathPrefix(`/api`)", "a.org/apiary", true),
        ("Host(`a.org`) && !Path(`/x`) && Method(`GET`)", "a.org/x", false),
        ("hostregexp(`{sub:[a-z]+}.a.org`)", "www.a.org/", true),
        ("HostRegexp(`^[a-z]{2}\\.a\\.org$`) && ClientIP(`192.0.2.0/24`)", "de.a.org/", true),
    ] {
        let lines = format!("routers.r.rule={rule}\nservices.s.loadBalancer.server.port=1");
        let table = table("traefik.http.", &[&lines]);
        assert_eq!(table.routes()[0].errors, [], "{rule}");
        assert_eq!(!find(&table, &format!("http://{url}")).is_empty(), matches, "{rule}");
    }
}

#[test]
fn traefik_middlewares_and_auth_servers_are_found_in_other_services() {
    let table = table("traefik.http.", &[
        "routers.a.rule=Host(`a.org`)\nrouters.a.entrypoints=http\nrouters.a.middlewares=up@file
         routers.b.rule=Host(`a.org`)\nrouters.b.tls.certResolver=le\nrouters.b.middlewares=sso@swarm
         services.s.loadbalancer.server.port=1",
        "middlewares.up.redirectscheme.scheme=https\nmiddlewares.sso.forwardauth.address=http://s1:9/x",
    ]);
    let ([plain], [secure]) = (find(&table, "http://a.org/"), find(&table, "https://a.org/"))
    else {
        panic!("{table:#?}")
    };
    assert_eq!(plain.middlewares, [Middleware::RedirectToHttps { port: None, permanent: false }]);
    assert_eq!(secure.tls, Tls::Acme);
    assert_eq!(
        secure.targets().collect::<Vec<_>>(),
        [(ServiceId(Id(0)), 1), (ServiceId(Id(1)), 9)]
    );
}

#[test]
fn a_traefik_route_that_is_not_understood_keeps_its_requests_and_is_invalid() {
    for lines in [
        "routers.r.middlewares=missing",
        "routers.r.middlewares=m\nmiddlewares.m.digestauth.users=x",
        "routers.r.middlewares=m\nmiddlewares.m.basicauth.usersfile=/x",
        "routers.r.middlewares=m\nmiddlewares.m.chain.middlewares=m,m",
        "routers.r.middlewares=m\nmiddlewares.m.forwardauth.address=http://nobody/",
        "routers.r.entrypoints=intranet",
        "routers.r.rule=Host(`a.org`) && !Query(`a`, `b`)",
    ] {
        let all =
            format!("routers.r.rule=Host(`a.org`)\nservices.s.loadbalancer.server.port=1\n{lines}");
        assert_eq!(
            find(&table("traefik.http.", &[&all]), "http://a.org/")[0].errors.len(),
            1,
            "{lines}"
        );
    }
    let deep = format!("routers.r.rule={}", "(!".repeat(100_000));
    assert!(find(&table("traefik.http.", &[&deep]), "http://a.org/").is_empty());
}
