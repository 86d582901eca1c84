//! A report gives back the payloads that it was exported from.

use std::io::Read as _;
use std::sync::Arc;

use acta::Ledger;
use acta::ops::{AddRequest, JobQuery, JobSpec};
use acta::testing::TestLedger;
use acta_core::snapshot::MemoryStore;
use acta_core::{Family, Json, Label, Seeded, SystemClock, Timestamp};
use acta_import::Importer;
use acta_import::file::{self, Format, Imported, Intent, Options};

async fn export(payloads: &[&str], format: Format) -> Vec<u8> {
    let clock = Arc::new(SystemClock);
    let ledger = Ledger::by_clock(Arc::new(MemoryStore::new(clock.clone(), Box::new(Seeded::new(1)))), clock);
    let job = |(index, payload): (usize, &&str)| {
        let mut job = JobSpec::new(Json::new(payload).unwrap());
        (job.key, job.lane) = (Some(Label::trusted(format!("00{index}"))), Some(Label::trusted("=north")));
        job
    };
    ledger
        .queue("transactions/t")
        .unwrap()
        .add(AddRequest::new(payloads.iter().enumerate().map(job).collect()))
        .await
        .unwrap();
    let mut bytes = Vec::new();
    acta_import::export(&ledger, JobQuery::new(), format).await.unwrap().read_to_end(&mut bytes).unwrap();
    bytes
}

fn read(mut bytes: &[u8]) -> Result<Imported, String> {
    // A mapping that the queue remembers does not apply to a report.
    let options = Options { map: vec!["key=Reference".into()], ..Options::default() };
    file::read(&mut bytes, &options, Family::TransactionQueue, Timestamp::MIN).map_err(|error| error.to_string())
}

fn payloads(imported: &Imported) -> Vec<&str> {
    imported.jobs.iter().map(|job| job.payload.as_str()).collect()
}

#[tokio::test]
async fn every_format_restores_every_kind_of_payload() {
    let mixed = [
        r#"{"text":"3","number":3,"cents":12.50,"whole":1.0,"big":12345678901234567890,"small":1e-7,"minus":-4}"#,
        r#"{"number":"three","flag":true,"word":"true","none":null,"empty":"","list":[1,{"a":"b"}]}"#,
        r#"{"phone":"+49 30 2","formula":"=1+1","guarded":"'=1","quote":"'a","lines":"a\nb, \"c\"","ü.x":" 007 "}"#,
        r#"{"minus":1,"text":"last"}"#,
        "{}",
        "null",
        "7",
        r#""7""#,
        r#""""#,
        "[1,2]",
        r#"{"nul":"a\u0000b","half":"\ud800"}"#,
    ];
    let texts = [r#"{"a":"1","b":""}"#, r#"{"a":"","b":"null"}"#];
    for format in [Format::Csv, Format::Xlsx, Format::Jsonl] {
        for original in [&mixed[..], &texts, &mixed[4..5], &mixed[5..6], &mixed[7..8]] {
            let imported = read(&export(original, format).await).unwrap();
            assert_eq!(payloads(&imported), original, "{format:?}");
            let first = &imported.jobs[0];
            assert_eq!([&first.key, &first.lane].map(|label| label.as_ref().unwrap().as_str()), ["000", "=north"]);
            assert!(imported.origins.len() == original.len() && imported.origins.iter().all(Option::is_some));
            assert_eq!(imported.warnings, [""; 0]);
        }
    }
    assert!(!String::from_utf8(export(&texts, Format::Csv).await).unwrap().contains("payloadTypes"));
}

#[tokio::test]
async fn an_edited_cell_keeps_its_type_or_is_refused() {
    let report =
        export(&[r#"{"amount":-777,"vendor":null}"#, r#"{"amount":1,"vendor":4,"paid":false}"#], Format::Csv).await;
    let edited = |from: &str, to: &str| read(String::from_utf8_lossy(&report).replacen(from, to, 1).as_bytes());
    for (to, expected) in [
        ("12.5,9,TRUE", r#"{"amount":12.5,"vendor":9,"paid":true}"#),
        ("\"12,5\",,", r#"{"amount":12.5,"vendor":null}"#),
        (",,", r#"{"amount":null,"vendor":null}"#),
    ] {
        assert_eq!(payloads(&edited("-777,\"\",\"\"", to).unwrap())[0], expected);
    }
    for (from, to, expected) in [
        ("-777", "ten", r#"line 2: column "payload.amount": "ten" is not a number"#),
        ("-777", "\"1,250\"", "is not a number"),
        ("-777", "1,250", "line 2: has more cells"),
        ("payload.amount", "amount", r#""payload.amount" is missing"#),
    ] {
        let error = edited(from, to).unwrap_err();
        assert!(error.contains(expected), "{error}");
    }
    assert!(edited("\"attempts\"", "\"Comment\"").unwrap().warnings[0].contains("[\"Comment\"] are not imported"));
    let long = format!(r#"{{"text":"{}"}}"#, "x".repeat(40_000));
    assert!(read(&export(&[&long], Format::Xlsx).await).unwrap_err().contains("only the start"));
}

#[tokio::test]
async fn a_report_is_not_added_to_its_own_queue_unless_the_ids_are_cleared() {
    let check = async |bytes: &[u8], queue: &str| {
        let queue = Importer::new(TestLedger::new().ledger(), &queue.parse().unwrap());
        read(bytes).unwrap().request(&queue, &Intent::default()).await.unwrap().is_ok()
    };
    for format in [Format::Csv, Format::Xlsx, Format::Jsonl] {
        let report = export(&["1"], format).await;
        assert!(!check(&report, "transactions/t").await && check(&report, "transactions/other").await, "{format:?}");
        if format != Format::Xlsx {
            let id = read(&report).unwrap().origins.remove(0).unwrap().id;
            assert!(
                check(String::from_utf8(report).unwrap().replace(id.as_str(), "").as_bytes(), "transactions/t").await
            );
        }
    }
}

#[test]
fn a_table_whose_columns_are_mapped_is_not_taken_for_a_trimmed_report() {
    let options = Options { map: vec!["key=id".into()], ..Options::default() };
    let imported = file::read(&mut &b"id,payload.x\nINV 1,2"[..], &options, Family::TransactionQueue, Timestamp::MIN);
    assert_eq!(imported.unwrap().jobs[0].key, Some(Label::trusted("INV 1")));
}

#[tokio::test]
async fn a_decimal_comma_in_any_row_puts_the_points_of_a_report_in_doubt() {
    let payloads = [&[r#"{"amount":-777}"#][..], &[r#"{"amount":1}"#; 40], &[r#"{"amount":-888}"#]].concat();
    let report = String::from_utf8(export(&payloads, Format::Csv).await).unwrap().replace(",-777,", ",2.500,");
    assert_eq!(read(report.as_bytes()).unwrap().jobs[0].payload.as_str(), r#"{"amount":2.500}"#);
    let error = read(report.replace(",-888,", r#","1.250,40","#).as_bytes()).unwrap_err();
    assert!(error.starts_with("line 2") && error.contains("--decimal-mark"), "{error}");
}
