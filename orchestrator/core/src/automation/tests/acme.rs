//! Tests of ordering certificates, and of where accounts and challenges are kept at each level.

use model::Millis;
use model::object::{AcmeAccount, PendingChallenge};
use model::routing::{AcmeChallenge, IngressSecret};

use super::*;
use crate::admission::Context;
use crate::admission::stack::{Jobs, RestoreMode, restore};
use crate::automation::acme::{Coverage, OrderOutcome, Renewals, certificates};
use crate::backup::take;
use crate::command::{AcmeChange, Command};

const LEVELS: [FeatureLevel; 2] = [FeatureLevel::V2, FeatureLevel::V3];

fn account() -> AcmeAccount {
    let [id, key_pkcs8, directory] = ["id", "key", "directory"].map(str::to_owned);
    AcmeAccount { id, key_pkcs8, directory }
}

fn change(world: &mut TestCluster, change: AcmeChange) {
    world.propose(Command::Acme(Box::new(change))).expect("accepted");
}

/// A cluster with an account, in the middle of an order.
fn ordering(level: FeatureLevel) -> TestCluster {
    let mut world = cluster_at(level, routed_spec(1, "swarmctl.route.", "tls=acme"));
    let cluster = world.state.cluster().expect("started").clone();
    let mut spec = cluster.spec.clone();
    spec.labels.insert("swarmctl.ingress.acme_email".to_owned(), "ops@example.test".to_owned());
    world.client(Command::update_cluster(cluster.meta.version, spec)).expect("accepted");
    change(&mut world, AcmeChange::AddAccount { digest: 0xab, account: account() });
    let (host, response) =
        ("shop.localhost".to_owned(), AcmeChallenge::TlsAlpn { pem: "proof".to_owned() });
    change(&mut world, AcmeChange::AddChallenge(PendingChallenge { nonce: 7, host, response }));
    world
}

#[test]
fn upgrade_moves_account_and_challenge_and_keeps_the_orders() {
    let [mut old, new] = LEVELS.map(ordering);
    assert!(old.state.secret_named("acme-account-000000ab").is_some());
    let files = old.told("m1").secrets.clone();
    assert!(files.values().map(|file| file.ingress).eq([Some(IngressSecret::Challenge)]));
    finalize(&mut old);
    for world in [old, new] {
        assert_eq!(world.told("m1").secrets, files);
        assert_eq!(
            (world.state.secrets().len(), world.state.acme_account(0xab)),
            (0, Some(account()))
        );
    }
}

#[test]
fn account_in_a_backup_is_restored_at_either_level_and_can_be_removed() {
    for from in LEVELS {
        for to in LEVELS {
            let (backup, mut world) = (take(&ordering(from).state), TestCluster::at_level(to, 0));
            let plan = restore(
                &world.state,
                &backup,
                RestoreMode::Refuse,
                Jobs::Leave,
                Context::simulated(world.now),
            );
            for batch in plan.expect("valid").batches {
                commit(&mut world, batch.into_batch());
            }
            assert_eq!(world.state.acme_account(0xab), Some(account()));
            assert_eq!(
                world.state.secret_named("acme-account-000000ab").is_some(),
                to == FeatureLevel::V2
            );
            change(&mut world, AcmeChange::RemoveAccount { digest: 0xab });
            assert_eq!(world.state.acme_account(0xab), None);
        }
    }
}

/// Runs the controller for some minutes, with certificates of 90. Returns the minutes of its orders.
/// The authority advises to renew a certificate at the age of `advice`.
fn run(
    world: &mut TestCluster,
    renewals: &mut Renewals,
    minutes: u32,
    advice: Option<u64>,
) -> Vec<u32> {
    let mut ordered = Vec::new();
    for minute in 0..minutes {
        world.now = world.now + Millis::from_secs(60);
        for _ in 0..3 {
            let inquiry = renewals.inquire(&world.state, world.now);
            let coverage = |valid_from| Coverage {
                hosts: vec!["shop.localhost".to_owned()],
                valid_from,
                valid_to: valid_from + Millis::from_secs(90 * 60),
            };
            let parsed =
                inquiry.certificates.iter().map(|it| (it.id, coverage(it.meta.created_at)));
            let times = inquiry.renewal_questions.iter().filter_map(|it| {
                Some((it.id, it.meta.created_at + Millis::from_secs(advice? * 60)))
            });
            let orders = inquiry.orders.iter().map(|order| {
                assert!(order.replaces.is_none() || advice.is_some());
                world.propose(order.store("pem", world.now.0 as u32)).expect("accepted");
                ordered.push(minute);
                OrderOutcome { at: world.now, ..OrderOutcome::default() }
            });
            let findings = Findings {
                certificates: parsed.collect(),
                renewal_times: times.collect(),
                orders: orders.collect(),
                ..Findings::default()
            };
            for batch in renewals.decide(&world.state, &inquiry, findings, world.now) {
                commit(world, batch);
            }
        }
    }
    ordered
}

fn set_directory(world: &mut TestCluster, url: &str) {
    let cluster = world.state.cluster().expect("started").clone();
    let mut spec = cluster.spec.clone();
    spec.labels.insert("swarmctl.ingress.acme_directory".to_owned(), url.to_owned());
    world.client(Command::update_cluster(cluster.meta.version, spec)).expect("accepted");
}

#[test]
fn certificate_is_renewed_and_its_order_leaves_nothing() {
    for mut world in LEVELS.map(ordering) {
        assert_eq!(run(&mut world, &mut Renewals::default(), 150, None), [0, 60, 120]);
        assert_eq!((certificates(&world.state).count(), world.told("m1").secrets.len()), (1, 1));
    }
}

#[test]
fn advice_moves_a_renewal_but_not_to_the_start_or_the_end() {
    for (advice, expected) in [(40, &[0, 40, 80][..]), (0, &[0, 23, 46, 69]), (500, &[0, 81])] {
        let mut world = ordering(FeatureLevel::V3);
        assert_eq!(run(&mut world, &mut Renewals::default(), 90, Some(advice)), expected);
    }
}

#[test]
fn change_of_authority_and_back_keeps_both_certificates() {
    let (mut world, mut renewals) = (ordering(FeatureLevel::V3), Renewals::default());
    for (name, orders, kept) in [("a", 1, 1), ("staging", 0, 1), ("b", 1, 2), ("a", 0, 2)] {
        set_directory(&mut world, &format!("https://{name}.test/dir"));
        let ordered = run(&mut world, &mut renewals, 2, None).len();
        assert_eq!((ordered, certificates(&world.state).count()), (orders, kept), "{name}");
    }
}

#[test]
fn retry_ends_the_pause_of_a_failed_order() {
    let (world, mut renewals) = (ordering(FeatureLevel::V3), Renewals::default());
    let fail = |renewals: &mut Renewals| {
        let inquiry = renewals.inquire(&world.state, world.now);
        let outcome =
            OrderOutcome { at: world.now, error: Some("no".to_owned()), retry_after: None };
        let findings = Findings { orders: vec![outcome], ..Findings::default() };
        renewals.decide(&world.state, &inquiry, findings, world.now);
        inquiry.orders.len()
    };
    assert_eq!([fail(&mut renewals), fail(&mut renewals)], [1, 0]);
    assert_eq!(renewals.request_retry(), ["shop.localhost"]);
    assert_eq!(fail(&mut renewals), 1);
}
