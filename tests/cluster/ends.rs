//! The start and shutdown of a server, as clients and proxies see them.

use std::io::{ErrorKind, Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::process::Stdio;
use std::thread;
use std::time::{Duration, Instant};

use weir_test_kit::cluster::Cluster;
use weir_test_kit::paths::scratch;
use weir_test_kit::ports::Ports;
use weir_test_kit::process::{Process, program};
use weir_test_kit::requests::http;
use weir_test_kit::server::{Server, Storage};
use weir_test_kit::wait::eventually;

use crate::crash::ledger::answer;

/// Sends a request on an open connection, and returns the head of the response.
fn ask(connection: &mut TcpStream) -> std::io::Result<String> {
    connection.write_all(b"HEAD /v1/stream/none HTTP/1.1\r\nhost: weir\r\n\r\n")?;
    let mut head = Vec::new();
    let mut piece = [0; 1024];
    while !head.ends_with(b"\r\n\r\n") {
        match connection.read(&mut piece)? {
            0 => return Err(ErrorKind::UnexpectedEof.into()),
            length => head.extend_from_slice(&piece[..length]),
        }
    }
    Ok(String::from_utf8(head).unwrap().to_lowercase())
}

/// Sends requests on new connections until the server accepts none.
fn keep_asking(address: SocketAddr, pause: Duration) {
    while let Ok(mut connection) = TcpStream::connect(address) {
        ask(&mut connection).expect("who is let in gets an answer");
        thread::sleep(pause);
    }
}

/// A server that ends waits at least this long for a connection's next request.
const UNUSED: Duration = Duration::from_millis(200);

#[test]
fn shutdown_sends_connection_close_on_active_connections() {
    let mut weir = Server::start(Storage::Memory);
    let address = weir.address();
    let mut idle = TcpStream::connect(address).unwrap();
    assert!(!ask(&mut idle).unwrap().contains("connection: close"));
    let others = [0, 0, 1, 20].map(|pause| thread::spawn(move || keep_asking(address, Duration::from_millis(pause))));
    let until_told = thread::spawn(move || {
        let mut last = Instant::now();
        loop {
            match ask(&mut idle) {
                Ok(head) if head.contains("connection: close") => return,
                Ok(_) => last = Instant::now(),
                // A busy machine has kept this thread from asking, so the connection was not in use.
                Err(_) if last.elapsed() >= UNUSED => return,
                Err(error) => panic!("a request gets no response: {error}"),
            }
            thread::sleep(Duration::from_millis(5));
        }
    });
    weir.stop();
    until_told.join().unwrap();
    others.into_iter().for_each(|other| other.join().unwrap());
}

/// Because the connection is refused, a round-robin proxy tries the next node at once.
#[test]
fn starting_node_refuses_client_connections() {
    let (ports, scratch) = (Ports::choose(), scratch());
    // The node waits for the second first node, which never starts.
    let nodes = format!("127.0.0.1:{},127.0.0.1:{}", ports.base() - 1, ports.base() + 9);
    let mut command = program();
    command
        .args(["serve", "--listen", &ports.client(0), "--admin-listen", &ports.admin(0)])
        .args(["--nodes", &nodes, "--data-dir"])
        .arg(scratch.path().join("data"));
    let process = Process::start(&mut command, Stdio::null());
    let client = http().build().unwrap();
    eventually("the process lives", || {
        client.get(format!("http://{}/livez", ports.admin(0))).send().is_ok()
    });
    let connected = TcpStream::connect(ports.client(0)).map(drop);
    drop(process);
    assert_eq!(connected.unwrap_err().kind(), ErrorKind::ConnectionRefused);
}

/// Nodes that wait for others which have already exited take at least 5 s. A busy machine may delay those that do not.
const GOOD_TIME: Duration = Duration::from_millis(4500);
const ENDS: usize = 5;

/// The last reads have renewed TTLs, but no group has a leader left that could record this.
#[test]
fn shutdown_of_all_nodes_finishes_in_time() {
    let mut cluster = Cluster::start(&[]);
    let client = http().build().unwrap();
    let mut times = Vec::new();
    while times.last().is_none_or(|took| *took >= GOOD_TIME) {
        assert!(times.len() < ENDS, "{times:?}");
        cluster.start_all();
        cluster.wait_until_settled();
        let url = |node: usize, stream: usize| format!("{}/v1/stream/t{stream}", cluster.url(node));
        for stream in 0..8 {
            let create = || client.put(url(0, stream)).header("content-type", "text/plain");
            let created = answer(|| create().header("stream-ttl", "1000").body("x"));
            assert!(created.status().is_success(), "{created:?}");
        }
        for stream in 0..8 {
            let read = answer(|| client.get(url(stream % 3, stream)));
            assert!(read.status().is_success(), "{read:?}");
        }
        times.push(cluster.stop_all());
    }
}
