//! `outbox`: schema, relay, status and quarantine commands.

use std::sync::Arc;

use acta::outbox::{self, Dialect, Discarded, QuarantineFilter, Quarantined, Relay, Source, TableName};
use acta_core::Timestamp;
use acta_ops::outbox::{OutboxStatus, QuarantinedRow};
use anyhow::Result;
use serde::Serialize;

use super::confirm;
use crate::args::{
    DdlArgs, DiscardArgs, Kind, OutboxCommand, QuarantineArgs, QuarantineCommand, QuarantineListArgs, RelayArgs,
    SourceArgs,
};
use crate::exit::{CliError, Exit};
use crate::printer::Printer;
use crate::robot::Interrupts;
use crate::settings::Settings;

pub(crate) async fn outbox(settings: &Settings, printer: &Printer, command: OutboxCommand) -> Result<Exit> {
    match command {
        OutboxCommand::Ddl(args) => ddl(printer, &args),
        OutboxCommand::Relay(args) => relay(settings, printer, &args).await,
        OutboxCommand::Status(args) => status(printer, &args).await,
        OutboxCommand::Quarantine(QuarantineCommand::List(args)) => list(printer, &args).await,
        OutboxCommand::Quarantine(QuarantineCommand::Requeue(args)) => {
            release(settings, printer, &args.rows, args.payload.as_deref(), false).await
        }
        OutboxCommand::Quarantine(QuarantineCommand::Discard(args)) => {
            release(settings, printer, &args, None, true).await
        }
    }
}

fn ddl(printer: &Printer, args: &DdlArgs) -> Result<Exit> {
    let dialect = match args.kind {
        Kind::Mysql => Dialect::Mysql,
        Kind::Postgres => Dialect::Postgres,
        Kind::Sqlite => Dialect::Sqlite,
    };
    let table = TableName::new(&args.table)?;
    dialect.check(&table)?;
    printer.script(&if args.upgrade { dialect.upgrade(&table) } else { dialect.ddl(&table) })?;
    Ok(Exit::Done)
}

fn open(args: &SourceArgs) -> Result<Vec<Arc<dyn Source>>> {
    let table = TableName::new(&args.table)?;
    args.sources.iter().map(|source| Ok(outbox::open(source, &table)?)).collect()
}

async fn relay(settings: &Settings, printer: &Printer, args: &RelayArgs) -> Result<Exit> {
    let sources = open(&args.sources)?;
    let mut interrupts = Interrupts::listen()?;
    let ledger = settings.open_or_make().await?;
    for source in &sources {
        // Fail fast at startup. The relay retries later errors.
        source.id().await?;
    }
    let relay =
        sources.into_iter().fold(Relay::new(&ledger).hold(args.hold).until_idle(args.until_idle), Relay::source);
    printer.news(if args.until_idle { "relaying until idle" } else { "relaying; press Ctrl-C to stop" });
    relay.run(interrupts.next()).await?;
    printer.news("relay stopped; in-flight rows were delivered");
    Ok(Exit::Done)
}

async fn status(printer: &Printer, args: &SourceArgs) -> Result<Exit> {
    let mut rows = Vec::new();
    for (source, name) in open(args)?.iter().zip(&args.sources) {
        let name = acta_store::redacted(name);
        let status = OutboxStatus::of(&name, source.standing().await?);
        if printer.is_json() {
            printer.json(&status)?;
            continue;
        }
        let waiting = status.pending + status.parked + status.deferred;
        let lag =
            if waiting == 0 { "-".into() } else { format!("{}.{:03} s", status.lag_ms / 1_000, status.lag_ms % 1_000) };
        rows.push(vec![
            name.clone(),
            waiting.to_string(),
            status.pending.to_string(),
            status.parked.to_string(),
            status.deferred.to_string(),
            lag,
            status.quarantined.to_string(),
            or_none(status.relay.as_deref()),
        ]);
    }
    if !printer.is_json() {
        let headings = ["SOURCE", "WAITING", "PENDING", "PARKED", "DEFERRED", "OLDEST", "QUARANTINED", "RELAY"];
        printer.table(&headings, &rows)?;
    }
    Ok(Exit::Done)
}

/// The first matching rows, under any spelling of their queue's name.
async fn matching<T>(
    args: &QuarantineArgs,
    read: impl AsyncFn(&QuarantineFilter) -> acta::Result<Vec<T>>,
    id: fn(&T) -> i64,
) -> Result<Vec<T>> {
    let spellings =
        args.queue.namespace()?.map_or(vec![None], |queue| queue.spellings().into_iter().map(Some).collect());
    let (mut rows, limit) = (Vec::new(), args.limit.into());
    for namespace in spellings {
        rows.extend(
            read(&QuarantineFilter { namespace, lane: args.lane.clone(), ids: args.ids.clone(), after: 0, limit })
                .await?,
        );
    }
    rows.sort_by_key(id);
    rows.truncate(limit);
    Ok(rows)
}

async fn find_quarantined(args: &QuarantineArgs) -> Result<(Arc<dyn Source>, Vec<Quarantined>)> {
    let source = outbox::open(&args.source, &TableName::new(&args.table)?)?;
    let rows = matching(args, async |filter| source.quarantined(filter).await, |row| row.row.id).await?;
    Ok((source, rows))
}

/// JSON output for a discarded row.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct DiscardedOutput<'r> {
    #[serde(flatten)]
    row: QuarantinedRow,
    discarded_at: Timestamp,
    #[serde(skip_serializing_if = "Option::is_none")]
    discarded_by: Option<&'r str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    discarded_because: Option<&'r str>,
}

fn or_none(text: Option<&str>) -> String {
    text.unwrap_or("-").into()
}

fn print(printer: &Printer, rows: &[Quarantined]) -> Result<()> {
    if printer.is_json() {
        return rows.iter().try_for_each(|row| printer.json(&QuarantinedRow::of(row)));
    }
    let row = |of: &Quarantined| {
        vec![
            of.row.id.to_string(),
            of.row.namespace.clone(),
            or_none(of.row.lane.as_deref()),
            of.row.staged_at.to_string(),
            or_none(of.fault.as_deref()),
        ]
    };
    printer.table(&["ROW", "QUEUE", "LANE", "STAGED", "ERROR"], &rows.iter().map(row).collect::<Vec<_>>())
}

fn print_discarded(printer: &Printer, rows: &[Discarded]) -> Result<()> {
    if printer.is_json() {
        return rows.iter().try_for_each(|Discarded { quarantined, discarded_at, why }| {
            printer.json(&DiscardedOutput {
                row: QuarantinedRow::of(quarantined),
                discarded_at: *discarded_at,
                discarded_by: why.actor.as_deref(),
                discarded_because: why.reason.as_deref(),
            })
        });
    }
    let row = |Discarded { quarantined: of, discarded_at, why }: &Discarded| {
        vec![
            of.row.id.to_string(),
            of.row.namespace.clone(),
            or_none(of.row.lane.as_deref()),
            or_none(of.fault.as_deref()),
            discarded_at.to_string(),
            or_none(why.actor.as_deref()),
            or_none(why.reason.as_deref()),
        ]
    };
    let headings = ["ROW", "QUEUE", "LANE", "ERROR", "DISCARDED", "BY", "REASON"];
    printer.table(&headings, &rows.iter().map(row).collect::<Vec<_>>())
}

async fn list(printer: &Printer, args: &QuarantineListArgs) -> Result<Exit> {
    let (count, none) = if args.discarded {
        let source = outbox::open(&args.which.source, &TableName::new(&args.which.table)?)?;
        let rows =
            matching(&args.which, async |filter| source.discarded(filter).await, |row| row.quarantined.row.id).await?;
        if !rows.is_empty() {
            print_discarded(printer, &rows)?;
        }
        (rows.len(), "no matching discarded rows")
    } else {
        let (_, rows) = find_quarantined(&args.which).await?;
        if !rows.is_empty() {
            print(printer, &rows)?;
        }
        (rows.len(), "no matching rows in quarantine")
    };
    if count == 0 {
        printer.complain(none);
    } else if count >= usize::from(args.which.limit) {
        printer.complain(&format!("showing the first {}; raise --limit to see more", args.which.limit));
    }
    Ok(Exit::Done)
}

async fn release(
    settings: &Settings,
    printer: &Printer,
    DiscardArgs { release: args, why }: &DiscardArgs,
    payload: Option<&str>,
    discards: bool,
) -> Result<Exit> {
    let payload = payload.map(acta_core::Json::new).transpose()?;
    let (source, rows) = find_quarantined(&args.which).await?;
    if rows.is_empty() {
        return Err(CliError::new(Exit::NotFound, "no matching rows in quarantine").into());
    }
    if payload.is_some() && rows.len() > 1 {
        return Err(CliError::new(Exit::Usage, "--payload belongs to one row").hint("choose it with --id").into());
    }
    let what = if discards { "discarded" } else { "requeued" };
    if args.dry_run || !args.yes {
        print(printer, &rows)?;
        let count = rows.len();
        if args.dry_run {
            printer.complain(&format!("{count} would be {what}; nothing was changed"));
            return Ok(Exit::Done);
        }
        if !confirm::ask(printer, &format!("{count} would be {what}"), confirm::PASS_YES).await? {
            return Ok(Exit::Done);
        }
    }
    let (ledger, name) = (why.on(&settings.open_or_make().await?)?, acta_store::redacted(&args.which.source));
    let quarantine = ledger.quarantine(&name, &*source);
    let released = match &payload {
        Some(payload) => quarantine.correct(&rows[0], payload).await?,
        None if discards => quarantine.discard(&rows).await?,
        None => quarantine.requeue(&rows).await?,
    };
    printer.complain(&format!("{} {what}", released.done));
    if released.arrived > 0 {
        printer.complain(&format!("{} already in the ledger and removed from the outbox", released.arrived));
    }
    if rows.len() >= usize::from(args.which.limit) {
        printer.complain(&format!(
            "processed the first {}; repeat the command or raise --limit for any others",
            rows.len()
        ));
    }
    Ok(Exit::Done)
}
