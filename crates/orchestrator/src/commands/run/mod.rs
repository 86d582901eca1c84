//! `run`: enqueue a job, and work on exactly that one until it has ended.

mod robot;

use std::sync::Arc;

use acta::Ledger;
use acta::directed::DirectedWorker;
use acta::ops::{AddRequest, JobSpec, JobView};
use acta_core::model::Dedup;
use acta_core::value::run_id;
use acta_core::{JobId, Label};
use anyhow::Result;

use self::robot::{Ending, Robot};
use crate::args::RunArgs;
use crate::exit::{CliError, Exit, is_broken_pipe};
use crate::jobdef::Jobdef;
use crate::printer::Printer;
use crate::robot::{HEARTBEAT, Interrupts, JobInput, Scratch, robot_name};
use crate::settings::Settings;

pub(crate) async fn run(settings: &Settings, printer: &mut Printer, args: &RunArgs) -> Result<Exit> {
    let jobdef = Jobdef::read(&args.jobdef, "nothing was enqueued")?;
    let (name, queue) = (robot_name(args.robot.as_deref())?, jobdef.home());
    let mut interrupts = Interrupts::listen()?;
    let ledger = settings.open_or_make().await?;
    Scratch::create()?;
    jobdef.secrets()?;
    let job_id = run_id(queue.name(), settings.now(), &mut acta_store::random::system_random()?);
    let id = enqueue(&ledger, &jobdef, &job_id).await?;
    let robot = Arc::new(Robot::new(&ledger, printer, jobdef, name.clone(), id.clone(), args.wait));
    let worker =
        DirectedWorker { queue, robot: name.clone(), size: 1, lease: None, heartbeat: HEARTBEAT, is_listed: false };
    let interrupting = async {
        loop {
            interrupts.next().await;
            robot.interrupt();
        }
    };
    tokio::select! {
        biased;
        () = interrupting => {}
        () = robot.given_up.cancelled() => {}
        ended = worker.run(&ledger, robot.clone(), robot.finished.cancelled()) => ended?,
    }
    let exit = match robot.ending()? {
        Ending::Exit(exit) => exit,
        Ending::InterruptedWait => {
            ledger.acting_as(name.as_str(), Some("interrupted while waiting to run again"))?.cancel(&id).await?;
            Exit::Interrupted
        }
    };
    match print(printer, &ledger.jobs().get(&id).await?) {
        // A broken pipe does not change the exit code.
        Err(error) if !is_broken_pipe(&error) => Err(error),
        _ => Ok(exit),
    }
}

async fn enqueue(ledger: &Ledger, jobdef: &Jobdef, job_id: &str) -> Result<JobId> {
    let definition = jobdef.definition();
    let given = JobInput { job_id: job_id.into(), input: jobdef.input.clone() };
    let mut job = JobSpec::new(given.payload(&ledger.queue_at(&jobdef.home()).config().await?)?);
    job.name = Some(definition.name.clone());
    job.dedup = Some(Dedup { key: Label::new("job id", job_id)?, while_live: false });
    ledger.register(definition).await?;
    let added = ledger.queue_at(&jobdef.home()).add(AddRequest::new(vec![job])).await?.items;
    let first = added.into_iter().next();
    first.map(|added| added.id).ok_or_else(|| CliError::new(Exit::Unavailable, "the ledger returned no id").into())
}

fn print(printer: &Printer, job: &JobView) -> Result<()> {
    if printer.is_json() {
        return printer.json(job);
    }
    let item = job.item();
    let took = item.claimed_at.zip(item.finished_at).map(|(start, end)| end.since_ms(start));
    let took = took.map_or_default(|millis| format!(" in {}", super::show::seconds(millis)));
    printer.line(&format!("{} {}{took}", item.status, item.id))?;
    if let Some(output) = &item.output {
        printer.line(&format!("output {output}"))?;
    }
    if let Some(exception) = &item.exception {
        let kind = format!("{:?}", exception.kind).to_lowercase();
        printer.line(&format!("{kind} exception: {}", exception.message))?;
    }
    Ok(())
}
