//! A sole node whose housekeeping meets damage. It serves its intact streams, also after a restart.

use std::fs::{self, File};
use std::os::unix::fs::FileExt as _;
use std::time::{Duration, Instant};

use weir_test_kit::alarms::{Injected, declare};
use weir_test_kit::noise;
use weir_test_kit::paths::scratch;
use weir_test_kit::process::program;
use weir_test_kit::server::{Server, Storage};
use weir_test_kit::wait::{eventually, with_enough_time};

use super::operator::{append, assert_holds, client, create, delete, stores};

fn succeeds(weir: &Server, args: &[&str]) -> bool {
    let mut command = program();
    command.arg("cluster").args(args).args(["--admin-url", &weir.admin_url]);
    command.output().unwrap().status.success()
}

/// Restarts the stopped node with a flipped bit wherever its store has this text, at the position that `choose` derives from it.
fn restart_with_damage(weir: &mut Server, text: &str, choose: impl Fn(&[u8], usize) -> usize) {
    declare(Injected::Damage);
    let path = stores(&weir.data_dir()).remove(0);
    let bytes = fs::read(&path).unwrap();
    let file = File::options().write(true).open(&path).unwrap();
    for at in memchr::memmem::find_iter(&bytes, text.as_bytes()) {
        let at = choose(&bytes, at);
        file.write_all_at(&[bytes[at] ^ 4], at as u64).unwrap();
    }
    weir.restart();
}

fn assert_serves_after_restart(weir: &mut Server) {
    append(&weir.stream_url("intact"), "!");
    weir.stop();
    weir.restart();
    assert_holds(&weir.stream_url("intact"), "fine!");
}

#[test]
fn deleting_a_damaged_stream_allows_backups_again() {
    let mut weir = Server::start_with(Storage::Redb, &["--groups", "1"]);
    create(&weir.stream_url("intact"), "fine");
    create(
        &weir.stream_url("damaged"),
        &format!("{0}the middle{0}", noise("filler", 200_000)),
    );
    weir.stop();
    // The key of the page's only row.
    restart_with_damage(&mut weir, "the middle", |bytes, at| {
        let mut pages = (0..=at / 4096).rev().map(|page| page * 4096);
        pages.find(|page| bytes[*page..].starts_with(&[1, 0, 1, 0])).unwrap() + 8
    });
    let backs_up = |weir: &Server| succeeds(weir, &["backup", scratch().path().to_str().unwrap()]);
    assert!(!backs_up(&weir));
    delete(&weir.stream_url("damaged"));
    eventually("the store is repaired", || weir.log().contains("replica is repaired"));
    assert!(backs_up(&weir) && succeeds(&weir, &["scrub"]));
    assert_serves_after_restart(&mut weir);
}

#[test]
fn expiry_of_a_damaged_record_is_reported() {
    let mut weir = with_enough_time(3, |ttl_seconds| {
        let mut weir = Server::start_with(Storage::Redb, &["--groups", "1"]);
        // Long names, so that the first and the last record are in different pages.
        for number in 0..40 {
            create(&weir.stream_url(&format!("filler/{number:0200}")), "");
        }
        create(&weir.stream_url("intact"), "fine");
        let began = Instant::now();
        let expiring = client()
            .put(weir.stream_url("expiring"))
            .header("stream-ttl", ttl_seconds);
        expiring
            .header("content-type", "text/x-marked")
            .send()
            .unwrap()
            .error_for_status()
            .unwrap();
        weir.stop();
        (began.elapsed() < Duration::from_secs(ttl_seconds)).then_some(weir)
    });
    restart_with_damage(&mut weir, "text/x-marked", |_, at| at);
    eventually("the sweep has met the damage", || {
        weir.log().contains("replica is damaged")
    });
    assert_serves_after_restart(&mut weir);
}
