#[tokio::test]
async fn a_trial_without_a_payment_ends_with_a_reminder() -> acta::Result<()> {
    let test = acta::testing::TestLedger::new(); // in memory; the test controls its clock
    let worker = acta::Worker::new(test.ledger(), "jobs/trials").handle(|job: Trial, context| trial(job.0, context));
    let pays = test.ledger().enqueue(&Trial(1)).await?.id;
    let forgets = test.ledger().enqueue(&Trial(2)).await?.id;
    assert_eq!(test.enqueued::<Trial>().await?, [Trial(1), Trial(2)]);

    test.skip(&[&worker], DAY * 15).await?;
    test.ledger().signal(&pays, "paid", &900).await?;
    for (id, output) in [(pays, r#""subscribed""#), (forgets, r#""reminded""#)] {
        assert_eq!(test.finish(&[&worker], &id).await?.output.unwrap().as_str(), output);
    }
    Ok(())
}
