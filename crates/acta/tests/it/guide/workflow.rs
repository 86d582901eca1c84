use acta::{Context, Job, JobError, JobSet, Ledger};

// The work of a sheet's job.
async fn total<Row: Job>(rows: &[Row], context: Context) -> Result<u64, JobError> {
    context.spawn("rows", rows).await?;

    // Frees the worker. The handler runs again when the last child has finished.
    let children = context.named("rows").wait_for_children().await?;
    if children.counts().failed > 0 {
        return Err(JobError::business("rows-failed", "some rows have failed"));
    }
    let (mut results, mut cents) = (children.results(), 0);
    while let Some(row) = results.next().await? {
        cents += row.output::<u64>()?;
    }
    Ok(cents)
}

// The work of a report's job.
async fn describe(context: Context) -> Result<String, JobError> {
    let sheets = context.dependencies().collect().await?;
    Ok(format!("{} cents", sheets[0].output::<u64>()?))
}

async fn submit(ledger: &Ledger, sheet: &impl Job, report: &impl Job) -> acta::Result<()> {
    let jobs = JobSet::new().with(ledger.prepare(sheet).reference("sheet")).with(ledger.prepare(report).after(["sheet"]));
    ledger.enqueue_set(jobs).await?;
    Ok(())
}
