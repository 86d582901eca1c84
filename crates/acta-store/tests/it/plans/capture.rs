//! Captures query plans from the server and formats them for snapshots.

use std::fmt::Write;
use std::sync::{Mutex, MutexGuard, Once, PoisonError};

use log::{LevelFilter, Log, Metadata, Record};
use serde_json::{Value, json};

/// Database settings that send every plan to the client as a notice.
pub(crate) const SETTINGS: [&str; 7] = [
    "session_preload_libraries = 'auto_explain'",
    "auto_explain.log_min_duration = 0",
    "auto_explain.log_nested_statements = on",
    "auto_explain.log_format = json",
    "auto_explain.log_settings = on",
    "client_min_messages = log",
    "log_min_messages = fatal",
];

static CAPTURED: Mutex<Vec<String>> = Mutex::new(Vec::new());
static ALONE: Mutex<()> = Mutex::new(());

/// The driver sends notices from all connections to the global logger.
struct Listener;

impl Log for Listener {
    fn enabled(&self, _: &Metadata<'_>) -> bool {
        true
    }

    fn log(&self, record: &Record<'_>) {
        let text = record.args().to_string();
        if let Some((_, plan)) = text.split_once("plan:\n") {
            locked(&CAPTURED).push(plan.to_owned());
        }
    }

    fn flush(&self) {}
}

fn locked<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Installs the listener and gives one test exclusive use of it.
pub(crate) fn alone() -> MutexGuard<'static, ()> {
    static ONCE: Once = Once::new();
    let alone = locked(&ALONE);
    ONCE.call_once(|| {
        log::set_logger(&Listener).unwrap();
        log::set_max_level(LevelFilter::Info);
    });
    alone
}

/// The plans on ledger tables captured since the last call.
pub(crate) fn take() -> Vec<Plan> {
    let captured = std::mem::take(&mut *locked(&CAPTURED));
    let plans = captured.iter().map(|plan| Plan(serde_json::from_str(plan).unwrap()));
    plans.filter(Plan::is_of_the_ledger).collect()
}

/// An operation and the distinct plans of its statements, in order.
pub(crate) struct Verb {
    pub(crate) name: &'static str,
    pub(crate) plans: Vec<Plan>,
}

/// The plan of a statement.
pub(crate) struct Plan(Value);

/// A step of a plan.
pub(crate) struct Node<'p>(&'p Value);

impl Plan {
    /// Enough of the statement's text to identify it.
    pub(crate) fn query(&self) -> String {
        let text = self.0["Query Text"].as_str().unwrap_or_default();
        let one_line = text.split_whitespace().collect::<Vec<_>>().join(" ");
        one_line.chars().take(100).collect()
    }

    /// Visits every step, from the outermost.
    pub(crate) fn walk<'p>(&'p self, visit: &mut impl FnMut(Node<'p>)) {
        fn down<'p>(node: &'p Value, visit: &mut impl FnMut(Node<'p>)) {
            visit(Node(node));
            for child in node["Plans"].as_array().into_iter().flatten() {
                down(child, visit);
            }
        }
        down(&self.0["Plan"], visit);
    }

    /// Whether the plan uses a table outside the system catalogs.
    fn is_of_the_ledger(&self) -> bool {
        let mut is_of_it = false;
        self.walk(&mut |node| {
            is_of_it |= node.text("Relation Name").is_some_and(|name| !name.starts_with("pg_"));
        });
        is_of_it
    }

    /// The nodes that access tables or sort. Joins are omitted, since any strategy is acceptable.
    ///
    /// For a few rows, a bitmap scan and a plain scan of the same index cost almost the same, and the choice depends on
    /// where concurrent transactions left the rows. If the statement's settings allow that choice, both are shown as
    /// plain scans, and a last line says so.
    fn lines(&self) -> Vec<String> {
        let mut lines: Vec<String> = Vec::new();
        self.walk(&mut |node| {
            let is_shown = ["Relation Name", "Index Name"].iter().any(|key| node.text(key).is_some());
            if is_shown || node.kind() == "Sort" {
                lines.push(node.line());
            }
        });
        if self.0["Settings"]["enable_bitmapscan"] == "off" {
            return lines;
        }
        lines.dedup_by(|index, heap| {
            let parts = heap.strip_prefix("Bitmap Heap Scan").zip(index.strip_prefix("Bitmap Index Scan"));
            let Some((table, index)) = parts else { return false };
            *heap = format!("Index Scan{table}{index}");
            true
        });
        if lines.iter().any(|line| line.starts_with("Index")) {
            lines.push("Bitmap scans are allowed".to_owned());
        }
        lines
    }
}

impl<'p> Node<'p> {
    /// The node's value for `key`.
    pub(crate) fn text(&self, key: &str) -> Option<&'p str> {
        self.0[key].as_str()
    }

    /// The node type.
    pub(crate) fn kind(&self) -> &'p str {
        self.text("Node Type").unwrap_or_default()
    }

    /// The step in one line: kind, table, index and condition.
    pub(crate) fn line(&self) -> String {
        let mut line = self.kind().to_owned();
        if let Some(operation) = self.text("Operation") {
            operation.clone_into(&mut line);
        }
        for (word, key) in [("of", "Relation Name"), ("by", "Index Name")] {
            if let Some(name) = self.text(key) {
                write!(line, " {word} {name}").unwrap();
            }
        }
        if let Some(condition) = self.text("Index Cond") {
            write!(line, " {}", without_values(condition)).unwrap();
        }
        line
    }
}

/// A condition whose values and parameters are `?`.
fn without_values(condition: &str) -> String {
    let mut text = String::new();
    let mut letters = condition.chars().peekable();
    let mut is_in_word = false;
    while let Some(letter) = letters.next() {
        match letter {
            '\'' => {
                letters.by_ref().find(|letter| *letter == '\'');
                text.push('?');
            }
            '$' | '0'..='9' if !is_in_word => {
                while letters.next_if(char::is_ascii_digit).is_some() {}
                text.push('?');
            }
            _ => text.push(letter),
        }
        is_in_word = letter.is_ascii_alphanumeric() && !letter.is_ascii_digit()
            || letter == '_'
            || is_in_word && letter.is_ascii_digit();
    }
    text
}

/// The snapshot text, with each statement once per operation.
pub(crate) fn golden(verbs: &[Verb]) -> String {
    let mut golden = String::new();
    for verb in verbs {
        writeln!(golden, "{}", verb.name).unwrap();
        let mut known = Vec::new();
        for plan in &verb.plans {
            let mut text = format!("    {}\n", plan.query());
            for line in plan.lines() {
                writeln!(text, "        {line}").unwrap();
            }
            if !known.contains(&text) {
                golden.push_str(&text);
                known.push(text);
            }
        }
        golden.push('\n');
    }
    golden
}

#[test]
fn a_snapshot_shows_a_bitmap_scan_only_where_it_is_not_allowed() {
    let lines = |plan: &Value, settings| Plan(json!({ "Plan": plan, "Settings": settings })).lines();
    let plain = json!({ "Node Type": "Index Scan", "Relation Name": "t", "Index Name": "i", "Index Cond": "(a = $1)" });
    let index = json!({ "Node Type": "Bitmap Index Scan", "Index Name": "i", "Index Cond": "(a = $1)" });
    let bitmap = json!({ "Node Type": "Bitmap Heap Scan", "Relation Name": "t", "Plans": [index] });

    let scan = "Index Scan of t by i (a = ?)";
    assert_eq!(lines(&plain, json!({})), [scan, "Bitmap scans are allowed"]);
    assert_eq!(lines(&bitmap, json!({})), [scan, "Bitmap scans are allowed"]);
    assert_eq!(lines(&plain, json!({ "enable_bitmapscan": "off" })), [scan]);
    assert_eq!(lines(&bitmap, json!({ "enable_bitmapscan": "off" }))[0], "Bitmap Heap Scan of t");
}
