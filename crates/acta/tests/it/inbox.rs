//! Signals that a handler takes without waiting, and those that it leaves unread.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use acta::ops::{JobAction, Restart};
use acta::{Context, JobError, Ledger, State, Worker};
use acta_core::JobId;
use serde_json::{Value, json};

use crate::common::{Bench, Order, drain};

on_every_store! {
    each_take_gets_the_signals_that_have_arrived_and_a_replay_gets_the_same,
    a_wait_and_a_take_never_get_the_same_signal,
    a_take_gets_the_signal_of_a_wait_that_a_deploy_has_removed,
    a_signal_that_has_woken_a_cancelled_job_is_unread,
    a_restart_from_a_take_discards_its_signals,
    the_loser_of_a_race_leaves_its_signal_to_the_next_wait,
    a_dropped_take_leaves_its_signals_unread,
    a_run_that_waits_for_a_call_whose_signals_were_returned_fails,
    the_next_try_of_a_step_gets_the_signals_of_its_dropped_take,
    a_step_that_fails_for_good_leaves_the_signals_of_its_dropped_take,
    a_replay_that_drops_a_take_does_not_return_the_signals_that_were_used,
    a_patch_after_a_skipped_take_is_new,
}

fn worker(bench: &Bench) -> Worker {
    Worker::new(&bench.direct, "orders")
}

async fn add(bench: &Bench) -> JobId {
    bench.direct.prepare(&Order::new(1)).max_attempts(1).enqueue().await.unwrap().id
}

async fn say(bench: &Bench, id: &JobId, numbers: impl IntoIterator<Item = u32>) {
    for number in numbers {
        bench.direct.signal(id, "say", &number).await.unwrap();
    }
}

async fn take(context: &Context) -> Result<Vec<u32>, JobError> {
    context.named("inbox").take_signals("say").await
}

async fn wait(context: &Context) -> Result<Option<u32>, JobError> {
    context.named("next").wait_signal("say", None).await
}

async fn rest(context: &Context) -> Result<(), JobError> {
    context.named("rest").sleep(Duration::from_mins(1)).await
}

async fn output(bench: &Bench, id: &JobId) -> Value {
    serde_json::from_str(bench.item(id).await.output.unwrap().as_str()).unwrap()
}

async fn unread(bench: &Bench, id: &JobId) -> Value {
    json!(bench.direct.jobs().unread_signals(id).await.unwrap())
}

async fn each_take_gets_the_signals_that_have_arrived_and_a_replay_gets_the_same(bench: Bench) {
    let handler = async |_: Order, context: Context| {
        let (first, second) = (take(&context).await?, take(&context).await?);
        rest(&context).await?;
        Ok::<_, JobError>([first, second, take(&context).await?])
    };
    let id = add(&bench).await;
    say(&bench, &id, [1]).await;
    bench.direct.signal(&id, "other", &"late").await.unwrap();
    say(&bench, &id, [2]).await;
    drain(worker(&bench).handle(handler)).await;
    say(&bench, &id, [3]).await;
    bench.pass(61);
    drain(worker(&bench).handle(handler)).await;
    assert_eq!(output(&bench, &id).await, json!([[1, 2], [], [3]]));
    assert_eq!(unread(&bench, &id).await, json!([{ "name": "other", "payload": "late" }]));
}

async fn a_wait_and_a_take_never_get_the_same_signal(bench: Bench) {
    let handler = async |_: Order, context: Context| {
        Ok::<_, JobError>((wait(&context).await?, take(&context).await?, wait(&context).await?, take(&context).await?))
    };
    let id = add(&bench).await;
    for numbers in [&[][..], &[1, 2, 3], &[4, 5]] {
        say(&bench, &id, numbers.iter().copied()).await;
        drain(worker(&bench).handle(handler)).await;
    }
    assert_eq!(output(&bench, &id).await, json!([1, [2, 3], 4, [5]]));
    assert_eq!(unread(&bench, &id).await, json!([]));
}

async fn a_take_gets_the_signal_of_a_wait_that_a_deploy_has_removed(bench: Bench) {
    let id = add(&bench).await;
    drain(worker(&bench).handle(async |_: Order, context: Context| wait(&context).await)).await;
    say(&bench, &id, [1, 2]).await;
    bench.direct.signal(&id, "other", &3).await.unwrap();
    drain(worker(&bench).handle(async |_: Order, context: Context| {
        // This take leaves the signal that has woken the job free.
        let other = context.named("other").take_signals::<u32>("other").await?;
        Ok::<_, JobError>([other, take(&context).await?, take(&context).await?])
    }))
    .await;
    assert_eq!(output(&bench, &id).await, json!([[3], [1, 2], []]));
}

async fn a_signal_that_has_woken_a_cancelled_job_is_unread(bench: Bench) {
    let id = add(&bench).await;
    drain(worker(&bench).handle(async |_: Order, context: Context| wait(&context).await)).await;
    say(&bench, &id, [1, 2]).await;
    bench.direct.cancel(&id).await.unwrap();
    assert_eq!(unread(&bench, &id).await, json!([{ "name": "say", "payload": 1 }, { "name": "say", "payload": 2 }]));
}

async fn a_restart_from_a_take_discards_its_signals(bench: Bench) {
    let handler = async |_: Order, context: Context| {
        let first = take(&context).await?;
        rest(&context).await?;
        let second = take(&context).await?;
        if second.contains(&2) { Err(JobError::system("not this one")) } else { Ok([first, second]) }
    };
    let id = add(&bench).await;
    for numbers in [&[1][..], &[2, 3]] {
        say(&bench, &id, numbers.iter().copied()).await;
        drain(worker(&bench).handle(handler)).await;
        bench.pass(61);
    }
    assert_eq!(bench.state(&id).await, State::Failed);
    bench.direct.jobs().apply(&id, JobAction::restart(Restart::default().from_step("inbox#2"))).await.unwrap();
    say(&bench, &id, [4]).await;
    drain(worker(&bench).handle(handler)).await;
    assert_eq!(output(&bench, &id).await, json!([[1], [4]]));
}

async fn a_patch_after_a_skipped_take_is_new(bench: Bench) {
    let id = add(&bench).await;
    say(&bench, &id, [1]).await;
    drain(worker(&bench).handle(async |_: Order, context: Context| {
        context.step("turn", async || take(&context).await).await?;
        Err::<(), _>(JobError::system("needs a patch"))
    }))
    .await;
    bench.direct.jobs().apply(&id, JobAction::restart(Restart::default())).await.unwrap();
    drain(worker(&bench).handle(async |_: Order, context: Context| {
        Ok::<_, JobError>((context.step("turn", async || take(&context).await).await?, context.patched("new").await?))
    }))
    .await;
    assert_eq!(output(&bench, &id).await, json!([[1], true]));
}

async fn the_loser_of_a_race_leaves_its_signal_to_the_next_wait(bench: Bench) {
    let handler = async |_: Order, context: Context| {
        let mut got = Vec::new();
        while !got.contains(&0) {
            let other = context.named("other").wait_signal("other", None);
            got.extend(tokio::select! { number = wait(&context) => number?, number = other => number? });
        }
        Ok::<_, JobError>(got)
    };
    let id = add(&bench).await;
    for number in 1..=5 {
        say(&bench, &id, [number]).await;
        bench.direct.signal(&id, "other", &(number + 10)).await.unwrap();
    }
    drain(worker(&bench).handle(handler)).await;
    say(&bench, &id, [0]).await;
    drain(worker(&bench).handle(handler)).await;
    let got: Vec<u32> = serde_json::from_value(output(&bench, &id).await).unwrap();
    let (said, other): (Vec<_>, Vec<_>) = got.into_iter().partition(|number| *number < 10);
    assert_eq!((said, other), (vec![1, 2, 3, 4, 5, 0], vec![11, 12, 13, 14, 15]));
}

/// Begins a take, and drops it without a further poll once the ledger has bound its signals.
async fn drop_take(ledger: &Ledger, context: &Context) {
    let mut taking = Box::pin(take(context));
    // It yields a few times before it asks. Nothing else runs on this thread in between.
    for _ in 0..4 {
        assert!(futures_util::poll!(&mut taking).is_pending());
    }
    while !ledger.jobs().unread_signals(context.id()).await.unwrap().is_empty() {
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

async fn a_dropped_take_leaves_its_signals_unread(bench: Bench) {
    let (id, ledger) = (add(&bench).await, bench.direct.clone());
    say(&bench, &id, [1, 2]).await;
    drain(worker(&bench).handle(move |_: Order, context: Context| {
        let ledger = ledger.clone();
        async move {
            drop_take(&ledger, &context).await;
            ledger.signal(context.id(), "say", &3).await?;
            Ok::<_, JobError>(())
        }
    }))
    .await;
    let payloads = bench.direct.jobs().unread_signals(&id).await.unwrap().into_iter().map(|signal| signal.payload);
    assert_eq!((bench.state(&id).await, json!(Vec::from_iter(payloads))), (State::Succeeded, json!([1, 2, 3])));
}

async fn a_run_that_waits_for_a_call_whose_signals_were_returned_fails(bench: Bench) {
    let (id, ledger) = (add(&bench).await, bench.direct.clone());
    say(&bench, &id, [1]).await;
    drain(worker(&bench).handle(move |_: Order, context: Context| {
        let ledger = ledger.clone();
        async move {
            drop_take(&ledger, &context).await;
            rest(&context).await
        }
    }))
    .await;
    bench.pass(61);
    drain(worker(&bench).handle(async |_: Order, context: Context| take(&context).await)).await;
    assert_eq!(bench.item(&id).await.exception.unwrap().code.as_deref(), Some("step-abandoned"));
    assert_eq!(unread(&bench, &id).await, json!([{ "name": "say", "payload": 1 }]));
}

async fn the_next_try_of_a_step_gets_the_signals_of_its_dropped_take(bench: Bench) {
    let (id, ledger) = (add(&bench).await, bench.direct.clone());
    say(&bench, &id, [1]).await;
    drain(worker(&bench).handle(move |_: Order, context: Context| {
        let (ledger, is_first) = (ledger.clone(), AtomicBool::new(true));
        async move {
            let turn = || async {
                if is_first.swap(false, Ordering::SeqCst) {
                    drop_take(&ledger, &context).await;
                    return Err(JobError::system("not yet"));
                }
                take(&context).await
            };
            context.prepare_step("turn").max_attempts(2).run(turn).await
        }
    }))
    .await;
    assert_eq!((output(&bench, &id).await, unread(&bench, &id).await), (json!([1]), json!([])));
}

async fn a_step_that_fails_for_good_leaves_the_signals_of_its_dropped_take(bench: Bench) {
    let (id, ledger) = (add(&bench).await, bench.direct.clone());
    say(&bench, &id, [1]).await;
    drain(worker(&bench).handle(move |_: Order, context: Context| {
        let ledger = ledger.clone();
        async move {
            let turn = async || {
                drop_take(&ledger, &context).await;
                Err::<(), _>(JobError::system("broken"))
            };
            assert!(context.step("turn", turn).await.is_err());
            take(&context).await
        }
    }))
    .await;
    assert_eq!(output(&bench, &id).await, json!([1]));
}

async fn a_replay_that_drops_a_take_does_not_return_the_signals_that_were_used(bench: Bench) {
    let handler = async |_: Order, context: Context| {
        // After a race, every wait yields once, so a later run can drop the take.
        tokio::select! { biased; _ = context.named("lost").wait_signal::<()>("never", None) => {}, () = std::future::ready(()) => {} }
        context.step("before", async || Ok(())).await?;
        let taken = if context.fence() == 1 {
            take(&context).await?
        } else {
            tokio::select! { biased; taken = take(&context) => taken?, () = std::future::ready(()) => Vec::new() }
        };
        let used = context.step("use", async || Ok(taken)).await?;
        rest(&context).await?;
        Ok::<_, JobError>([used, context.named("later").take_signals("say").await?])
    };
    let id = add(&bench).await;
    say(&bench, &id, [1]).await;
    for _ in 0..2 {
        drain(worker(&bench).handle(handler)).await;
        bench.pass(61);
    }
    assert_eq!(output(&bench, &id).await, json!([[1], []]));
}
