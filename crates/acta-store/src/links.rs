//! Pages of related jobs, for the SQL providers.

use acta_core::interface::{Found, LinkPage, LinkQuery};
use acta_core::model::LinkStatus;
use acta_core::{JobId, Result};

use crate::search::Searchable;

/// A stored link: its position, and the related job's id, status, row and whether it has dependents or children.
pub(crate) type LinkRow = (i64, String, i16, Option<i64>, bool);

/// The position after which a page starts, the last position, the status and the page's size.
pub(crate) fn bounds(query: &LinkQuery) -> (i64, i64, Option<i16>, i64) {
    let size = i64::try_from(query.page_size()).unwrap_or(1);
    (last_position(Some(query.after)), last_position(query.first), query.status.map(LinkStatus::code), size)
}

pub(crate) fn last_position(first: Option<u64>) -> i64 {
    first.and_then(|first| first.try_into().ok()).unwrap_or(i64::MAX)
}

/// Loads the jobs of these links, as far as the byte budget allows.
pub(crate) fn page(db: &mut impl Searchable, query: &LinkQuery, links: Vec<LinkRow>) -> Result<LinkPage> {
    let mut page = LinkPage::default();
    if links.is_empty() {
        return Ok(page);
    }
    let (queues, rows) = (db.queues()?, links.iter().filter_map(|link| link.3).collect::<Vec<_>>());
    let mut jobs = db.load(&rows, query.without_payloads)?.into_iter().peekable();
    for (position, id, status, row, leads_on) in links {
        let job = jobs.next_if(|(_, job)| Some(job.row.cast_signed()) == row);
        let found = job.and_then(|(queue, job)| Some(Found { namespace: queues.get(&queue)?.clone(), job }));
        let link = (position.cast_unsigned(), JobId::trusted(id), LinkStatus::from_code(status), leads_on);
        if page.push(query, link, found) {
            break;
        }
    }
    Ok(page)
}

/// What `doctor` reports for `count` jobs whose links are incomplete. `id` is one of them.
pub(crate) fn missing(place: &str, count: i64, id: &str, fix: &str) -> acta_core::interface::Finding {
    let what = format!("the index of dependencies and children is incomplete for {id} and {} more jobs", count - 1);
    acta_core::interface::Finding::new(place, what, fix)
}
