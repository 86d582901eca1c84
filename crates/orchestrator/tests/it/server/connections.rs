//! Clients that are still sending or have stopped reading, and certificates that change.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::process::Command;

use serde_json::json;

use super::access::token;
use super::{Q, Served};
use crate::common::{Fixture, until};

fn request(server: &Served, line: &str, headers: &str) -> TcpStream {
    let mut stream = TcpStream::connect(server.url.strip_prefix("http://").unwrap()).unwrap();
    write!(stream, "{line}\r\nHost: localhost\r\n{headers}\r\n").unwrap();
    stream
}

fn status(mut stream: TcpStream) -> String {
    let mut start = [0; 12];
    stream.read_exact(&mut start).unwrap();
    String::from_utf8_lossy(&start[9..]).into()
}

#[test]
fn a_client_that_sends_a_whole_refused_upload_gets_the_refusal() {
    let fixture = Fixture::new();
    let reader = token(&fixture, "reader --role reader");
    let server = Served::start(&fixture, &[]);
    for (path, token, mebibytes, expected) in
        [(Q, "none", 20, "401"), (Q, &reader, 20, "403"), ("/no", &reader, 20, "404"), (Q, &reader, 40, "413")]
    {
        let headers = format!("Authorization: {token}\r\nContent-Length: {}\r\n", mebibytes << 20);
        for version in ["1.0", "1.1"] {
            let mut stream = request(&server, &format!("POST {path}/items HTTP/{version}"), &headers);
            stream.write_all(&vec![b' '; mebibytes << 20]).unwrap();
            assert_eq!(status(stream), expected);
        }
        let waiting = request(&server, &format!("POST {path}/items HTTP/1.1"), &(headers + "Expect: 100-continue\r\n"));
        assert_eq!(status(waiting), expected);
    }
}

#[test]
#[ignore = "slow; runs in ./test full"]
fn a_client_that_stops_reading_is_dropped() {
    let fixture = Fixture::on("sqlite");
    let server = Served::start(&fixture, &[]);
    let sockets = || {
        let files = std::fs::read_dir(format!("/proc/{}/fd", server.process.0.id())).unwrap().flatten();
        files.flat_map(|file| file.path().read_link()).filter(|to| to.to_string_lossy().starts_with("socket")).count()
    };
    let idle = sockets();
    server.ok("POST Q/items", &json!({ "items": vec![json!({ "payload": "x".repeat(900_000) }); 24] }).to_string());
    let mut stream = request(&server, "GET /jobs/export?format=jsonl HTTP/1.1", "");
    stream.read_exact(&mut [0; 12]).unwrap();
    assert!(sockets() > idle);
    until("the server closes the connection", || sockets() == idle);
}

#[test]
#[ignore = "needs curl"]
fn a_rotated_certificate_is_served_once_its_key_matches() {
    let fixture = Fixture::new();
    let [old, new] = [(); 2].map(|()| rcgen::generate_simple_self_signed(["127.0.0.1".into()]).unwrap());
    fixture.write("cert.pem", &old.cert.pem());
    fixture.write("key.pem", &old.signing_key.serialize_pem());
    let server = Served::logged(&fixture, &["--tls-cert", "cert.pem", "--tls-key", "key.pem"]);
    let presents = |certificate: &rcgen::Certificate| {
        let mut curl = Command::new("curl");
        curl.arg("--cacert")
            .arg(fixture.write("trusted.pem", &certificate.pem()))
            .arg(format!("{}/healthz", server.url));
        curl.output().unwrap().status.success()
    };
    fixture.write("cert.pem", &new.cert.pem());
    until("the mismatch is logged", || fixture.read("log").contains("reloading the certificate"));
    assert!(presents(&old.cert) && !presents(&new.cert));
    fixture.write("key.pem", &new.signing_key.serialize_pem());
    until("the new pair is served", || presents(&new.cert));
}
