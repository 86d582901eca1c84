//! `buildout claim`

use acta::ops::{ClaimRequest, JobView};
use acta_core::interface::{ClaimOutcome, EmptyClaim, EmptyReason};
use acta_core::{JobId, Label, Namespace, Span};
use anyhow::{Context, Result};

use crate::args::ClaimArgs;
use crate::exit::{CliError, Exit};
use crate::printer::Printer;
use crate::settings::Settings;

pub(crate) async fn claim(settings: &Settings, printer: &mut Printer, args: &ClaimArgs) -> Result<Exit> {
    let namespace = args.queue.the_namespace()?;
    let mut claim = ClaimRequest::new(Label::new("robot", &args.robot)?);
    (claim.count, claim.explain) = (args.count, true);
    claim.lease = args.lease.as_deref().map(str::parse::<Span>).transpose()?;
    claim.expect = args.expect.as_deref().map(JobId::new).transpose()?;
    let claims = settings.open(printer).await?.queue_at(&namespace).claims();
    match claims.claim(&claim).await? {
        ClaimOutcome::Claimed(jobs) => {
            for job in jobs {
                let id = job.identity.id.clone();
                printer.json(&JobView::new(&namespace, job)).with_context(|| {
                    format!("{id} was claimed, but could not be printed; `buildout release` returns it to the queue")
                })?;
            }
            Ok(Exit::Done)
        }
        ClaimOutcome::Nothing(nothing) => {
            let details = claims.details_for(&claim, nothing).await?;
            let suspensions = details.suspensions.iter().map(|suspension| format!("the {suspension}"));
            let causes: Vec<_> = suspensions.chain(details.limits.iter().map(ToString::to_string)).collect();
            let reason = if causes.is_empty() { why(&namespace, nothing) } else { causes.join("; ") };
            printer.complain(&format!("nothing to claim: {reason}"));
            let others: Vec<_> = details.namesakes.iter().map(Namespace::path).collect();
            if !others.is_empty() {
                printer.complain(&format!("hint: did you mean {}?", others.join(" or ")));
            }
            Ok(Exit::Nothing)
        }
        ClaimOutcome::Mismatch { expected, found } => {
            let message = match &found {
                Some(found) => {
                    format!("the next item of {namespace:#} is {found}, not {expected}; neither was claimed")
                }
                None => format!("cannot claim {expected}: {namespace:#} has no claimable item"),
            };
            let hint = format!("`jobs explain {expected}` shows what is ahead of it");
            Err(CliError::new(Exit::ClaimFailure, message).hint(hint).into())
        }
    }
}

/// Describes why a claim returned no jobs.
fn why(namespace: &Namespace, nothing: Option<EmptyClaim>) -> String {
    let Some(EmptyClaim { why, next_at, .. }) = nothing else { return format!("{namespace:#} has no claimable item") };
    let reason = match why {
        EmptyReason::NoSuchQueue => format!("{namespace:#} does not exist"),
        EmptyReason::QueuePaused => format!("{namespace:#} is paused"),
        EmptyReason::Empty => format!("{namespace:#} has no unfinished items"),
        EmptyReason::OtherNames => "all eligible jobs have other job names".into(),
        EmptyReason::Leased => "all eligible jobs are already claimed".into(),
        EmptyReason::Deferred => "all eligible jobs are scheduled for later".into(),
        EmptyReason::Held if next_at.is_some() => "this robot runs a job apart that has lost two leases".into(),
        EmptyReason::Held => {
            "all eligible jobs are paused, waiting for a signal or behind a failed job that holds their lane".into()
        }
    };
    match next_at {
        Some(at) => format!("{reason}; the next job may be ready at {at}"),
        None => reason,
    }
}
