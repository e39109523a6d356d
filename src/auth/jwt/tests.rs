//! Tokens and key sets as providers issue them.

use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD as BASE64};
use ring::signature::{Ed25519KeyPair, KeyPair as _};
use serde_json::{Value, json};

use super::*;
use crate::policy::{Credentials, Policy};
use crate::right::Right;

const SECRET: &[u8] = b"a secret of at least 32 bytes, long enough";

fn token(header: &Value, claims: &Value, sign: impl Fn(&[u8]) -> Vec<u8>) -> String {
    let part = |value: &Value| BASE64.encode(value.to_string());
    let message = format!("{}.{}", part(header), part(claims));
    format!("{message}.{}", BASE64.encode(sign(message.as_bytes())))
}

fn by_secret(secret: &[u8], claims: &Value) -> String {
    let key = ring::hmac::Key::new(ring::hmac::HMAC_SHA256, secret);
    token(&json!({"alg": "HS256", "typ": "JWT"}), claims, |message| {
        ring::hmac::sign(&key, message).as_ref().to_vec()
    })
}

fn rules(audience: Option<&str>) -> Rules {
    Rules {
        keys: Keys::from_secret(SECRET).unwrap(),
        audience: audience.map(ToOwned::to_owned),
        leeway: 10,
        ..Rules::default()
    }
}

#[test]
fn accept_validates_claims() {
    let good = json!({"exp": 1000, "sub": "ann", "weir": "read:a"});
    let accepted = rules(None).accept(&by_secret(SECRET, &good), 900).unwrap();
    assert_eq!((accepted.subject.as_str(), accepted.expires_at), ("ann", 1010));
    assert!(accepted.grants.allow(Right::Read, "a/b") && !accepted.grants.allow(Right::Append, "a/b"));
    for (audience, claims, now, holds) in [
        (None, json!({"exp": 1000}), 1009, true),
        (None, json!({"exp": 1000}), 1010, false),
        (None, json!({"exp": 1000.5}), 1010, true),
        (None, json!({"exp": "1000"}), 900, false),
        (None, json!({}), 900, false),
        (None, json!({"exp": 1000, "nbf": 910}), 900, true),
        (None, json!({"exp": 1000, "nbf": 911}), 900, false),
        (None, json!({"exp": 1000, "nbf": "0"}), 900, false),
        (None, json!({"exp": 1000, "aud": "weir"}), 900, false),
        (Some("weir"), json!({"exp": 1000, "aud": "weir"}), 900, true),
        (Some("weir"), json!({"exp": 1000, "aud": ["x", "weir"]}), 900, true),
        (Some("weir"), json!({"exp": 1000, "aud": "x"}), 900, false),
        (Some("weir"), json!({"exp": 1000}), 900, false),
        (None, json!({"exp": 1000, "weir": ["read:a", "append:b"]}), 900, true),
        (None, json!({"exp": 1000, "weir": "fly:a"}), 900, false),
    ] {
        let accepted = rules(audience).accept(&by_secret(SECRET, &claims), now);
        assert_eq!(accepted.is_ok(), holds, "{audience:?} {claims} at {now}");
    }
}

#[test]
fn accept_requires_valid_signature() {
    let claims = json!({"exp": 1000});
    assert_eq!(
        rules(None).accept(&by_secret(&[7; 32], &claims), 900),
        Err(LoginError::Signature)
    );
    for (header, error) in [
        (json!({"alg": "none"}), LoginError::Algorithm(quote("none"))),
        (json!({"alg": "HS256", "crit": ["x"], "x": 1}), LoginError::Critical),
    ] {
        let key = ring::hmac::Key::new(ring::hmac::HMAC_SHA256, SECRET);
        let sign = |message: &[u8]| ring::hmac::sign(&key, message).as_ref().to_vec();
        assert_eq!(
            rules(None).accept(&token(&header, &claims, sign), 900),
            Err(error),
            "{header}"
        );
    }
    assert!(matches!(Keys::from_secret(b"short"), Err(KeyError::ShortSecret)));
}

/// A key of a key set is never used as a shared secret.
#[test]
fn key_set_selects_key_by_id() {
    let pair = Ed25519KeyPair::from_seed_unchecked(&[1; 32]).unwrap();
    let other = Ed25519KeyPair::from_seed_unchecked(&[2; 32]).unwrap();
    let jwk = |pair: &Ed25519KeyPair, kid: &str| {
        let x = BASE64.encode(pair.public_key());
        json!({"kty": "OKP", "crv": "Ed25519", "kid": kid, "x": x})
    };
    let set = json!({"keys": [
        jwk(&other, "old"),
        {"kty": "OKP", "crv": "X25519", "use": "enc", "kid": "new", "x": BASE64.encode([3; 32])},
        {"kty": "of the future"},
        "no key",
        jwk(&pair, "new"),
        {"kty": "oct", "k": BASE64.encode(SECRET)},
    ]});
    let rules = Rules {
        keys: KeySet::parse(set.to_string().as_bytes()).unwrap().keys,
        ..Rules::default()
    };
    let claims = json!({"exp": 1000});
    let signed = |header: Value| token(&header, &claims, |message| pair.sign(message).as_ref().to_vec());
    assert!(
        rules
            .accept(&signed(json!({"alg": "EdDSA", "kid": "new"})), 900)
            .is_ok()
    );
    assert!(rules.accept(&signed(json!({"alg": "EdDSA"})), 900).is_ok());
    assert!(
        rules
            .accept(&signed(json!({"alg": "EdDSA", "kid": "old"})), 900)
            .is_err()
    );
    assert!(!rules.misses_key.load(Ordering::Relaxed));
    assert!(
        rules
            .accept(&signed(json!({"alg": "EdDSA", "kid": "none"})), 900)
            .is_err()
    );
    assert!(rules.misses_key.load(Ordering::Relaxed));
    assert!(
        rules
            .accept(&by_secret(pair.public_key().as_ref(), &claims), 900)
            .is_err()
    );
    assert!(rules.accept(&by_secret(SECRET, &claims), 900).is_err());
    assert!(matches!(KeySet::parse(b"{}"), Err(KeyError::NotAKeySet(_))));
    assert!(KeySet::parse(br#"{"keys":[]}"#).unwrap().keys.is_empty());
}

#[test]
fn login_ends_when_key_is_withdrawn() {
    let [old, new] = [SECRET, &[7; 32]].map(|secret| Keys::from_secret(secret).unwrap());
    let with = |keys: &Keys| {
        let mut policy = Policy::default();
        policy.jwt.keys = keys.clone();
        policy
    };
    let text = by_secret(SECRET, &json!({"exp": 100, "weir": "read:a"}));
    let credentials = Credentials {
        bearer: Some(&text),
        link: None,
    };
    let login = with(&old).authenticate(credentials, 1).unwrap();
    assert!(with(&old).still_holds(&login, 99) && with(&new.clone().and(old)).still_holds(&login, 99));
    assert!(!with(&new).still_holds(&login, 99));
}

#[test]
fn login_error_names_invalid_claim() {
    let rules = Rules {
        issuer: Some("https://ours/".to_owned()),
        ..rules(Some("weir"))
    };
    let accept = |name: &str, value: &Value| {
        let mut claims = json!({"exp": 1000, "aud": "weir", "iss": "https://ours/"});
        claims[name] = value.clone();
        rules.accept(&by_secret(SECRET, &claims), 900)
    };
    assert_eq!(accept("sub", &json!(42)).unwrap().subject, "42");
    for (name, value, reason) in [
        ("iss", json!("https://theirs/"), "(iss) 'https://theirs/'"),
        ("iss", json!("https://ours"), "(iss) 'https://ours'"),
        ("iss", json!(["https://ours/"]), "(iss)"),
        ("iss", json!(null), "lacks the claim iss"),
        ("aud", json!(["account"]), "(aud) 'account'"),
        ("exp", json!(800), "expired 100 s ago"),
        ("exp", json!(-1), "expired"),
        ("exp", json!(1_800_000_000_000_u64), "milliseconds"),
        ("exp", json!(1e300), "after the year 9999"),
        ("nbf", json!(950), "nbf is 50 s ahead"),
        ("sub", json!({}), "sub must be"),
        ("weir", json!(["read:a", "write:a"]), "'write' is not a permission"),
        ("weir", json!({"read": "a"}), "weir must be"),
    ] {
        let error = accept(name, &value).unwrap_err().to_string();
        assert!(error.contains(reason), "{name} = {value}: {error}");
    }
    assert_eq!(
        rules.accept(&by_secret(&[7; 32], &json!({})), 900),
        Err(LoginError::Signature)
    );
}

#[test]
fn string_claim_is_one_grant() {
    for text in ["read:a all:b", "read:a,all:b", "read:a, all:b"] {
        let token = by_secret(SECRET, &json!({"exp": 1000, "weir": text}));
        let grants = rules(None).accept(&token, 900).unwrap().grants;
        assert!(!grants.allow(Right::Read, "b"));
        assert!(grants.advice().unwrap().contains("separate items"), "{text}");
    }
}

#[test]
fn unknown_header_parameters_are_ignored() {
    let key = ring::hmac::Key::new(ring::hmac::HMAC_SHA256, SECRET);
    let header = json!({"alg": "HS256", "typ": "at+jwt", "kid": null, "oiat": 1, "a": [true], "jwk": {"b": 1}});
    let token = token(&header, &json!({"exp": 1000}), |message| {
        ring::hmac::sign(&key, message).as_ref().to_vec()
    });
    assert!(rules(None).accept(&token, 900).is_ok());
}

fn expanded(template: &str, mut claims: Value) -> Accepted {
    claims["exp"] = json!(1000);
    let rules = Rules {
        grants: vec![template.parse().unwrap()],
        ..rules(None)
    };
    rules.accept(&by_secret(SECRET, &claims), 900).unwrap()
}

#[test]
fn templates_are_filled_with_claims() {
    for (template, claims, grants) in [
        ("all:users/{sub}", json!({"sub": "auth0|1"}), "all:users/auth0|1"),
        ("all:u-{sub}/in", json!({"sub": 42}), "all:u-42/in"),
        ("read:public", json!({}), "read:public"),
        ("read:{o.id}/{sub}", json!({"sub": "a", "o": {"id": "b"}}), "read:b/a"),
        (
            "read:{https://a.example/org}",
            json!({"https://a.example/org": "b"}),
            "read:b",
        ),
        (
            "read:g/{cognito:groups}",
            json!({"cognito:groups": ["a", "/", "b"]}),
            "read:g/a read:g/b",
        ),
        ("all:users/{sub}", json!({"sub": "a", "weir": "read:b"}), "read:b"),
        ("all:users/{sub}", json!({"sub": "a", "weir": []}), ""),
    ] {
        assert_eq!(expanded(template, claims).grants.to_texts().join(" "), grants);
    }
    let many = expanded("read:{a}/{a}/{a}", json!({"a": (0..200).collect::<Vec<_>>()}));
    assert_eq!(many.grants.to_texts().len(), 256);
    for text in [
        "all:{a}-{b}",
        "all:{a",
        "all:a}",
        "all:{}",
        "all:{{a}}",
        "{a}:b",
        "administer:/",
    ] {
        assert!(text.parse::<GrantTemplate>().is_err(), "{text}");
    }
}

#[test]
fn no_claim_widens_a_path() {
    for value in json!(["", "/", ".", "..", "ann/", "ann/x", "ann\n", null, true, 1.5, {}, []])
        .as_array()
        .unwrap()
    {
        let accepted = expanded("all:users/{id}", json!({"id": value}));
        assert!(
            accepted.grants.is_empty() && accepted.hint.unwrap().contains("claim id"),
            "{value}"
        );
    }
    for value in [" ", "ann ", "*", "**", "%61nn", "{sub}", "x,all:users", "an"] {
        let grants = expanded("all:users/{id}", json!({"id": value, "sub": "ann"})).grants;
        assert!(grants.allow(Right::Read, &format!("users/{value}")), "{value}");
        assert!(!grants.allow(Right::Read, "users/ann"), "{value}");
    }
}

/// An RSA modulus, and an RS256 token of its key, made with OpenSSL.
const MODULUS: &str = "\
    qx2M6eZFXRb3iZM96hRxS5jb2SyCAPPYGTYHL3tahHyKWQqoGkrYH7FSwbusPYTQBlcmcNwGRnlHq7wp1Wz8OcmiQpfiwoDfizVpxvatW9SY4ofUjm\
    OwveYPn7s7WnrSjpQZApRy0ZFYaO50f-3pA1IqxRxICcZeZQGQo5PTejipswpp1soGSScugfki0MFQIQhBbUgF33fdRmvfAf9kSMhj8M7EDFZhIMYJ\
    d6HXdFN8fgTb8rWIF2XcGpCdN2oF6PKnP03sxzP5aY72HyiFfo-xXZDNfgc5RHIJqulp0i6y2UMLS9zT4CR4Eig-HF51RhVNaSHSTY25tI2kxd-vxQ";
const RS256: &str = "\
    eyJhbGciOiJSUzI1NiJ9.eyJleHAiOjEwMDB9.YbQo0wnVFx_LweqnZ9rZxUEotBgKmdRIrOk0W0WFQNbcmR2dFpmELJ1UBlmaRP6192RX8CG2RCnN\
    oU9LaQmYZb49nv0XdpwWKgO1nWVc0sx48ZVNJ_Grx10zTc1k71KVV7XTTrqyQqSi-wQTOYiUXKp_kL-7BzLS6aB0ULK3r28ipD2HLRPm_Gcyr4LRdD\
    DduBDZlGJ78prT_JIcR5agZtb1alKcO3uqS_RGJ2FoylutItuChZEF7KBAaCzIQHA-gLM9k-UKE6P1mYc9C2CfXag-XO0yUs2XFubLhnki7-2ssNzS\
    mw4gLTx1XKAVZjRJ5G_jyArEiGk5oOCbL70WfA";

fn verifies(jwk: &Value, token: &str) -> bool {
    let keys = KeySet::parse(json!({"keys": [jwk]}).to_string().as_bytes())
        .unwrap()
        .keys;
    Rules {
        keys,
        ..Rules::default()
    }
    .accept(token, 900)
    .is_ok()
}

#[test]
fn jwk_accepts_any_encoding_and_enforces_usage() {
    let modulus = BASE64.decode(MODULUS).unwrap();
    for (name, value, works) in [
        ("n", json!(MODULUS), true),
        ("n", json!(BASE64.encode([&[0], &modulus[..]].concat())), true),
        ("n", json!(STANDARD.encode(&modulus)), true),
        ("e", json!("AAEAAQ=="), true),
        ("crv", json!(null), true),
        ("alg", json!("RS256"), true),
        ("key_ops", json!(["verify"]), true),
        ("alg", json!("RS512"), false),
        ("alg", json!("RSA-OAEP"), false),
        ("use", json!("enc"), false),
        ("key_ops", json!(["encrypt"]), false),
    ] {
        let mut jwk = json!({"kty": "RSA", "n": MODULUS, "e": "AQAB"});
        jwk[name] = value;
        assert_eq!(verifies(&jwk, RS256), works, "{jwk}");
    }
}

#[test]
fn coordinates_may_have_a_sign_byte() {
    use ring::signature::{
        ECDSA_P256_SHA256_FIXED_SIGNING as P256, ECDSA_P384_SHA384_FIXED_SIGNING as P384, EcdsaKeyPair,
    };
    let random = ring::rand::SystemRandom::new();
    for (algorithm, name, curve) in [(&P256, "ES256", "P-256"), (&P384, "ES384", "P-384")] {
        let private = EcdsaKeyPair::generate_pkcs8(algorithm, &random).unwrap();
        let pair = EcdsaKeyPair::from_pkcs8(algorithm, private.as_ref(), &random).unwrap();
        let point = &pair.public_key().as_ref()[1..];
        let (x, y) = point.split_at(point.len() / 2);
        let jwk = json!({"kty": "EC", "crv": curve, "x": BASE64.encode([&[0], x].concat()), "y": BASE64.encode(y)});
        let sign = |message: &[u8]| pair.sign(&random, message).unwrap().as_ref().to_vec();
        assert!(verifies(
            &jwk,
            &token(&json!({"alg": name}), &json!({"exp": 1000}), sign)
        ));
    }
}

#[test]
fn key_set_parse_explains_problems() {
    let small = KeySet::parse(br#"{"keys": [{"kty": "RSA", "kid": "a", "n": "AQAB", "e": "AQAB"}]}"#).unwrap();
    assert_eq!(small.ignored, ["key 'a': an RSA key must have 2048 to 8192 bits"]);
    let discovery = KeySet::parse(br#"{"jwks_uri": "https://a.example/keys"}"#).unwrap_err();
    assert!(discovery.to_string().contains("https://a.example/keys"));
}

#[test]
fn from_secret_rejects_public_keys() {
    let spki = [b"\x30\x2a\x30\x05\x06\x03\x2b\x65\x70\x03\x21\0", &[9; 32][..]].concat();
    let pkcs1 = [
        b"\x30\x82\x01\x0a\x02\x82\x01\x01\0",
        &BASE64.decode(MODULUS).unwrap()[..],
        b"\x02\x03\x01\0\x01",
    ]
    .concat();
    let texts = [
        format!(
            "-----BEGIN PUBLIC KEY-----\n{}\n-----END PUBLIC KEY-----",
            STANDARD.encode(&spki)
        ),
        json!({"keys": [{"kty": "RSA", "n": MODULUS, "e": "AQAB"}]}).to_string(),
        format!("ssh-rsa {MODULUS} ann"),
        "https://login.example/.well-known/jwks.json".to_owned(),
    ];
    for public in texts.map(String::into_bytes).into_iter().chain([spki, pkcs1]) {
        for form in [&public, STANDARD.encode(&public).as_bytes()] {
            assert_eq!(Keys::from_secret(form).unwrap_err(), KeyError::Public);
        }
    }
    for secret in ["0".repeat(50), "30".repeat(32), STANDARD.encode([0x30; 50])] {
        assert!(Keys::from_secret(secret.as_bytes()).is_ok(), "{secret}");
    }
}
