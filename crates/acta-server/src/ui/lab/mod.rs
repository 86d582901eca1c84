//! The lab: guided tours of the real engine and relay.
//!
//! The server keeps no state for it. A URL names a step of a tour and the reader's moves since, and each request
//! replays them in a sandbox of its own.

mod board;
mod delivery;
mod flows;
mod limits;
mod moves;
mod relay_steps;
mod replay;
mod sandbox;
mod scan;
mod shop;
mod tours;
mod workers;

use std::sync::Arc;

use askama::Template;
use axum::Router;
use axum::routing::get;
use serde::Deserialize;

use super::assets::{self, Assets, embed};
use super::page::{Page, Rendered, render};
use crate::app::App;
use crate::extract::Params;
use crate::problem::Problem;
use board::Board;
use moves::Move;
use tours::{Step, TOURS, Topic, Tour};

const MAX_MOVES: usize = 150;
const ASSETS: Assets = embed!["lab/lab.css", "lab/lab.js", "lab/motion.js", "lab/reveal.js"];

/// Routes under `/ui/lab`, open to every caller who may read.
pub(super) fn router() -> Router<Arc<App>> {
    TOURS.iter().fold(assets::router(ASSETS), |router, tour| {
        router.route(&format!("/ui/lab{}", tour.path), get(move |page, params| show(tour, page, params)))
    })
}

#[derive(Deserialize)]
struct Position {
    /// The step number, from 1. Step 0 is an empty board.
    step: Option<usize>,
    #[serde(default)]
    moves: String,
    /// The move of the button that was pressed.
    #[serde(default)]
    then: String,
}

#[derive(Template)]
#[template(path = "lab/page.html")]
struct LabPage {
    page: Page,
    tour: &'static Tour,
    step: usize,
    moves: String,
    board: Board,
}

impl LabPage {
    /// The step that the board shows, unless the reader has left the tour.
    fn lesson(&self) -> Option<&Step> {
        self.tour.steps.get(self.step.checked_sub(1)?).filter(|_| self.moves.is_empty())
    }

    fn moves_after_undo(&self) -> &str {
        self.moves.rsplit_once('.').map_or("", |(earlier, _)| earlier)
    }

    fn next_tour(&self) -> Option<&Tour> {
        TOURS.iter().skip_while(|tour| tour.topic != self.tour.topic).nth(1)
    }
}

async fn show(tour: &'static Tour, page: Page, params: Params) -> Rendered {
    let Position { step, moves, then } = params.parse()?;
    let step = step.unwrap_or(1);
    if step > tour.steps.len() {
        return Err(Problem::invalid("step", format!("step must be between 0 and {}", tour.steps.len())));
    }
    let moves = format!("{moves}.{then}").trim_matches('.').to_owned();
    let parsed = Move::parse_all(tour, &moves)?;
    if parsed.len() > MAX_MOVES {
        return Err(Problem::invalid(
            "moves",
            format!("the lab allows {MAX_MOVES} moves; undo one or clear the board"),
        ));
    }
    let board = replay::replay(tour, step, parsed).await?;
    render(&LabPage { page, tour, step, moves, board })
}
