//! One module per command. Each converts arguments, calls the library and prints the result.

mod act;
mod activity;
mod attachments;
mod attention;
pub(crate) mod bare_names;
mod buildout;
mod config;
mod confirm;
mod demo;
mod doctor;
mod drain;
mod drains;
mod explain;
mod export;
mod filter;
mod imports;
mod init;
mod lanes;
mod limits;
mod list;
mod logs;
mod migrate;
mod outbox;
mod queues;
mod run;
mod schedules;
mod serve;
mod sessions;
mod show;
mod steps;
mod stream;
mod tokens;
mod transfer;
mod worker;
mod workflow;

use acta::Ledger;
use acta::ops::{Amendment, JobAction, JobView, Queue, QueueSummary, SummaryOptions};
use acta_core::interface::{Action, JobUpdate, Outcome};
use acta_core::{Error, JobId, Json, Name, Namespace, Timestamp};
use anyhow::Result;

use crate::args::{BuildoutCommand, Command, ConfigCommand, JobArgs, JobsCommand};
use crate::exit::{CliError, Exit, exit_of};
use crate::printer::Printer;
use crate::settings::Settings;

/// `bare` are the queues that the command names without their kind.
pub(crate) async fn run(
    settings: &Settings,
    command: Command,
    bare: &[Namespace],
    printer: &mut Printer,
) -> Result<Exit> {
    if let Some((name, server)) = command.needs_ledger().zip(settings.server()) {
        let message = format!("`{name}` needs the ledger itself, and cannot work through the server {}", server.url);
        let hint = "run it on a machine that can open the ledger; --provider overrides a server that is set elsewhere";
        return Err(CliError::new(Exit::Usage, message).hint(hint).into());
    }
    Box::pin(bare_names::refuse_namesakes(settings, &command, bare)).await?;
    match Box::pin(dispatch(settings, command, printer)).await {
        Err(error) => match queue_suggestion(settings, &error).await {
            Some(hint) => Err(CliError::new(Exit::NotFound, error.to_string()).hint(hint).into()),
            None => Err(error),
        },
        done => done,
    }
}

/// For a missing queue: the queues of other kinds with the same name.
async fn queue_suggestion(settings: &Settings, error: &anyhow::Error) -> Option<String> {
    let Error::NotFound { what: "queue", given } = error.downcast_ref()? else { return None };
    settings.open_quietly().await.ok()?.queue(given).ok()?.suggestion().await.ok()?
}

async fn dispatch(settings: &Settings, command: Command, printer: &mut Printer) -> Result<Exit> {
    match command {
        Command::Init(args) => init::init(printer, &args),
        Command::Run(args) => run::run(settings, printer, &args).await,
        Command::Worker(args) => worker::worker(settings, printer, &args).await,
        Command::Serve(args) => serve::serve(settings, printer, &args).await,
        Command::PrivateServer => serve::private_server().await,
        Command::Demo(args) => Box::pin(demo::demo(printer, &args)).await,
        Command::Drain(args) => drain::drain(settings, printer, &args).await,
        Command::Drains { command } => drains::drains(settings, printer, command).await,
        Command::Workers { queue, .. } => activity::workers(settings, printer, &queue).await,
        Command::Alerts => attention::alerts(settings, printer).await,
        Command::Audit { limit } => attention::audit(settings, printer, limit.into()).await,
        Command::Tokens(command) => tokens::tokens(settings, printer, command).await,
        Command::Sessions(command) => sessions::sessions(settings, printer, command).await,
        Command::Schedules(command) => schedules::schedules(settings, printer, command).await,
        Command::Jobs(command) => jobs(settings, printer, *command).await,
        Command::Buildout(command) => buildout(settings, printer, *command).await,
        Command::Imports(command) => imports::imports(settings, printer, command).await,
        Command::Lanes(command) => lanes::lanes(settings, printer, command).await,
        Command::Queues(command) => queues::queues(settings, printer, command).await,
        Command::Limits(command) => limits::limits(settings, printer, command).await,
        Command::Outbox(command) => outbox::outbox(settings, printer, command).await,
        Command::Copy(args) => transfer::copy(settings, printer, &args).await,
        Command::Backup(args) => transfer::backup(settings, printer, &args.path).await,
        Command::Migrate(args) => migrate::migrate(settings, printer, &args).await,
        Command::Doctor => doctor::doctor(settings, printer).await,
        Command::Config(ConfigCommand::Show) => config::show(settings, printer),
        Command::Completions { shell } => config::completions(shell),
        Command::Man { folder } => config::man(printer, &folder),
    }
}

async fn jobs(settings: &Settings, printer: &mut Printer, command: JobsCommand) -> Result<Exit> {
    let (args, action) = match command {
        JobsCommand::Add(args) => return buildout::add_for_worker(settings, printer, &args).await,
        JobsCommand::Import(args) => return buildout::add(settings, printer, &args).await,
        JobsCommand::History(args) => return show::history(settings, printer, &args).await,
        JobsCommand::Steps(args) => return steps::list(settings, printer, &args).await,
        JobsCommand::Fork(args) => return steps::fork(settings, printer, &args).await,
        JobsCommand::List(args) => return list::list(settings, printer, &args).await,
        JobsCommand::Failures(queue) => return attention::failures(settings, printer, &queue).await,
        JobsCommand::Export(args) => return export::export(settings, printer, &args).await,
        JobsCommand::Show(args) => return show::show(settings, printer, &args).await,
        JobsCommand::Logs(args) => return logs::logs(settings, printer, &args).await,
        JobsCommand::Stream(args) => return stream::stream(settings, printer, &args).await,
        JobsCommand::Attachments(args) => return attachments::attachments(settings, printer, &args).await,
        JobsCommand::Explain(args) => return explain::explain(settings, printer, &args).await,
        JobsCommand::Graph(args) => return workflow::graph(settings, printer, &args).await,
        JobsCommand::Children(args) => return workflow::children(settings, printer, &args).await,
        JobsCommand::Patch(args) => return workflow::patch(settings, printer, &args).await,
        JobsCommand::Retry(args) => return workflow::retry(settings, printer, &args).await,
        JobsCommand::Cancel(args) => (args.act, JobAction::Operate(Action::Cancel { force: args.force })),
        JobsCommand::Pause(args) => (args, JobAction::Operate(Action::Pause)),
        JobsCommand::Resume(args) => (args, JobAction::Operate(Action::Resume)),
        JobsCommand::Restart(args) => return act::restart(settings, printer, &args).await,
        JobsCommand::Edit(args) => return act::edit(settings, printer, &args).await,
        JobsCommand::RunNow(args) => (args, JobAction::Operate(Action::Postpone(Timestamp::MIN))),
        JobsCommand::Handle(args) => (args, Amendment::Handle.into()),
        JobsCommand::Reopen(args) => (args, Amendment::Reopen.into()),
        JobsCommand::Erase(args) => return act::erase(settings, printer, &args).await,
        JobsCommand::Signal(args) => {
            let name = Name::new("signal", &args.name)?;
            let key = acta_ops::items::label("idempotency key", args.idempotency_key.as_deref())?;
            (args.act, JobAction::signal(name, Json::new(&args.payload)?, key))
        }
    };
    act::act(settings, printer, &args, action).await
}

async fn buildout(settings: &Settings, printer: &mut Printer, command: BuildoutCommand) -> Result<Exit> {
    match command {
        BuildoutCommand::Add(args) => buildout::add(settings, printer, &args).await,
        BuildoutCommand::List(args) => {
            args.which.queue.the_namespace()?;
            list::list(settings, printer, &args).await
        }
        BuildoutCommand::Claim(args) => buildout::claim(settings, printer, &args).await,
        BuildoutCommand::Start(holder) => buildout::report(settings, printer, &holder, JobUpdate::Started).await,
        BuildoutCommand::Heartbeat(args) => buildout::heartbeat(settings, printer, &args).await,
        BuildoutCommand::Progress(args) => {
            buildout::report(settings, printer, &args.holder, JobUpdate::Progress(args.text)).await
        }
        BuildoutCommand::Attach(args) => buildout::attach(settings, printer, &args).await,
        BuildoutCommand::Complete(args) => {
            let output = args.output.as_deref().map(Json::new).transpose()?;
            buildout::settle(settings, printer, &args.holder, &args.attach, Outcome::Succeeded(output)).await
        }
        BuildoutCommand::Fail(args) => {
            buildout::settle(settings, printer, &args.holder, &args.attach, Outcome::try_from(&args)?).await
        }
        BuildoutCommand::Release(holder) => buildout::settle(settings, printer, &holder, &[], Outcome::Release).await,
    }
}

/// Reports the queues that a listing could not read.
fn unreadable(printer: &Printer, errors: &[Error]) -> Exit {
    for error in errors {
        printer.complain(&format!("error: {error}"));
    }
    errors.first().map_or(Exit::Done, exit_of)
}

/// Opens the ledger and finds a job by its item id, the job id assigned by `run`, or its key. The payload may be missing,
/// so a token need not be allowed to read the job.
async fn find(settings: &Settings, printer: &Printer, job: &JobArgs) -> Result<(Ledger, JobView)> {
    let (queue, ledger) = (job.queue.namespace()?, settings.open(printer).await?);
    let found = ledger.jobs().find_by_id_or_key(&job.text, queue.as_ref()).await?;
    Ok((ledger, found))
}

/// Like [`find`], for a robot, which names its job by id.
async fn find_outline(settings: &Settings, printer: &Printer, text: &str) -> Result<(Ledger, JobView)> {
    JobId::new(text)?;
    let ledger = settings.open(printer).await?;
    let found = ledger.jobs().find_outline(text).await?;
    Ok((ledger, found))
}

async fn summary(queue: &Queue) -> Result<QueueSummary> {
    Ok(queue.summary(SummaryOptions::default()).await?)
}

/// Warns before a queue is created beside one of another kind with the same name.
async fn warn_of_namesakes(printer: &Printer, queue: &Queue) -> Result<()> {
    if !queue.exists().await?
        && let Some(suggestion) = queue.suggestion().await?
    {
        printer.complain(&format!("warning: {:#} is a new queue; {suggestion}", queue.namespace()));
    }
    Ok(())
}
