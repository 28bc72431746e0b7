//! The routes of the API, each with the role that it needs and its name in the audit log.
//!
//! The manager's router, its guard and its OpenAPI document follow from [`ROUTES`]. So do what the agent
//! forwards, audits and allows to read-only clients, and what `swarmctl dashboard` passes on.

mod table;

use serde::Serialize;

pub use table::{ROUTES, RouteName};

/// One method on one path.
#[derive(Debug)]
pub struct ApiRoute {
    pub name: RouteName,
    pub method: RouteMethod,
    /// `{id}` stands for one segment, and `{*rest}` for one or more.
    pub path: &'static str,
    pub role: RouteRole,
    /// A noun and a verb, such as `node update`. It may quote parameters of the path.
    action: &'static str,
    flags: &'static [RouteFlag],
}

/// The action of a route that stands for a whole tree of paths.
const FROM_PATH: &str = "";

/// The methods that a route accepts. `Get` includes `HEAD`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RouteMethod {
    Get,
    Post,
    Delete,
    Any,
}

/// The least role that a route needs. Which objects a caller gets there is decided where they are looked
/// up, listed and written.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum RouteRole {
    Public,
    /// Of any stack.
    Viewer,
    /// A viewer who is not limited to stacks.
    ClusterViewer,
    /// Of any stack.
    Deployer,
    Admin,
    /// Only the agent itself.
    Agent,
}

/// How a route differs from the defaults. By default a `Get` is audited only when it is refused, and every
/// other request always.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RouteFlag {
    /// `swarmctl dashboard` passes it on.
    Dashboard,
    /// Viewers may read it, but read-only tokens and certificates may not.
    DenyReadOnly,
    /// It reveals secrets or opens a shell.
    AuditAlways,
    /// It changes nothing, or continues what has a record. Refusals are still audited.
    AuditNever,
    /// Only the leader's write makes a record.
    AuditIfWritten,
    /// With `dryRun` it changes nothing, and is audited like [`RouteFlag::AuditIfWritten`].
    DryRun,
}

impl ApiRoute {
    /// The route of a request. `path` has neither version nor query.
    #[must_use]
    pub fn find(method: &str, path: &str) -> Option<&'static ApiRoute> {
        ROUTES.iter().find(|route| route.accepts(method) && route.matches(path))
    }

    /// The routes whose paths begin with this segment.
    pub fn below(first: &str) -> impl Iterator<Item = &'static ApiRoute> {
        ROUTES.iter().filter(move |route| segments(route.path).next() == Some(first))
    }

    #[must_use]
    pub fn accepts(&self, method: &str) -> bool {
        match self.method {
            RouteMethod::Get => method == "GET" || method == "HEAD",
            RouteMethod::Post => method == "POST",
            RouteMethod::Delete => method == "DELETE",
            RouteMethod::Any => true,
        }
    }

    fn matches(&self, path: &str) -> bool {
        let mut given = segments(path);
        let all_fit = segments(self.path)
            .all(|own| given.next().is_some_and(|it| it == own || own.starts_with('{')));
        all_fit && (given.next().is_none() || self.path.contains("{*"))
    }

    #[must_use]
    pub fn has(&self, flag: RouteFlag) -> bool {
        self.flags.contains(&flag)
    }

    /// Whether read-only tokens and certificates may use it.
    #[must_use]
    pub fn allows_read_only(&self) -> bool {
        self.method == RouteMethod::Get
            && matches!(self.role, RouteRole::Public | RouteRole::Viewer | RouteRole::ClusterViewer)
            && !self.has(RouteFlag::DenyReadOnly)
    }

    /// The audit action of a request for `path`, and its object: the first parameter that the action does
    /// not quote. `None` if the route stands for a tree of paths.
    #[must_use]
    pub fn audit_action<'a>(&self, path: &'a str) -> Option<(String, &'a str)> {
        let parameters =
            || segments(self.path).zip(segments(path)).filter(|(name, _)| name.starts_with('{'));
        let words = self.action.split(' ').map(|word| {
            parameters().find(|(name, _)| *name == word).map_or(word, |(_, value)| value)
        });
        let object = parameters().find(|(name, _)| !self.action.contains(name));
        (self.action != FROM_PATH)
            .then(|| (Vec::from_iter(words).join(" "), object.map_or("", |(_, value)| value)))
    }
}

/// Whether `swarmctl dashboard` passes a request on. The page comes from a manager, which may be newer than
/// the client, so an unknown path is passed on if all routes with its method and first segment are.
#[must_use]
pub fn is_for_dashboard(method: &str, path: &str) -> bool {
    if let Some(route) = ApiRoute::find(method, path) {
        return route.has(RouteFlag::Dashboard);
    }
    let first = segments(path).next().unwrap_or_default();
    let mut siblings = ApiRoute::below(first).filter(|route| route.accepts(method)).peekable();
    siblings.peek().is_some() && siblings.all(|route| route.has(RouteFlag::Dashboard))
}

fn segments(path: &str) -> impl Iterator<Item = &str> {
    path.split('/').filter(|segment| !segment.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_route_is_hidden_by_an_earlier_one() {
        // The redirect differs from the index only by its final slash.
        for route in ROUTES.iter().filter(|route| route.name != RouteName::DashboardIndex) {
            let method = format!("{:?}", route.method).to_uppercase();
            assert_eq!(ApiRoute::find(&method, route.path).map(|it| it.name), Some(route.name));
        }
    }

    #[test]
    fn object_is_the_first_parameter_that_the_action_does_not_quote() {
        for (path, action, object) in [
            ("/services", "service list", ""),
            ("/services/json", "service inspect", "json"),
            ("/explain/node/w1", "node explain", "w1"),
            ("/stacks/shop/revisions/3", "stack revisions 3", "shop"),
        ] {
            let found = ApiRoute::find("GET", path).and_then(|route| route.audit_action(path));
            assert_eq!(found, Some((action.to_owned(), object)), "{path}");
        }
    }

    #[test]
    fn dashboard_gets_unknown_paths_only_among_its_own() {
        assert!(is_for_dashboard("GET", "/services/web/newer"));
        for (method, path) in [("GET", "/swarm/newer"), ("GET", "/newer"), ("POST", "/secrets/a/b")]
        {
            assert!(!is_for_dashboard(method, path), "{method} {path}");
        }
    }
}
