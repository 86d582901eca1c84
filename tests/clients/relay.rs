//! A job that makes every kind of wait. The previous release runs it too, so it uses only what that offers.

use std::io::Write as _;
use std::time::Duration;

use acta::{Context, Job, JobError};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

const HOUR: Duration = Duration::from_hours(1);

#[derive(Serialize, Deserialize)]
pub(crate) struct Relay(Value);

impl Job for Relay {
    const NAME: &'static str = "relay";
    const QUEUE: &'static str = "plain/q";
}

pub(crate) fn record(event: &str) -> std::io::Result<()> {
    std::fs::File::options().create(true).append(true).open("events")?.write_all(format!("{event}\n").as_bytes())
}

pub(crate) async fn relay(_: Relay, context: Context) -> Result<Value, JobError> {
    // As if a deploy had added this call after the first run.
    let passed = context.fence() > 1 && context.patched("passed").await?;
    context.named("rest").sleep(HOUR).await?;
    let (ahead, mut votes) = (context.patched("ahead").await?, Vec::<Option<Value>>::new());
    for name in ["first", "second"] {
        votes.push(context.named(name).wait_signal("vote", None).await?);
    }
    context.step("count", async || Ok(record("counted").map(|()| 0)?)).await?;
    context.named("recess").sleep(HOUR).await?;
    votes.push(context.named("third").wait_signal("vote", None).await?);
    Ok(json!({ "patched": [passed, ahead], "votes": votes }))
}
