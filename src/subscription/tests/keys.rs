//! Replacing the key that signs webhooks, as receivers see it.

use weir_subscription::{Secrets, Seed, SigningKey};

const STEP_S: usize = 20;

/// How long receivers keep the published keys, and the age of the oldest signature that any of them accepts.
const CACHED: usize = 300 / STEP_S;
const ACCEPTED: usize = 600 / STEP_S;

/// A cluster's keys for an hour, in which rotations are requested at `orders`, in minutes. Its leader takes each step `late`
/// steps after it is due.
fn hour(orders: &[usize], late: usize) -> Vec<Vec<String>> {
    let mut secrets = Secrets::new([0; 32], [100; 32]);
    let mut was_due = 0;
    let mut published = Vec::new();
    for step in 0..3600 / STEP_S {
        let now = (step * STEP_S * 1000) as u64;
        if let Some(order) = orders.iter().position(|minute| minute * 60 == step * STEP_S) {
            secrets.rotate(Seed::new([u8::try_from(order).unwrap(); 32]), now);
        }
        was_due = match secrets.turns_at() {
            Some(at) if at <= now => was_due + 1,
            _ => 0,
        };
        if was_due > late {
            secrets.turn(now);
        }
        let keys = secrets.signing_keys();
        published.push(keys.iter().map(|key| key.id().to_owned()).collect());
    }
    published
}

#[test]
fn rotation_publishes_key_of_every_accepted_signature() {
    for orders in [&[5][..], &[5, 12], &[5, 11, 17, 23, 29], &[5, 6, 7, 20, 35]] {
        for late in [0, 9] {
            let published = hour(orders, late);
            for (signed, keys) in published.iter().enumerate() {
                let read = signed.saturating_sub(CACHED)..published.len().min(signed + ACCEPTED + 1);
                for at in read {
                    assert!(
                        published[at].contains(&keys[0]),
                        "{orders:?}: signed at {signed}, keys read at {at}"
                    );
                }
            }
            let last = published.last().unwrap();
            assert!(last.len() == 1 && *last != published[0], "{orders:?}: {last:?}");
        }
    }
}

#[test]
fn rotate_during_rotation_keeps_pending_key() {
    let mut secrets = Secrets::new([0; 32], [1; 32]);
    let next = |secrets: &Secrets| secrets.next_key().map(|(key, at)| (key.id().to_owned(), at));
    assert_eq!(next(&secrets), None);
    secrets.rotate(Seed::new([2; 32]), 1000);
    let first = next(&secrets);
    secrets.rotate(Seed::new([3; 32]), 2000);
    assert_eq!(next(&secrets), first);
    assert!(first.is_some());
}

#[test]
fn debug_and_jwk_omit_private_keys() {
    let secrets = Secrets::new([65; 32], [66; 32]);
    let seed = Seed::new([67; 32]);
    assert_eq!(format!("{secrets:?} {seed:?}"), "Secrets Seed");
    let public: Vec<_> = secrets.signing_keys().iter().map(SigningKey::public).collect();
    assert!(serde_json::json!(public[0]).get("d").is_none());
}
