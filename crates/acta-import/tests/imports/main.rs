//! The tests of imports that need no binary.

mod dialects;
mod doubts;
mod generated;
mod layouts;
mod records;
mod repeats;
mod reports;
mod sheets;

use acta::internal::Schema;
use acta_core::{Family, Timestamp};
use acta_import::file::{self, ImportError, Imported, Options, Question};

/// Fails while a question is open.
fn read(file: impl AsRef<[u8]>, options: &Options) -> Result<Imported, ImportError> {
    let mut imported = file::read(&mut file.as_ref(), options, Family::TransactionQueue, Timestamp::MIN)?;
    imported.check_answered().map(|()| imported)
}

/// The payloads, or the faults and questions.
fn outcome(file: impl AsRef<[u8]>, options: &Options) -> String {
    read(file, options)
        .map_or_else(|error| error.to_string(), |read| read.jobs.iter().map(|job| job.payload.as_str()).collect())
}

fn questions(file: impl AsRef<[u8]>, options: &Options) -> Vec<Question> {
    read(file, options).err().map_or_default(|error| error.questions)
}

fn with_schema(schema: serde_json::Value) -> Options {
    let schema = Some(Schema::new(schema.into()).unwrap());
    Options { schema, timezone: Some("Europe/Berlin".into()), ..Options::default() }
}

/// The options with these flags, as an answer offers them.
fn answered(options: &Options, flags: &str) -> Options {
    let (mut options, mut words) = (options.clone(), flags.split(' '));
    while let Some(flag) = words.next() {
        let mut value = || words.next().unwrap().replace('\'', "");
        match flag {
            "--columns" => options.columns = value().split(',').map(Into::into).collect(),
            "--date-format" => options.date_format = Some(value()),
            "--decimal-mark" => options.decimal_mark = Some(value()),
            "--delimiter" => options.delimiter = Some(value()),
            "--header-height" => options.header_height = Some(value().parse().unwrap()),
            "--header-row" => options.header_row = Some(value().parse().unwrap()),
            "--keep" => options.keep.push(value()),
            "--last-row" => options.last_row = Some(value().parse().unwrap()),
            "--map" => options.map.push(value()),
            "--skip" => options.skip.push(value()),
            "--take" => options.take.push(value()),
            "--unique" | "--allow-repeated-keys" => options.defaults.unique = Some(flag == "--unique"),
            other => panic!("{other} is unknown"),
        }
    }
    options
}

/// The payloads after an answer, which must be one that the file's only question offers.
#[track_caller]
fn after_answer(file: impl AsRef<[u8]>, options: &Options, flags: &str) -> String {
    let asked = questions(&file, options);
    let is_offered = matches!(&asked[..], [only] if only.answers.iter().any(|answer| answer.options == flags));
    assert!(is_offered, "{flags} for {}\n{}", String::from_utf8_lossy(file.as_ref()), outcome(&file, options));
    outcome(file, &answered(options, flags))
}
