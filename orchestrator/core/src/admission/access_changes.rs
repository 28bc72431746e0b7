//! Validates changes of tokens, providers and grants.

use model::access::{
    AccessRole, ApiToken, ClaimMapping, Grant, GrantKind, GrantsUpdate, ProviderSpec, RoleBinding,
};

use crate::State;
use crate::command::AccessChange;
use crate::refusal::{Refusal, refuse_any};

const MAX_TOKENS: usize = 1_000;
const MAX_SESSIONS: usize = 10_000;
const MAX_PROVIDERS: usize = 16;
const MAX_MAPPINGS: usize = 256;
const MAX_STACKS: usize = 64;
const MAX_GRANTS: usize = 10_000;
const MAX_SESSION_SECONDS: u32 = 30 * 86_400;

#[derive(Default)]
struct Problems(Vec<String>);

/// Validates a change, and normalises its grants.
pub(super) fn check_change(state: &State, change: &mut AccessChange) -> Result<(), Refusal> {
    let missing = |kind: &str, name: &str| Refusal::NotFound(format!("{kind} {name} not found"));
    let mappings = |name: &str| {
        state.provider(name).map(|it| &it.mappings).ok_or_else(|| missing("provider", name))
    };
    let mut problems = Problems::default();
    match change {
        AccessChange::CreateToken { token, .. } => problems.token(state, token),
        AccessChange::RevokeToken { name } => {
            state.tokens().find(|it| it.name == *name).ok_or_else(|| missing("token", name))?;
        }
        AccessChange::SetProvider(spec) => problems.provider(state, spec),
        AccessChange::RemoveProvider { name } => _ = mappings(name)?,
        AccessChange::AddMapping { provider, mapping } => {
            problems.limit(mappings(provider)?.len() + 1, MAX_MAPPINGS, "mappings of a provider");
            problems.mapping(mapping);
        }
        AccessChange::RemoveMapping { provider, mapping } => {
            let known = mappings(provider)?.iter().find(|it| *it == mapping);
            known.ok_or_else(|| missing("mapping of", provider))?;
        }
        AccessChange::UpdateGrants(update) => problems.grants(state, update),
    }
    refuse_any(&problems.0)
}

fn is_name(name: &str) -> bool {
    name.len() <= 63
        && name.starts_with(|c: char| c.is_ascii_alphanumeric())
        && name.chars().all(|c| c.is_ascii_alphanumeric() || "-_.".contains(c))
}

impl Problems {
    fn require(&mut self, holds: bool, problem: &str) {
        if !holds {
            self.0.push(problem.to_owned());
        }
    }

    fn limit(&mut self, count: usize, limit: usize, what: &str) {
        self.require(count <= limit, &format!("too many {what}: the limit is {limit}"));
    }

    fn name(&mut self, name: &str) {
        self.require(
            is_name(name),
            &format!("invalid name {name:?}: use up to 63 letters, digits, '-', '_' and '.'"),
        );
    }

    fn stack(&mut self, pattern: &str) {
        let is_valid = is_name(pattern.strip_suffix('*').unwrap_or(pattern));
        self.require(
            is_valid,
            &format!("invalid stack {pattern:?}: expected a name, or a prefix such as 'review-*'"),
        );
    }

    fn binding(&mut self, RoleBinding { role, stacks }: &RoleBinding) {
        self.require(
            *role != AccessRole::Admin || stacks.is_empty(),
            "an admin is not limited to stacks; use the role deployer",
        );
        self.require(
            *role != AccessRole::Deployer || !stacks.is_empty(),
            "a deployer needs at least one stack (--stack)",
        );
        self.limit(stacks.len(), MAX_STACKS, "stacks");
        stacks.iter().for_each(|it| self.stack(it));
    }

    fn token(&mut self, state: &State, token: &ApiToken) {
        self.name(&token.name);
        token.roles.0.iter().for_each(|it| self.binding(it));
        let (limit, what) = if token.provider.is_some() {
            (MAX_SESSIONS, "sessions")
        } else {
            (MAX_TOKENS, "tokens")
        };
        let alike = state.tokens().filter(|it| it.provider.is_some() == token.provider.is_some());
        let valid = alike.filter(|it| it.expires_at.is_none_or(|end| end > token.created_at));
        self.limit(valid.count() + 1, limit, what);
    }

    fn provider(&mut self, state: &State, spec: &ProviderSpec) {
        self.name(&spec.name);
        // Users are named `PROVIDER:NAME`, and tokens `token:NAME`.
        self.require(spec.name != "token", "the name token is reserved");
        self.require(!spec.audience.is_empty(), "a client id or an audience is required");
        self.require(
            (1..=MAX_SESSION_SECONDS).contains(&spec.session_seconds),
            "a session lasts from 1 second to 30 days",
        );
        let others =
            Vec::from_iter(state.providers().map(|it| &it.spec).filter(|it| it.name != spec.name));
        self.limit(others.len() + 1, MAX_PROVIDERS, "providers");
        for other in
            others.iter().filter(|it| it.issuer == spec.issuer && it.audience == spec.audience)
        {
            self.0.push(format!("provider {} has the same issuer and audience", other.name));
        }
    }

    fn mapping(&mut self, mapping: &ClaimMapping) {
        self.binding(&mapping.binding);
        // A public issuer such as GitHub signs tokens for anybody.
        let is_selective = mapping.claims.values().any(|value| value != "*");
        self.require(is_selective, "a mapping needs a group or a claim that not everybody has");
        for (name, value) in &mapping.claims {
            let is_valid =
                !value.is_empty() && !value.strip_suffix('*').unwrap_or(value).contains('*');
            self.require(
                is_valid,
                &format!("claim {name}: expected a value, with * only at its end"),
            );
        }
    }

    fn grants(&mut self, state: &State, GrantsUpdate { stack, add, remove }: &mut GrantsUpdate) {
        self.stack(stack);
        add.iter_mut().chain(remove.iter_mut()).for_each(|it| *it = Grant::new(it.kind, &it.value));
        let stored: usize = state.grants().map(|it| it.grants.len()).sum();
        self.limit(stored + add.len(), MAX_GRANTS, "grants");
        for grant @ Grant { kind, value } in add.iter() {
            let (is_valid, expected) = match kind {
                GrantKind::Port => (
                    value.parse::<u16>().is_ok_and(|it| it > 0 && it.to_string() == *value),
                    "a number from 1 to 65535",
                ),
                GrantKind::HostPath | GrantKind::Device => (
                    value.starts_with('/') && !value.contains(['*', '{']),
                    "an absolute path, without wildcards or placeholders",
                ),
                GrantKind::Domain => (
                    !value.is_empty() && !value.contains(['/', ':', ' ']),
                    "a host name such as shop.example.com",
                ),
                _ => (!value.is_empty() && !value.contains('*'), "a name, without wildcards"),
            };
            self.require(
                is_valid && value.len() <= 1_024,
                &format!("invalid {grant}: expected {expected}"),
            );
        }
        for grant in remove.iter() {
            let exists = state.grants().any(|it| it.stack == *stack && it.grants.contains(grant));
            self.require(
                exists,
                &format!(
                    "stack {stack} has no grant for {grant}; `swarmctl stack grants` lists them"
                ),
            );
        }
    }
}
