//! Starts a node on a data directory with damaged or missing files. The node must serve correct data, or refuse.
//!
//! One kind of damage cannot be detected, as it looks like the result of a crash: damage to the journal's very last frame
//! on a single node. In a cluster, other nodes have that frame.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{Read as _, Seek as _, SeekFrom, Write as _};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::thread;
use std::time::{Duration, Instant};

use fastrand::Rng;
use reqwest::blocking::Client;
use weir_protocol::StreamName;
use weir_storage::contract::Storage as _;
use weir_storage::{Moment, RedbOptions, RedbStorage};
use weir_test_kit::noise;
use weir_test_kit::paths::scratch;
use weir_test_kit::process::{Process, program};
use weir_test_kit::requests::http;
use weir_test_kit::server::{Server, Storage};
use weir_test_kit::wait::eventually;
use weir_test_kit::{announce, seeded};

use super::operator::stores;

/// Number of streams; every group has some.
const STREAMS: usize = 12;
/// Number of appends to each stream before the checkpoint, and after it.
const MESSAGES: usize = 40;
/// Time limit for a start, and for a response.
const PATIENCE: Duration = Duration::from_secs(30);

/// The content of each stream.
type Contents = BTreeMap<String, Vec<u8>>;

/// A way to damage a data directory. The file's path is relative to it; `*` matches any one name.
struct Damage {
    file: &'static str,
    how: How,
    must: Must,
}

#[derive(Debug, Clone, Copy)]
enum How {
    Missing,
    Empty,
    /// Truncated to half its size.
    Halved,
    /// One byte at this position is changed.
    Flipped(u64),
    /// One byte at a random position in the written part is changed.
    FlippedAnywhere,
    /// Replaced by an older copy.
    Old,
}

/// The expected result. Wrong data is never acceptable.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Must {
    Refuse,
    Serve,
    Either,
}

/// The actual result.
#[derive(Debug, Clone, PartialEq, Eq)]
enum Came {
    /// The process exited, with this last line.
    Refused(String),
    /// All data was served.
    Served,
    /// This many requests failed with a server error, and no response had wrong data.
    Partly(usize),
}

const fn damage(file: &'static str, how: How, must: Must) -> Damage {
    Damage { file, how, must }
}

const DAMAGES: [Damage; 37] = [
    damage("identity.json", How::Missing, Must::Refuse),
    damage("identity.json", How::Empty, Must::Refuse),
    damage("identity.json", How::Halved, Must::Refuse),
    damage("identity.json", How::Flipped(20), Must::Refuse),
    damage("identity.json", How::Flipped(70), Must::Refuse),
    damage("identity.json", How::FlippedAnywhere, Must::Refuse),
    damage("STORAGE", How::Missing, Must::Serve),
    damage("STORAGE", How::Empty, Must::Serve),
    damage("STORAGE", How::Flipped(0), Must::Refuse),
    damage("LOCK", How::Missing, Must::Serve),
    damage("journal", How::Missing, Must::Refuse),
    damage("journal/0000000001.seg", How::Missing, Must::Refuse),
    damage("journal/0000000001.seg", How::Empty, Must::Refuse),
    damage("journal/0000000001.seg", How::Halved, Must::Refuse),
    damage("journal/0000000001.seg", How::Flipped(40), Must::Refuse),
    damage("journal/0000000001.seg", How::Flipped(4096), Must::Refuse),
    damage("journal/0000000001.seg", How::Flipped(9000), Must::Refuse),
    damage("journal/0000000001.seg", How::FlippedAnywhere, Must::Refuse),
    damage("journal/0000000001.seg", How::Old, Must::Refuse),
    damage("journal/0000000002.seg", How::Missing, Must::Serve),
    damage("journal/watermark", How::Missing, Must::Serve),
    damage("journal/watermark", How::Flipped(5), Must::Serve),
    damage("meta", How::Missing, Must::Serve),
    damage("meta/1.state", How::Missing, Must::Serve),
    damage("meta/1.state", How::Empty, Must::Refuse),
    damage("meta/1.state", How::Halved, Must::Refuse),
    damage("meta/1.state", How::FlippedAnywhere, Must::Refuse),
    damage("meta/1.state", How::Old, Must::Serve),
    damage("groups", How::Missing, Must::Serve),
    damage("groups/*/streams.redb", How::Missing, Must::Serve),
    damage("groups/*/streams.redb", How::Empty, Must::Serve),
    damage("groups/*/streams.redb", How::Halved, Must::Either),
    damage("groups/*/streams.redb", How::Flipped(0), Must::Refuse),
    damage("groups/*/streams.redb", How::Flipped(70), Must::Either),
    damage("groups/*/streams.redb", How::FlippedAnywhere, Must::Either),
    damage("groups/*/streams.redb", How::FlippedAnywhere, Must::Either),
    damage("groups/*/streams.redb", How::Old, Must::Serve),
];

#[test]
fn damaged_or_missing_files_are_detected() {
    let mut rng = seeded();
    let (home, expected) = prepare();
    let (new, old) = (home.path().join("new"), home.path().join("old"));
    let (mut came, mut wrong) = (Vec::new(), Vec::new());
    for damage in &DAMAGES {
        let case = home.path().join("case");
        copy(&new, &case);
        let file = find(&case, damage.file);
        let place = file.strip_prefix(&case).unwrap().to_owned();
        let what = format!("{} {:?}", place.display(), damage.how);
        spoil(&file, &old.join(&place), damage.how, &mut rng);
        // All cases run, so that one test run shows all failures.
        let outcome = catch_unwind(AssertUnwindSafe(|| try_start(&case, &expected, &what)));
        println!("{what}: {outcome:?}");
        let is_right = match (&outcome, damage.must) {
            (Err(_), _) => false,
            (Ok(outcome), Must::Refuse) => matches!(outcome, Came::Refused(_)),
            (Ok(outcome), Must::Serve) => *outcome == Came::Served,
            (Ok(_), Must::Either) => true,
        };
        if !is_right {
            wrong.push(what);
        }
        came.extend(outcome);
        fs::remove_dir_all(&case).unwrap();
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
    let count = |is: fn(&Came) -> bool| came.iter().filter(|came| is(came)).count();
    announce(&format!(
        "damage: {} cases, {} refused, {} served whole, {} served in part with errors, none wrong",
        came.len(),
        count(|came| matches!(came, Came::Refused(_))),
        count(|came| *came == Came::Served),
        count(|came| matches!(came, Came::Partly(_))),
    ));
}

/// Size of the data appended to one stream, which is large enough that the log's beginning is purged.
const BIG_BYTES: usize = 8 << 20;
const BIG_MESSAGES: usize = 16;
const MAX_BIG_ROUNDS: usize = 3;

#[test]
fn lost_store_is_not_served_from_purged_log() {
    let mut weir = Server::start(Storage::Redb);
    let client = http().build().unwrap();
    let created = client
        .put(weir.stream_url("damage/big"))
        .header("content-type", "text/plain");
    assert_eq!(created.send().unwrap().status(), 201);
    let mut contents = Vec::new();
    // The log is purged up to a checkpoint that enough data follows. A slow disk makes so few that there may be none.
    for _ in 0..MAX_BIG_ROUNDS {
        let url = weir.stream_url("damage/big");
        for number in 0..BIG_MESSAGES {
            let message = noise(&number.to_string(), BIG_BYTES).into_bytes();
            contents.extend_from_slice(&message);
            let appended = client.post(&url).header("content-type", "text/plain").body(message);
            assert_eq!(appended.send().unwrap().status(), 204);
            thread::sleep(Duration::from_millis(300));
        }
        wait_for_checkpoint(&weir, &Contents::from([("damage/big".to_owned(), contents.clone())]));
        weir.kill();
        match start_without_store(&weir, &contents) {
            Came::Refused(line) if line.contains("the state was lost") => return,
            // Every byte was verified, so the log was still whole.
            Came::Served => weir.restart(),
            outcome => panic!("{outcome:?}"),
        }
    }
    panic!("the log was never purged");
}

fn start_without_store(weir: &Server, contents: &[u8]) -> Came {
    let home = scratch();
    let case = home.path().join("case");
    copy(&weir.data_dir(), &case);
    let stores = fs::read_dir(case.join("groups")).unwrap();
    let stores = stores.map(|entry| entry.unwrap().path().join("streams.redb"));
    let store = stores.max_by_key(|store| fs::metadata(store).unwrap().len()).unwrap();
    assert!(fs::metadata(&store).unwrap().len() >= contents.len() as u64);
    fs::remove_file(store).unwrap();
    let expected = Contents::from([("damage/big".to_owned(), contents.to_vec())]);
    try_start(&case, &expected, "a lost store")
}

/// Prepares the data directory after a crash (`new`), an older copy of it (`old`), and their content.
fn prepare() -> (tempfile::TempDir, Contents) {
    let home = scratch();
    let mut weir = Server::start(Storage::Redb);
    let client = http().build().unwrap();
    let mut contents = Contents::new();
    let append = |weir: &Server, contents: &mut Contents, from: usize| {
        for stream in 0..STREAMS {
            let name = format!("damage/{stream}");
            let url = weir.stream_url(&name);
            if from == 0 {
                let created = client.put(&url).header("content-type", "text/plain").send().unwrap();
                assert_eq!(created.status(), 201);
            }
            for number in from..from + MESSAGES {
                let text = format!("{name}: message {number} {}\n", "x".repeat(number * 7));
                let appended = client
                    .post(&url)
                    .header("content-type", "text/plain")
                    .body(text.clone());
                assert_eq!(appended.send().unwrap().status(), 204);
                contents
                    .entry(name.clone())
                    .or_default()
                    .extend_from_slice(text.as_bytes());
            }
        }
    };
    append(&weir, &mut contents, 0);
    wait_for_checkpoint(&weir, &contents);
    weir.kill();
    copy(&weir.data_dir(), &home.path().join("old"));
    weir.restart();
    append(&weir, &mut contents, MESSAGES);
    // This puts the stores ahead of the old journal. The later writes are only in the journal.
    wait_for_checkpoint(&weir, &contents);
    append(&weir, &mut contents, 2 * MESSAGES);
    weir.kill();
    copy(&weir.data_dir(), &home.path().join("new"));
    (home, contents)
}

/// Waits until the node has written its meta state, and its stores have all of `contents` without the journal.
fn wait_for_checkpoint(weir: &Server, contents: &Contents) {
    let data_dir = weir.data_dir();
    eventually("the meta state is written", || data_dir.join("meta/1.state").exists());
    eventually("the stores have all streams", || {
        // A copy that overlaps a checkpoint may be torn, and redb may panic at that.
        let count = |store: &PathBuf| catch_unwind(|| count_whole_streams(store, contents)).unwrap_or(0);
        stores(&data_dir).iter().map(count).sum::<usize>() == contents.len()
    });
}

/// How many of the streams have their full length in a copy of the store.
fn count_whole_streams(store: &Path, contents: &Contents) -> usize {
    let home = scratch();
    let options = RedbOptions {
        path: home.path().join("streams.redb"),
        cache_bytes: 1 << 20,
        waits_for_space: true,
    };
    copy(store, &options.path);
    let Ok(copied) = RedbStorage::open(&options) else {
        return 0;
    };
    let whole = contents.iter().filter(|(name, data)| {
        let head = copied.head(&StreamName::new(name.as_str()).unwrap(), Moment::default());
        head.is_ok_and(|head| head.value.total_bytes == data.len() as u64)
    });
    whole.count()
}

/// Segments consist mostly of zeros.
fn copy(from: &Path, to: &Path) {
    let copied = Command::new("cp")
        .args(["-r", "--sparse=always"])
        .arg(from)
        .arg(to)
        .status();
    assert!(copied.unwrap().success());
}

/// Resolves a path. `*` stands for the first existing name, which is the same in every copy.
fn find(dir: &Path, path: &str) -> PathBuf {
    path.split('/').fold(dir.to_owned(), |dir, name| match name {
        "*" => {
            let names = fs::read_dir(&dir).unwrap().map(|entry| entry.unwrap().file_name());
            dir.join(names.min().unwrap())
        }
        name => dir.join(name),
    })
}

fn spoil(file: &Path, old: &Path, how: How, rng: &mut Rng) {
    let is_dir = file.is_dir();
    let open = || File::options().read(true).write(true).open(file).unwrap();
    match how {
        How::Missing if is_dir => fs::remove_dir_all(file).unwrap(),
        How::Missing => fs::remove_file(file).unwrap(),
        How::Empty => open().set_len(0).unwrap(),
        How::Halved => {
            let file = open();
            file.set_len(file.metadata().unwrap().len() / 2).unwrap();
        }
        How::Flipped(at) => flip(&mut open(), at, rng),
        How::FlippedAnywhere => {
            let written = fs::read(file).unwrap();
            // The last tenth is excluded, because it contains the journal's last frame.
            let end = written.iter().rposition(|byte| *byte != 0).unwrap() * 9 / 10;
            flip(&mut open(), rng.u64(..end as u64), rng);
        }
        How::Old => drop(fs::copy(old, file).unwrap()),
    }
}

/// Flips a bit at `at`, or behind it if there are only zeros: the journal's padding has no checksum.
fn flip(file: &mut File, mut at: u64, rng: &mut Rng) {
    let mut byte = [0];
    file.seek(SeekFrom::Start(at)).unwrap();
    file.read_exact(&mut byte).unwrap();
    while byte[0] == 0 {
        file.read_exact(&mut byte).unwrap();
        at += 1;
    }
    byte[0] ^= 1 << rng.u8(..8);
    file.seek(SeekFrom::Start(at)).unwrap();
    file.write_all(&byte).unwrap();
}

/// Starts a server on the directory, and compares its data.
fn try_start(data: &Path, expected: &Contents, what: &str) -> Came {
    let log = data.with_extension("log");
    let mut command = program();
    command
        .args([
            "dev",
            "--storage",
            "redb",
            "--listen",
            "127.0.0.1:0",
            "--admin-listen",
            "127.0.0.1:0",
        ])
        .args(["--peer-listen", "127.0.0.1:0", "--data-dir"])
        .arg(data);
    let mut process = Process::start(&mut command, File::create(&log).unwrap());
    let outcome = match process.urls() {
        Ok(urls) => compare(&urls.client, expected, what),
        Err(_) => None,
    };
    // A missing response is acceptable only if the process has exited.
    outcome.unwrap_or_else(|| Came::Refused(refusal(&mut process, &log, what)))
}

/// Checks that the process exited with a reason.
fn refusal(process: &mut Process, log: &Path, what: &str) -> String {
    let text = || fs::read_to_string(log).unwrap();
    let Some(status) = process.wait_at_most(PATIENCE) else {
        panic!("{what}: it neither serves nor ends:\n{}", text());
    };
    let text = text();
    let last = text.lines().last().unwrap_or_default().to_owned();
    // Data directory, storage, storage while serving, cluster: see the exit codes in src/docs/reference/commands.md.
    let is_told = matches!(status.code(), Some(11..=13 | 15)) && last.starts_with("error: ");
    assert!(is_told, "{what}: it ended with {status}, and said\n{text}");
    last
}

/// Compares all streams. `None` if the server has exited.
fn compare(url: &str, expected: &Contents, what: &str) -> Option<Came> {
    let client = http().timeout(PATIENCE).build().unwrap();
    let mut errors = 0;
    for (name, contents) in expected {
        let stream = format!("{url}/v1/stream/{name}");
        match read(&client, &stream, contents, what)? {
            true => {}
            false => errors += 1,
        }
        let (text, end) = ("one more", contents.len() + "one more".len());
        let append = client.post(&stream).header("content-type", "text/plain").body(text);
        let answer = answered(append.send())?;
        match answer.status().as_u16() {
            204 => {
                let next = answer.headers()["stream-next-offset"].to_str().unwrap();
                assert!(
                    next.ends_with(&format!("_{end:016}")),
                    "{what}: {name} ends at {next}, not {end}"
                );
                let whole = [contents, text.as_bytes()].concat();
                errors += usize::from(!read(&client, &stream, &whole, what)?);
            }
            status => {
                assert!(status >= 500, "{what}: {name}: {answer:?}");
                errors += 1;
            }
        }
    }
    Some(if errors == 0 {
        Came::Served
    } else {
        Came::Partly(errors)
    })
}

/// Reads a stream. Returns whether it was complete, or `false` after an error. All received data must be correct.
fn read(client: &Client, url: &str, expected: &[u8], what: &str) -> Option<bool> {
    let (mut offset, mut body) = ("-1".to_owned(), Vec::new());
    loop {
        let answer = answered(client.get(format!("{url}?offset={offset}")).send())?;
        if answer.status().is_server_error() {
            return Some(false);
        }
        assert_eq!(answer.status(), 200, "{what}: {url}");
        offset = answer.headers()["stream-next-offset"].to_str().unwrap().to_owned();
        let is_last = answer.headers().contains_key("stream-up-to-date");
        body.extend_from_slice(&answer.bytes().ok()?);
        assert!(expected.starts_with(&body), "{what}: {url} has something else");
        if is_last {
            assert!(body.len() == expected.len(), "{what}: {url} has lost its end");
            return Some(true);
        }
    }
}

fn answered(sent: reqwest::Result<reqwest::blocking::Response>) -> Option<reqwest::blocking::Response> {
    let started = Instant::now();
    match sent {
        Ok(answer) => Some(answer),
        Err(error) => {
            assert!(
                !error.is_timeout() && started.elapsed() < PATIENCE,
                "the server hung: {error:?}"
            );
            None
        }
    }
}
