//! Claiming.
//!
//! A claim skips the rows that other running transactions have taken (`_rivals` in `candidates.sql`). `SKIP LOCKED`
//! alone would lock such a row once the other claim commits, and so delay its settle.

use acta_core::interface::{
    Claim, ClaimAnswer, ClaimOptions, ClaimOutcome, SettleAnswer, Store as _, Wave, cut_short, receipt,
};
use acta_core::{Clock, Error, Name, Result, Span, State};
use tokio_postgres::Row;

use super::codec::get;
use super::connection::Param;
use super::connection::capacity::Call;
use super::session::{Session, params, statement};
use super::settle::SettleParams;
use super::transaction::{with_context, with_rules};
use super::{PostgresStore, codec};

pub(super) type Exchanged = (Vec<Result<SettleAnswer>>, ClaimAnswer);

pub(super) struct ClaimParams<'c> {
    claim: &'c Claim,
    queue: String,
    robot: &'c str,
    count: i32,
    lease: Option<i64>,
    names: Option<Vec<&'c str>>,
    options: &'c ClaimOptions,
    holder: Option<i64>,
    contact: Vec<Option<i64>>,
    horizon: Option<i64>,
    admits: bool,
    now: Option<i64>,
}

impl<'c> ClaimParams<'c> {
    pub(super) fn new(claim: &'c Claim, options: &'c ClaimOptions, admits: bool, now: Option<i64>) -> Self {
        let (count, lease) = (i32::try_from(claim.count).unwrap_or(i32::MAX), claim.lease.map(Span::as_millis));
        let names = claim.names.as_ref().map(|names| names.iter().map(Name::as_str).collect());
        // A claim for an expected job may be undone.
        let next_outlook = options.next_outlook.as_ref().filter(|_| claim.expect.is_none());
        Self {
            claim,
            queue: claim.namespace.to_string(),
            robot: claim.robot.as_str(),
            count,
            lease,
            names,
            options,
            holder: options.holder.map(|holder| codec::packed(holder.record(options.reports_timeouts))),
            contact: codec::contact(&options.contact),
            horizon: next_outlook.map(|next| next.horizon.as_millis()),
            admits,
            now,
        }
    }

    fn params(&self) -> Vec<Param<'_>> {
        params![
            self.queue => TEXT, self.robot => TEXT, self.count => INT4, self.lease => INT8, self.names => TEXT_ARRAY,
            self.options.receipt => TEXT, self.options.reports_timeouts => BOOL, self.holder => INT8,
            self.contact => INT8_ARRAY, self.horizon => INT8, self.admits => BOOL, self.now => INT8,
        ]
        .to_vec()
    }

    /// The parameters for a statement that already has the queue and the time, and admits no arrivals.
    pub(super) fn further_params(&self) -> Vec<Param<'_>> {
        self.params()[1..10].to_vec()
    }

    /// Decodes a claim's rows. An empty claim is a repeat, was cut short, or else is [`receipt::NOT_REPEATED`].
    pub(super) fn result(&self, rows: &[Row]) -> Result<ClaimAnswer> {
        let (of_jobs, remark) = match rows.split_last() {
            Some((last, others)) if get::<Option<i64>>(last, 0)?.is_none() => (others, Some(last)),
            _ => (rows, None),
        };
        let outcome = match (of_jobs, remark) {
            ([], None) => receipt::NOT_REPEATED,
            ([], Some(remark)) => match codec::instant(remark, codec::CLAIMED_AT)? {
                Some(at) => ClaimOutcome::Nothing(Some(cut_short(at))),
                None if get::<Option<&str>>(remark, codec::CLAIMED_ID)?.is_some() => receipt::REPEATED.outcome,
                None => receipt::NOT_REPEATED,
            },
            _ => {
                let mut jobs = codec::claimed(of_jobs, &self.claim.robot)?;
                for job in &mut jobs {
                    job.standing.note_claim(self.options.holder, self.options.reports_timeouts);
                }
                ClaimOutcome::Claimed(codec::in_claim_order(jobs))
            }
        };
        if let Some(next) = &self.options.next_outlook {
            let idle_ms = remark.map(|remark| get::<Option<i64>>(remark, codec::CLAIMED_LEASE)).transpose()?.flatten();
            next.set(idle_ms.map(Span::from_millis).filter(|_| !may_hold_suspect(&outcome)));
        }
        Ok(ClaimAnswer { outcome, trace: None })
    }
}

/// A robot that runs a suspect gets no other job, which only its next claim tells it.
fn may_hold_suspect(outcome: &ClaimOutcome) -> bool {
    matches!(outcome, ClaimOutcome::Claimed(jobs) if jobs.iter().any(|job| job.standing.lost_leases > 0))
}

impl PostgresStore {
    /// Settles a wave, if there is one, and claims.
    pub(super) async fn exchange_jobs(
        &self,
        wave: Option<&Wave>,
        claim: Claim,
        options: &ClaimOptions,
    ) -> Result<Exchanged> {
        wave.map_or(Ok(()), |wave| receipt::check_same_queue(wave, &claim))?;
        let call = if wave.is_some() { Call::Exchange } else { Call::Other };
        let repeats = wave.is_none();
        // Without settlements, the claim alone is the cheaper statement.
        let wave = wave.filter(|wave| !wave.settlements.is_empty());
        let done = match wave.map_or(Ok(()), Wave::check).and_then(|()| claim.check()) {
            Err(error) => self.refuse(&claim.namespace, error).await,
            Ok(()) if repeats => self.in_rounds(&claim, options).await,
            Ok(()) => self.settle_and_claim(call, wave, &claim, options).await,
        };
        let (settled, answer) = match done {
            Err(Error::NotFound { what: "queue", .. }) => {
                return Ok((wave.map_or_default(Wave::no_such_queue), ClaimAnswer::no_such_queue(&claim)));
            }
            // A blocked claim must not hold up results until their leases expire.
            Err(error) if error.is_busy() => {
                let settled = self.settle(wave.ok_or(error)?.clone()).await?;
                let claimed = self.settle_and_claim(call, None, &claim, options).await;
                return Ok((settled, without_denial(or_nothing(claimed.map(|(_, answer)| answer))?)));
            }
            done => done?,
        };
        // Other workers can claim the ready jobs that this call left.
        if settled.iter().flatten().any(|settled| settled.state == State::Ready) {
            self.notifier.notify(&claim.namespace);
        }
        let answer = or_nothing(self.with_reason(answer, claim, options).await)?;
        Ok((settled, if options.denies_repeat { answer } else { without_denial(answer) }))
    }

    /// Repeats a claim that was cut short.
    async fn in_rounds(&self, claim: &Claim, options: &ClaimOptions) -> Result<Exchanged> {
        loop {
            let done = self.settle_and_claim(Call::Other, None, claim, options).await?;
            if !matches!(done.1.outcome, ClaimOutcome::Nothing(Some(empty)) if empty == cut_short(empty.at)) {
                return Ok(done);
            }
        }
    }

    async fn claim_jobs(&self, kind: Call, claim: &Claim, options: &ClaimOptions) -> Result<ClaimAnswer> {
        let (call, family) = (ClaimParams::new(claim, options, true, self.given_now()), Some(claim.namespace.family()));
        call.result(&self.db.all_as(kind, family, statement!("claim"), &call.params()).await?)
    }

    /// Claims, after settling `wave` in the same transaction. Only a trace or an expected id takes more than one round trip.
    async fn settle_and_claim(
        &self,
        kind: Call,
        wave: Option<&Wave>,
        claim: &Claim,
        options: &ClaimOptions,
    ) -> Result<Exchanged> {
        let now = self.given_now();
        if claim.trace || claim.expect.is_some() {
            let mut randoms = self.randoms().await;
            let values = wave.and_then(|wave| randoms.peek(wave.settlements.len(), u64::cast_signed));
            let woken = wave.map(|wave| &wave.namespace);
            let (clock, wave, claim) = (self.clock.clone(), wave.cloned(), claim.clone());
            let options = options.clone();
            let ((settled, used), claimed) = self
                .write(move |session| {
                    let settle =
                        wave.as_ref().map(|wave| SettleParams::new(wave, values.clone(), now, true)).transpose()?;
                    let settled = settle
                        .map(|settle| settle.results(&session.all(statement!("settle"), &settle.params())?))
                        .transpose()?;
                    Ok((
                        settled.unwrap_or_default(),
                        claim_inspected(
                            session,
                            clock.as_deref(),
                            &ClaimParams::new(&claim, &options, false, now),
                            wave.is_none(),
                        )?,
                    ))
                })
                .await?;
            randoms.take(used);
            woken.inspect(|queue| self.notifier.wake_local(queue));
            return Ok((settled, claimed));
        }
        let Some(wave) = wave else { return Ok((Vec::new(), self.claim_jobs(kind, claim, options).await?)) };
        let call = ClaimParams::new(claim, options, false, now);
        let (settled, rows) = self.settle_wave(wave, &call.further_params()).await?;
        if self.must_wake_after(&rows)? {
            self.notifier.wake_local(&claim.namespace);
        }
        Ok((settled, call.result(&rows)?))
    }

    /// Adds the reason to an empty claim, if it was requested.
    ///
    /// Most claims succeed, so the reason is a separate query. If that finds a candidate, the claim is repeated: another
    /// transaction may have had the row locked, a limit may have room again, or a job may have arrived for its lane.
    async fn with_reason(&self, mut answer: ClaimAnswer, claim: Claim, options: &ClaimOptions) -> Result<ClaimAnswer> {
        const TRIES: usize = 3;
        if !claim.why {
            if matches!(answer.outcome, ClaimOutcome::Nothing(Some(empty)) if empty == cut_short(empty.at)) {
                answer.outcome = receipt::NOT_REPEATED;
            }
            return Ok(answer);
        }
        for _ in 0..TRIES {
            if answer.outcome != receipt::NOT_REPEATED {
                return Ok(answer);
            }
            let (asked, clock) = (claim.clone(), self.clock.clone());
            let found = self.read_rows(move |session| {
                let queue: &[Param<'_>] = params![asked.namespace.to_string() => TEXT];
                let [arrivals, mut context] =
                    session.together([(statement!("queue_has_arrivals"), queue), (statement!("context"), queue)])?;
                with_context(session, clock.as_deref(), &asked.namespace, context.pop(), |rules| {
                    Ok((get(&arrivals[0], 0)? || rules.is_candidate_there(&asked)?, rules.why_nothing(&asked)?))
                })
            });
            match found.await? {
                None => return Ok(ClaimAnswer::no_such_queue(&claim)),
                Some((true, _)) => answer = self.claim_jobs(Call::Exchange, &claim, options).await?,
                Some((false, why)) => answer.outcome = ClaimOutcome::Nothing(Some(why)),
            }
        }
        Ok(answer)
    }
}

/// The answer for a caller that has not asked for [`receipt::NOT_REPEATED`].
fn without_denial(answer: ClaimAnswer) -> ClaimAnswer {
    if answer.outcome == receipt::NOT_REPEATED {
        ClaimAnswer { outcome: ClaimOutcome::Nothing(None), ..answer }
    } else {
        answer
    }
}

/// Turns a repeated claim's lock timeout into an empty claim, as if other transactions had locked all candidates.
fn or_nothing(claimed: Result<ClaimAnswer>) -> Result<ClaimAnswer> {
    match claimed {
        Err(error) if error.is_busy() => Ok(ClaimAnswer { outcome: ClaimOutcome::Nothing(None), trace: None }),
        claimed => claimed,
    }
}

/// A claim that is traced, or that is undone unless it takes the expected job.
fn claim_inspected(
    session: &Session,
    clock: Option<&dyn Clock>,
    call: &ClaimParams<'_>,
    admits: bool,
) -> Result<ClaimAnswer> {
    let claim = call.claim;
    let Some((ns, _)) = session.namespace(&claim.namespace)? else { return Ok(ClaimAnswer::no_such_queue(claim)) };
    let recovery = params![call.queue => TEXT, admits => BOOL, call.now => INT8, call.contact => INT8_ARRAY];
    let recovered: Vec<i64> = get(&session.one(statement!("recover"), recovery)?, 0)?;
    let recovered: Vec<u64> = recovered.into_iter().map(i64::cast_unsigned).collect();
    let recovered = with_rules(session, clock, &claim.namespace, |rules| rules.states(&recovered))?.unwrap_or_default();
    // Serialise these claims: one that will be undone must not hide the head from a claim that expects that job.
    session.all(statement!("lock_claims"), params![ns => INT4])?;
    session.command("SAVEPOINT claim");
    let mut outcome = call.result(&session.all(statement!("claim"), &call.params())?)?.outcome;
    let found =
        if let ClaimOutcome::Claimed(jobs) = &outcome { jobs.first().map(|job| job.identity.id.clone()) } else { None };
    let is_cut_short = matches!(outcome, ClaimOutcome::Nothing(Some(empty)) if empty == cut_short(empty.at));
    if let Some(expected) = claim.expect.clone().filter(|_| claim.expect != found && !is_cut_short) {
        if found.is_some() {
            session.command("ROLLBACK TO claim");
            // The rollback also undid the recovery of other queues, and the tidying of the gate.
            session.all(
                statement!("tidy_gate"),
                params![call.queue => TEXT, call.now => INT8, call.contact => INT8_ARRAY],
            )?;
        }
        outcome = ClaimOutcome::Mismatch { expected, found };
    }
    let trace = with_rules(session, clock, &claim.namespace, |rules| {
        claim.trace.then(|| rules.trace(recovered, claim, &outcome)).transpose()
    })?;
    Ok(ClaimAnswer { outcome, trace: trace.flatten() })
}
