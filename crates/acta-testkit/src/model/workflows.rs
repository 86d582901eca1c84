//! The model's steps for dependencies and children.

use acta_core::interface::{Action, Contact, Hold, LaneFilter, LinkQuery, Outcome, Relation, wait_for_children};
use acta_core::model::JobSpec;
use acta_core::{Clock as _, JobId, State, Store, StoreExt as _};

use super::generators::{JobShape, PATHS, Pick};
use super::{jobs_of, new_job, now, picked};
use crate::fixture::{Fixture, namespace};
use crate::invariants::all_jobs;
use crate::workflows::Options as _;

/// A job, its dependencies, and whether it runs always. An odd pick names an earlier item, and an even one an existing job.
pub type LinkedShape = (JobShape, Vec<Pick>, bool);

/// What [`finish`] answers if a job is left.
pub(super) const STRANDED: &str = "stranded";

fn jobs(fixture: &Fixture, path: usize, shapes: &[LinkedShape], existing: &[JobId]) -> Vec<JobSpec> {
    let job = |(index, (shape, picks, always)): (usize, &LinkedShape)| {
        let dependency = |pick: &Pick| match usize::from(*pick) {
            odd if odd % 2 == 1 && index > 0 => Some(JobId::trusted(format!("item{}", odd / 2 % index))),
            _ => (!existing.is_empty()).then(|| picked(existing, pick / 2)),
        };
        let after: Vec<_> = picks.iter().filter_map(dependency).collect();
        // A reference to a duplicate can be refused after numbers were drawn, which PostgreSQL does not take back.
        let shape = JobShape { key: shape.key.filter(|_| index + 1 == shapes.len()), ..shape.clone() };
        let job = new_job(&shape, path, now(fixture)).named(&format!("item{index}"));
        job.with(|job| (job.attributes.always, job.attributes.after) = (*always && !after.is_empty(), after))
    };
    shapes.iter().enumerate().map(job).collect()
}

pub(super) async fn add(fixture: &Fixture, path: usize, shapes: &[LinkedShape]) -> String {
    let existing = jobs_of(fixture.store.as_ref()).await;
    format!("{:?}", fixture.try_link(PATHS[path], jobs(fixture, path, shapes, &existing)).await)
}

/// A claimed job spawns, and usually waits.
pub(super) async fn spawn(fixture: &Fixture, (from, to): (usize, usize), shapes: &[LinkedShape], bits: u8) -> String {
    let Some(parent) = fixture.claim(PATHS[from], "parent", 1).await.pop() else { return String::new() };
    let (id, is_detached) = (&parent.identity.id, bits.is_multiple_of(5));
    let mut existing: Vec<_> = fixture.related(id, Relation::Children).await.into_iter().map(|(id, _)| id).collect();
    if is_detached || bits % 16 == 1 {
        existing = jobs_of(fixture.store.as_ref()).await;
    }
    let children = jobs(fixture, to, shapes, &existing);
    let mut spawn = fixture.spawn_of(&parent, &format!("step {}", bits >> 6), PATHS[to], children).await;
    spawn.detached = is_detached;
    let spawned = fixture.store.spawn(spawn).await;
    let waited = if bits.is_multiple_of(7) {
        None
    } else {
        Some(fixture.settle(PATHS[from], &parent, wait_for_children()).await)
    };
    format!("{id} {spawned:?} {waited:?}")
}

pub(super) async fn describe(store: &dyn Store, id: &JobId) -> String {
    let mut text = format!("{:?}", store.child_counts(id.clone(), None).await);
    for relation in [Relation::Dependencies, Relation::Children, Relation::Dependents] {
        let links = store.links(LinkQuery::new(id.clone(), relation).without_payloads()).await.unwrap().links;
        text.extend(links.iter().map(|link| format!(" {relation:?} {} {} {}", link.id, link.status, link.leads_on)));
    }
    text
}

/// Lifts every pause and hold, and runs all that can run. No job may be left, whatever happened before.
pub(super) async fn finish(fixture: &Fixture) -> String {
    let store = fixture.store.as_ref();
    for _ in 0..200 {
        let (mut is_empty, mut has_moved) = (true, false);
        fixture.pass(3_600);
        for path in PATHS {
            let Ok(lanes) = store.lanes(LaneFilter::all(namespace(path))).await else { continue };
            for lane in lanes.into_iter().filter(|lane| lane.paused).map(|lane| Some(lane.name)).chain([None]) {
                store
                    .hold(Hold { namespace: namespace(path), lane, paused: false, actor: None, reason: None })
                    .await
                    .unwrap();
            }
            has_moved |= store.recover(namespace(path), Contact::unbroken()).await.unwrap() > 0;
            for job in fixture.claim(path, "last", 100).await {
                fixture.settle(path, &job, Outcome::Succeeded(None)).await.unwrap();
                has_moved = true;
            }
        }
        for found in all_jobs(store).await.unwrap() {
            let (job, detail) = (&found.job.standing, &found.job.detail);
            let signal = detail
                .wait
                .clone()
                .filter(|signal| job.state == State::Waiting && !signal.as_str().starts_with("acta."));
            let causes = store.diagnose(found.job.identity.id.clone()).await.unwrap().causes;
            let action = match signal {
                _ if causes.iter().any(|cause| cause.message.contains("; it holds up its lane")) => Some(Action::Skip),
                _ if job.holds_lane() => Some(Action::Skip),
                _ if job.paused => Some(Action::Resume),
                signal => signal.map(|name| Action::Signal { name, payload: acta_core::Json::null() }),
            };
            is_empty &= job.state.is_final();
            // After an outage, each round takes only a second from a silent worker's time to report.
            has_moved |= job.state.is_held() && job.lease_expires_at > Some(fixture.clock.now());
            if let Some(action) = action {
                has_moved |= fixture.act(&found.namespace.to_string(), &found.job.identity.id, action).await.is_ok();
            }
        }
        if is_empty {
            return String::new();
        } else if !has_moved {
            break;
        }
    }
    STRANDED.into()
}
