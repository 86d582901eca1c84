//! Prints on a separate thread, so that output which nobody reads stalls neither jobs nor a shutdown.

use std::io::Write;
use std::sync::OnceLock;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::SeqCst;
use std::sync::mpsc::{Sender, channel};
use std::time::Duration;

/// Lines beyond this backlog are dropped. The job's log still has its output.
const MAX_QUEUED_LINES: usize = 4_096;
const CHECK_INTERVAL: Duration = Duration::from_millis(2);
/// How often a process that was told to stop checks whether its output is printed. That takes about a second in all.
const LAST_CHECKS: u32 = 500;
/// How long a log event waits to be printed.
const LOG_WAIT: Duration = Duration::from_millis(250);

/// The channel closes when the line has been printed.
type Line = (Stream, String, Option<Sender<()>>);

static LINES: OnceLock<Sender<Line>> = OnceLock::new();
static QUEUED: AtomicUsize = AtomicUsize::new(0);

#[derive(Clone, Copy, Debug)]
pub(crate) enum Stream {
    Out,
    Err,
}

pub(crate) fn print(stream: Stream, line: String) {
    enqueue((stream, line, None));
}

fn enqueue(line: Line) {
    if QUEUED.load(SeqCst) < MAX_QUEUED_LINES {
        QUEUED.fetch_add(1, SeqCst);
        let _ = LINES.get_or_init(start).send(line);
    }
}

fn start() -> Sender<Line> {
    let (lines, receiver) = channel();
    std::thread::spawn(move || {
        for (stream, line, printed) in receiver {
            let _ = match stream {
                Stream::Out => writeln!(std::io::stdout().lock(), "{line}"),
                Stream::Err => writeln!(std::io::stderr().lock(), "{line}"),
            };
            QUEUED.fetch_sub(1, SeqCst);
            drop(printed);
        }
    });
    lines
}

/// Waits until everything is printed, but only briefly after a signal to stop.
pub(crate) fn finish() {
    let mut checks = 0;
    while QUEUED.load(SeqCst) > 0 && checks < LAST_CHECKS {
        std::thread::park_timeout(CHECK_INTERVAL);
        checks += u32::from(crate::platform::INTERRUPTED.is_cancelled());
    }
}

/// Takes the log's events, each of which arrives in one write. Unless the output is behind, an event is printed before
/// the process goes on, so that a kill does not lose it.
pub(crate) struct Log(pub(crate) Stream);

impl Write for Log {
    fn write(&mut self, event: &[u8]) -> std::io::Result<usize> {
        let (is_behind, (printed, wait)) = (QUEUED.load(SeqCst) > 0, channel());
        enqueue((self.0, String::from_utf8_lossy(event).trim_end_matches('\n').into(), Some(printed)));
        if !is_behind {
            let _ = wait.recv_timeout(LOG_WAIT);
        }
        Ok(event.len())
    }

    fn flush(&mut self) -> std::io::Result<()> {
        Ok(())
    }
}
