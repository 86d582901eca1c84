//! The drawing of a workflow on a job's page: dependencies and parents on the left, and what follows them on the right.

use std::collections::HashMap;
use std::ops::Range;

use acta::ops::{ChildCounts, Graph, GraphNode};
use acta_core::{JobId, Namespace, State, Timestamp};

use super::format::{MillisExt, job_title};

pub(super) const WIDTH: u64 = 184;
const HEIGHT: u64 = 52;
/// The height that the counts of a parent's children add.
const BAR_HEIGHT: u64 = 34;
const GAP: (u64, u64) = (48, 12);
const MARGIN: u64 = 8;
const BAR_WIDTH: u64 = WIDTH - 24;
/// How many narrow characters fit on a line.
const MAX_CHARS: usize = 22;

pub(super) struct Drawing {
    pub(super) width: u64,
    pub(super) height: u64,
    pub(super) boxes: Vec<JobBox>,
    /// Each line's SVG path, and whether the line leads to a child.
    pub(super) lines: Vec<(String, bool)>,
    pub(super) is_truncated: bool,
    /// Whether a retry could restart something.
    pub(super) has_failures: bool,
}

pub(super) struct JobBox {
    pub(super) node: GraphNode,
    pub(super) x: u64,
    pub(super) y: u64,
    pub(super) height: u64,
    /// The job's parent and dependencies, described in words.
    pub(super) origins: String,
}

impl Drawing {
    /// `None` for a job that is in no workflow.
    pub(super) fn new(
        Graph { nodes, edges, truncated, .. }: Graph,
        focus: &JobId,
        titles: &HashMap<JobId, String>,
    ) -> Option<Self> {
        if edges.is_empty() && nodes.iter().all(|node| node.children.is_none()) {
            return None;
        }
        let is_failure = |node: &GraphNode| {
            node.state == Some(State::Failed)
                || node.is_cancelled_by_dependency
                || node.children.is_some_and(|children| children.failed > 0)
                || (node.state == Some(State::Cancelled) && node.id == *focus)
        };
        let has_failures = nodes.iter().any(is_failure);
        // A job needs no title if no other job has its name.
        let is_ambiguous = |node: &GraphNode| nodes.iter().filter(|other| other.name == node.name).nth(1).is_some();
        let titles: Vec<_> = nodes
            .iter()
            .map(|node| titles.get(&node.id).filter(|_| node.name.is_none() || is_ambiguous(node)))
            .collect();
        let (mut boxes, mut bottoms) = (Vec::<JobBox>::new(), HashMap::<u64, u64>::new());
        // Every edge leads to a later node, so a node's predecessors are already placed.
        for (mut node, title) in nodes.into_iter().zip(titles) {
            node.label = node.label.or(title.cloned());
            let before = edges.iter().filter(|edge| edge.to == node.id);
            let before: Vec<_> = before
                .filter_map(|edge| Some((boxes.iter().find(|of| of.node.id == edge.from)?, edge.child)))
                .collect();
            let x = before.iter().map(|(of, _)| of.x + WIDTH + GAP.0).max().unwrap_or(MARGIN);
            let bottom = bottoms.entry(x).or_insert(MARGIN);
            let y = before.iter().map(|(of, _)| of.y).min().unwrap_or(0).max(*bottom);
            let height = HEIGHT + if node.children.is_some() { BAR_HEIGHT } else { 0 };
            *bottom = y + height + GAP.1;
            let words = |(of, is_child): &(&JobBox, bool)| {
                format!(", {} {}", if *is_child { "child of" } else { "after" }, of.title())
            };
            let origins = before.iter().map(words).collect();
            boxes.push(JobBox { node, x, y, height, origins });
        }
        let find = |id: &JobId| boxes.iter().find(|of| of.node.id == *id);
        let line = |from: &JobBox, to: &JobBox| {
            let (start, y, end, to_y) = (from.x + WIDTH, from.y + HEIGHT / 2, to.x, to.y + HEIGHT / 2);
            let bend = end.saturating_sub(GAP.0);
            let curve = |x: u64, y, to_y| format!("C{0} {y} {0} {to_y} {1} {to_y}", x + GAP.0 / 2, x + GAP.0);
            if bend <= start {
                return format!("M{start} {y}{}", curve(bend, y, to_y));
            }
            // A line that skips a column passes above the row.
            let above = from.y - GAP.1 / 2;
            format!("M{start} {y}{}H{bend}{}", curve(start, y, above), curve(bend, above, to_y))
        };
        let lines =
            edges.iter().filter_map(|edge| Some((line(find(&edge.from)?, find(&edge.to)?), edge.child))).collect();
        let width = boxes.iter().map(|of| of.x + WIDTH + MARGIN).max()?;
        let height = boxes.iter().map(|of| of.y + of.height + MARGIN).max()?;
        Some(Self { width, height, boxes, lines, is_truncated: truncated, has_failures })
    }
}

impl JobBox {
    pub(super) fn title(&self) -> String {
        let GraphNode { id, name, label, .. } = &self.node;
        label.clone().or_else(|| name.as_ref().map(ToString::to_string)).unwrap_or_else(|| job_title(id, None))
    }

    pub(super) fn state(&self) -> &'static str {
        self.node.state.map_or("not available", State::word)
    }

    pub(super) fn tone(&self) -> &'static str {
        self.node.state.map_or("neutral", State::word)
    }

    /// The text beside the state: how long the job ran, and its queue if that differs from `own`. Clipped to fit.
    pub(super) fn facts(&self, run: Option<Range<Timestamp>>, own: &Namespace) -> String {
        let queue = self.node.queue.as_ref().filter(|queue| *queue != own).map(|queue| queue.name().to_string());
        let facts = run.map(|run| run.end.since_ms(run.start).duration()).into_iter().chain(queue);
        let text = facts.flat_map(|fact| [" · ".to_owned(), fact]).collect::<String>();
        clipped(&text, MAX_CHARS + 4 - self.state().len())
    }

    pub(super) fn short_title(&self) -> String {
        clipped(&self.title(), MAX_CHARS)
    }

    /// The parts of the progress bar: each with its tone, start and width. Even one failure among many is visible.
    pub(super) fn segments(counts: &ChildCounts) -> Vec<(&'static str, u64, u64)> {
        let parts = [
            ("failed", counts.failed),
            ("cancelled", counts.cancelled + counts.missing),
            ("succeeded", counts.succeeded),
        ];
        let (mut start, mut done) = (0, 0);
        let segment = |(tone, count): (&'static str, u64)| {
            done += count;
            let end = (done * BAR_WIDTH / counts.total()).max(start + 3).min(BAR_WIDTH);
            (tone, start, end - std::mem::replace(&mut start, end))
        };
        parts.into_iter().filter(|(_, count)| *count > 0).map(segment).collect()
    }
}

fn clipped(text: &str, most: usize) -> String {
    // In tenths of a narrow character.
    let width = |letter: char| match letter {
        'M' | 'W' | 'm' | 'w' | '@' | '%' | '\u{250}'.. => 20,
        _ if letter.is_uppercase() => 13,
        _ => 10,
    };
    if text.chars().map(width).sum::<usize>() <= most * 10 {
        return text.into();
    }
    let mut used = width('…');
    let fits = |letter: &char| {
        used += width(*letter);
        used <= most * 10
    };
    text.chars().take_while(fits).chain(['…']).collect()
}
