//! Uploads and downloads over HTTP.

use std::io::{Read, Write};
use std::net::TcpStream;

use serde_json::json;

use super::access::token;
use super::{Q, Served};
use crate::attaching::damage;
use crate::common::Fixture;

const PAGE: &str = "<script>alert(1)</script>";

/// Adds an item with `PAGE` as its file, and returns the file's path.
fn add_page(server: &Served) -> String {
    let file = server.ok("POST Q/uploads?name=%C3%A9%20%25.html", PAGE)["id"].take();
    let added = server.ok("POST Q/items", &json!({ "items": [{ "payload": 1, "attachments": [file] }] }).to_string());
    format!("/jobs/{}/attachments/{}", added["items"][0]["id"].as_str().unwrap(), file.as_str().unwrap())
}

/// Sends the start of an upload.
fn begin(server: &Served, length: u64, start: &str) -> TcpStream {
    let mut stream = TcpStream::connect(server.url.trim_start_matches("http://")).unwrap();
    let head = format!(
        "POST {Q}/uploads?name=f HTTP/1.1\r\nhost: localhost\r\nidempotency-key: k\r\ncontent-length: {length}"
    );
    stream.write_all(format!("{head}\r\n\r\n{start}").as_bytes()).unwrap();
    stream
}

fn status(mut stream: TcpStream) -> String {
    let mut line = [0; 12];
    stream.read_exact(&mut line).unwrap();
    String::from_utf8_lossy(&line[9..]).into()
}

#[test]
fn a_download_is_never_a_page_and_a_damaged_one_is_refused() {
    let fixture = Fixture::on("sqlite");
    let server = Served::start(&fixture, &[]);
    let line = format!("GET {}", add_page(&server));
    let answer = server.send(&line, &[], "");
    assert_eq!(answer.text, PAGE);
    for (name, value) in [
        ("content-type", "application/octet-stream"),
        ("x-content-type-options", "nosniff"),
        ("content-security-policy", "sandbox; default-src 'none'"),
        ("content-disposition", "attachment; filename=\"_ _.html\"; filename*=UTF-8''%C3%A9%20%25.html"),
    ] {
        assert_eq!(answer.headers[name], value);
    }
    damage(&fixture);
    let answer = server.send(&line, &[], "");
    // Released clients match these words.
    assert!(answer.status == 409 && answer.text.contains("does not match its digest"), "{answer:?}");
    assert_eq!(answer.json["cause"], "damaged-file");
}

#[test]
fn a_bad_upload_is_refused_and_one_that_was_cut_can_be_repeated() {
    let fixture = Fixture::new();
    let server = Served::start(&fixture, &[]);
    for query in
        ["name=..%2Fx", "name=a%5Cb", "name=CON", "name=a%0D%0Ab", "name=", &format!("name=f&sha256={:064}", 0)]
    {
        assert_eq!(server.send(&format!("POST Q/uploads?{query}"), &[], "x").status, 400, "{query}");
    }
    assert_eq!(status(begin(&server, (100 << 20) + 1, "")), "413");
    let cut = begin(&server, 4, "ab");
    cut.shutdown(std::net::Shutdown::Write).unwrap();
    assert_eq!(status(cut), "400");
    let repeat = |body| server.send("POST Q/uploads?name=f", &[("idempotency-key", "k")], body);
    assert_eq!((repeat("abcd").json["size"].as_u64(), repeat("abcd").json), (Some(4), repeat("abcd").json));
    assert_eq!(repeat("other").status, 409);
}

#[test]
fn a_robot_reads_the_files_of_its_own_job_only() {
    let fixture = Fixture::new();
    let [own, other] = {
        let server = Served::start(&fixture, &[]);
        [(); 2].map(|()| add_page(&server))
    };
    let robot = token(&fixture, "robot --grant consume=transactions/t");
    let server = Served::start(&fixture, &[]);
    let send = |line: String, body| server.send(&line, &[("authorization", &robot)], body).status;
    assert_eq!(send("POST Q/claim".into(), r#"{"robot": "r"}"#), 200);
    let (own_files, other_file) = (own.rsplit_once('/').unwrap().0, other.rsplit_once('/').unwrap().1);
    assert_eq!(
        [own.clone(), other.clone(), format!("{own_files}/{other_file}")].map(|path| send(format!("GET {path}"), "")),
        [200, 403, 404]
    );
    assert_eq!([1, 2].map(|fence| send(format!("POST {own_files}?name=r&robot=r&fence={fence}"), "x")), [200, 409]);
}
