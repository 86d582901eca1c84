//! Tests with recorded messages between a robot and a released server. A response follows each request.

use serde_json::Value;

use super::calls::Request;

fn exchanges() -> Vec<(String, String)> {
    let path = format!("{}/../../tests/releases/3b227ad/remote.jsonl", env!("CARGO_MANIFEST_DIR"));
    let lines: Vec<_> = std::fs::read_to_string(path).unwrap().lines().map(String::from).collect();
    assert!(lines.len() > 100);
    let own = lines.chunks(2).filter(|pair| !acta_import::remote::is_call(pair[0].as_bytes()));
    own.map(|pair| (pair[0].clone(), pair[1].clone())).collect()
}

/// Whether `new` contains everything in `old`. It may have further fields.
fn includes(new: &Value, old: &Value) -> bool {
    match (new, old) {
        (Value::Object(new), Value::Object(old)) => {
            old.iter().all(|(name, old)| new.get(name).is_some_and(|new| includes(new, old)))
        }
        (Value::Array(new), Value::Array(old)) => {
            new.len() == old.len() && new.iter().zip(old).all(|(new, old)| includes(new, old))
        }
        _ => new == old,
    }
}

#[test]
fn answers_are_read_and_keep_their_fields() {
    for (request, old) in exchanges() {
        let new = Request::decode(request.as_bytes()).unwrap().call.rewrite(old.as_bytes()).unwrap();
        let (new, old) = (serde_json::from_slice(&new).unwrap(), serde_json::from_str(&old).unwrap());
        assert!(includes(&new, &old), "{request}\nwas answered {old}\nand now is   {new}");
    }
}

#[test]
fn requests_are_read_and_written_as_they_were() {
    for (request, _) in exchanges() {
        assert_eq!(String::from_utf8(Request::decode(request.as_bytes()).unwrap().encode()).unwrap(), request);
    }
}
