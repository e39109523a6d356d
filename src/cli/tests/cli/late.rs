//! Commands that begin while the server cannot respond.

use std::io::{Read as _, Write as _};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::thread;

use weir_test_kit::commands::{Done, Running, weir};
use weir_test_kit::ports::ANY;
use weir_test_kit::server::{Server, Storage};

/// Reads a request that has no body.
fn head_of(connection: &mut TcpStream) {
    let mut request = Vec::new();
    let mut byte = [0];
    while !request.ends_with(b"\r\n\r\n") && connection.read(&mut byte).unwrap() > 0 {
        request.extend(byte);
    }
}

/// An address that closes the first connection without a response, responds to the second with 503, and forwards all
/// others to the server.
fn in_front_of(server: &Server) -> String {
    let listener = TcpListener::bind(ANY).unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    let behind = server.url.trim_start_matches("http://").to_owned();
    thread::spawn(move || {
        head_of(&mut listener.accept().unwrap().0);
        let mut refused = listener.accept().unwrap().0;
        head_of(&mut refused);
        let answer = b"HTTP/1.1 503 Service Unavailable\r\ncontent-length: 0\r\nconnection: close\r\n\r\n";
        refused.write_all(answer).unwrap();
        drop(refused);
        for client in listener.incoming() {
            let client = client.unwrap();
            let server = TcpStream::connect(&behind).unwrap();
            for (mut from, mut to) in [
                (client.try_clone().unwrap(), server.try_clone().unwrap()),
                (server, client),
            ] {
                thread::spawn(move || {
                    // Either side may end the connection.
                    let _ = std::io::copy(&mut from, &mut to);
                    let _ = to.shutdown(Shutdown::Write);
                });
            }
        }
    });
    url
}

#[test]
fn append_retries_until_server_is_up() {
    let server = Server::start(Storage::Memory);
    server.stream(&["create", "log", "--content-type", "text/plain"]).ok();
    let url = in_front_of(&server);
    let mut append = Running::start(weir(&["stream", "--url", &url, "append", "log", "line\n"]));
    append.until_it_says(&format!("no response from {url}: "));
    append.until_it_says("the server is temporarily unavailable; retrying in");
    assert_eq!(append.wait(), 0);
    assert_eq!(server.stream(&["read", "log"]).ok(), "line\n");
}

#[test]
fn read_retries_503_but_not_unreachable_server() {
    let server = Server::start(Storage::Memory);
    server
        .stream(&["create", "log", "--content-type", "text/plain", "--data", "line\n"])
        .ok();
    for args in [&["read", "log"][..], &["tail", "log"], &["list"]] {
        let url = in_front_of(&server);
        let run = || Done::of(weir(&[&["stream", "--url", &url], args].concat()).output().unwrap());
        assert!(run().refused(3).contains("no response from "));
        assert!(run().ok().contains('l'), "{args:?}");
    }
}
