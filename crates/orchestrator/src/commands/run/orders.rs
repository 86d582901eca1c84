//! Turns OS signals and heartbeat results into stop requests for a run's process.

use acta_core::{Error, JobId};

use crate::printer::Printer;
use crate::robot::{Heartbeat, HeartbeatEvent};
use crate::robot::{Interrupts, Order, Orders, Stop};

pub(super) struct RunOrders<'a> {
    printer: &'a Printer,
    heartbeat: &'a mut Heartbeat,
    interrupts: &'a mut Interrupts,
    lost: Option<Error>,
    /// Whether a signal arrived, even if the process stopped for another reason.
    pub(super) is_interrupted: bool,
}

impl<'a> RunOrders<'a> {
    pub(super) fn new(printer: &'a Printer, heartbeat: &'a mut Heartbeat, interrupts: &'a mut Interrupts) -> Self {
        Self { printer, heartbeat, interrupts, lost: None, is_interrupted: false }
    }

    /// The heartbeat error that reported the lost claim.
    pub(super) fn lost(self, id: &JobId) -> Error {
        self.lost.unwrap_or_else(|| Error::not_found("job", id.as_str()))
    }
}

impl Orders for RunOrders<'_> {
    async fn next(&mut self) -> Order {
        loop {
            tokio::select! {
                event = self.heartbeat.event() => match event {
                    HeartbeatEvent::Failed(error) => self.printer.complain(&format!("warning: heartbeat failed: {error}")),
                    HeartbeatEvent::CancelRequested => {
                        self.printer.complain("cancellation requested; stopping the job");
                        return Order::Stop(Stop::CancelRequested);
                    }
                    HeartbeatEvent::Lost(error) => {
                        self.lost = Some(error);
                        // Another robot may be running the job already.
                        return Order::Kill(Stop::Lost);
                    }
                },
                () = self.interrupts.next() => {
                    if !std::mem::replace(&mut self.is_interrupted, true) {
                        self.printer.complain("interrupted; stopping the job (interrupt again to kill it)");
                    }
                    return Order::Stop(Stop::Interrupted);
                }
            }
        }
    }
}
