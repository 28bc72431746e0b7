//! Tests of the audit log, tokens and claims in the state. The API's tests cover the rules for specs.

use model::access::{
    AccessRole, ApiToken, AuditOutcome, AuditRecord, ClaimMapping, IdentityProvider, ProviderSpec,
    RoleBinding,
};
use model::api::Moment;
use model::api_routes::{ApiRoute, is_for_dashboard};
use model::object::Revision;
use model::{FeatureLevel, ServiceId, Timestamp};
use serde_json::json;

use super::{audit, identity};
use crate::State;
use crate::admission::{Context, admit};
use crate::command::{AccessChange, Batch, Command, Force};
use crate::state::Digester;
use crate::test_kit::TestCluster;

fn apply(state: &mut State, commands: Vec<Command>) {
    let entry = state.entry(state.clock(), Batch { commands, base: None });
    let _ = state.apply(Revision(state.revision().0 + 1), &entry);
}

fn record(request_id: u32, user: &str, outcome: AuditOutcome) -> Command {
    Command::Audit(Box::new(AuditRecord {
        request_id,
        user: user.to_owned(),
        outcome,
        ..AuditRecord::default()
    }))
}

#[test]
fn audit_flood_of_refusals_is_bounded_and_displaces_no_change() {
    let mut state = TestCluster::with_workers(0).state;
    apply(&mut state, vec![record(0, "ann", AuditOutcome::Ok)]);
    apply(&mut state, (1..2_500).map(|id| record(id, "eve", AuditOutcome::Denied)).collect());
    apply(&mut state, (2_500..4_000).map(|id| record(id, "", AuditOutcome::Denied)).collect());
    assert_eq!(state.audit_after(0).count(), 3_001);
    assert_eq!(state.audit_after(0).next().map(|it| it.user.as_str()), Some("ann"));
    let restored = State::from_bytes(&state.to_bytes()).expect("a snapshot");
    assert!(restored == state);
    assert_eq!(Digester::default().digest(&restored), Digester::default().digest(&state));
}

#[test]
fn audit_has_one_record_for_a_repeated_request_and_none_for_a_failed_write() {
    let mut state = TestCluster::with_workers(0).state;
    for outcome in [AuditOutcome::Ok, AuditOutcome::Ok, AuditOutcome::Unknown] {
        apply(&mut state, vec![record(1, "ann", outcome)]);
    }
    apply(
        &mut state,
        vec![
            Command::RemoveService { id: ServiceId::default() },
            record(2, "ann", AuditOutcome::Ok),
        ],
    );
    assert_eq!(state.audit_after(0).count(), 1);
}

#[test]
fn token_ends_at_its_expiry_and_stays_revoked_when_its_name_is_reused() {
    let mut state = TestCluster::with_workers(0).state;
    let create = |digest: &str| {
        let token = ApiToken {
            name: "ci".to_owned(),
            expires_at: Some(Moment(Timestamp(100))),
            ..ApiToken::default()
        };
        Command::from(AccessChange::CreateToken { digest: digest.to_owned(), token })
    };
    apply(
        &mut state,
        vec![
            create("old"),
            create("duplicate"),
            AccessChange::RevokeToken { name: "ci".to_owned() }.into(),
            create("new"),
        ],
    );
    let refusal =
        |digest, now| identity::of_token(&state, digest, Timestamp(now)).err().unwrap_or_default();
    assert_eq!(refusal("new", 99), "");
    assert!(refusal("new", 100).starts_with("token ci expired"));
    assert!(refusal("old", 0).starts_with("token ci was revoked"));
    assert_eq!(refusal("duplicate", 0), "unknown token");
}

#[test]
fn released_levels_get_no_access_state() {
    let mut cluster = TestCluster::at_level(FeatureLevel::V2, 1);
    let id = cluster.node("w1");
    apply(&mut cluster.state, vec![Command::RemoveNode { id, force: Force::Yes }]);
    assert!(cluster.state.node(id).is_none() && !cluster.state.has_removed(id));
    let revoke = Command::Access(Box::new(AccessChange::RevokeToken { name: "ci".to_owned() }));
    let refusal = admit(&cluster.state, revoke.into(), Context::simulated(cluster.now));
    assert!(refusal.is_err_and(|it| it.to_string().contains("finalize")));
}

#[test]
fn claims_give_a_role_only_if_all_of_a_mapping_match() {
    let mapping = |claims, role| ClaimMapping {
        claims: serde_json::from_value(claims).expect("claims"),
        binding: RoleBinding { role, stacks: Vec::new() },
    };
    let provider = IdentityProvider {
        spec: ProviderSpec::default(),
        mappings: vec![
            mapping(json!({"realm.roles": "ops"}), AccessRole::Admin),
            mapping(json!({"email": "ann@example.com"}), AccessRole::Admin),
            mapping(json!({"repository": "acme/shop", "ref": "refs/tags/*"}), AccessRole::Viewer),
        ],
    };
    for (claims, roles) in [
        (json!({"realm": {"roles": ["dev", "ops"]}}), "admin"),
        (json!({"realm": {"roles": ["devops"]}}), "none"),
        (json!({"email": "ann@example.com", "email_verified": true}), "admin"),
        (json!({"email": "ann@example.com", "email_verified": false}), "none"),
        (json!({"repository": "acme/shop", "ref": "refs/tags/v1"}), "viewer"),
        (json!({"repository": "acme/shop-fork", "ref": "refs/tags/v1"}), "none"),
        (json!({"repository": "acme/shop"}), "none"),
    ] {
        assert_eq!(
            identity::of_claims(&provider, &claims).unwrap_or_default().roles.to_string(),
            roles,
            "{claims}"
        );
    }
}

#[test]
fn released_routes_keep_their_role_action_and_use_by_the_dashboard() {
    let released = include_str!("../../../../tests/released/a9e1dc0d/routes.tsv");
    for line in released.lines().skip(1) {
        let columns = Vec::from_iter(line.split('\t'));
        let (method, path) = (columns[0], columns[1]);
        let role = ApiRoute::find(method, path).map_or(json!("-"), |route| json!(route.role));
        assert_eq!(role, columns[2], "{line}");
        assert_eq!(audit::action(method, path), columns[3], "{line}");
        assert_eq!(is_for_dashboard(method, path), columns[4] == "yes", "{line}");
    }
}

#[test]
fn audit_names_the_settings_of_the_cluster_that_change() {
    let state = TestCluster::with_workers(0).state;
    let cluster = state.cluster().expect("a cluster");
    let mut spec = Box::new(cluster.spec.clone());
    spec.encryption_config.auto_lock_managers = true;
    spec.labels.insert("note".to_owned(), "hunter2".to_owned());
    let command = Command::UpdateCluster {
        version: cluster.meta.version,
        spec,
        rotate_worker_token: Some("hunter2".to_owned()),
        rotate_manager_token: None,
        unlock_key: None,
        root: None,
    };
    let record = AuditRecord { request: "POST /swarm/update".to_owned(), ..AuditRecord::default() };
    assert_eq!(
        audit::describe(&state, record, Some(&command)).detail,
        "EncryptionConfig.AutoLockManagers=true, Labels.note, new worker join token"
    );
}
