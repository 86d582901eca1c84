//! Messages that a robot and a server of the previous release have exchanged. Each request is followed by its answer.

use super::calls::Request;

fn exchanges() -> Vec<(String, String)> {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../../tests/releases/1e9f768/remote.jsonl");
    let lines: Vec<_> = std::fs::read_to_string(path).unwrap().lines().map(String::from).collect();
    assert!(lines.len() > 100);
    lines.chunks(2).map(|pair| (pair[0].clone(), pair[1].clone())).collect()
}

#[test]
fn requests_are_read_and_written_as_they_were() {
    for (request, _) in exchanges() {
        assert_eq!(String::from_utf8(Request::decode(request.as_bytes()).unwrap().encode()).unwrap(), request);
    }
}
