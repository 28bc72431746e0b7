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

#[test]
fn certificate_is_renewed_and_its_order_leaves_nothing() {
    for mut world in LEVELS.map(ordering) {
        let (mut renewals, mut minutes) = (Renewals::default(), Vec::new());
        for minute in 0..150 {
            world.now = world.now + Millis::from_secs(60);
            let inquiry = renewals.inquire(&world.state, world.now);
            let coverage = |valid_from| Coverage {
                hosts: vec!["shop.localhost".to_owned()],
                valid_from,
                valid_to: valid_from + Millis::from_secs(90 * 60),
            };
            let parsed =
                inquiry.certificates.iter().map(|it| (it.id, coverage(it.meta.created_at)));
            let order = inquiry.order.as_ref().map(|order| {
                world.propose(order.store("pem", minute)).expect("accepted");
                minutes.push(minute);
                OrderOutcome { at: world.now, error: None }
            });
            let findings =
                Findings { certificates: parsed.collect(), order, ..Findings::default() };
            for batch in renewals.decide(&world.state, &inquiry, findings, world.now) {
                commit(&mut world, batch);
            }
        }
        assert_eq!(minutes, [0, 60, 120]);
        assert_eq!((certificates(&world.state).count(), world.told("m1").secrets.len()), (1, 1));
    }
}
