//! Expands list parameters, which MySQL cannot bind to a single placeholder.

use mysql_async::Value;

/// Lists are padded to one of these lengths by repeating the last value, to limit the number of prepared statements.
const LENGTHS: [usize; 4] = [1, 10, 100, MAX];
/// Maximum list length. From 1,000 values on, MariaDB may convert the list to a temporary table and scan all rows.
pub(super) const MAX: usize = 900;

/// The value of a numbered placeholder such as `$1`.
#[derive(Clone, Debug)]
pub(super) enum Param {
    One(Value),
    /// A list of up to [`MAX`] values.
    Many(Vec<Value>),
}

pub(super) fn one(value: impl Into<Value>) -> Param {
    Param::One(value.into())
}

pub(super) fn many(ids: &[i64]) -> Param {
    Param::Many(ids.iter().map(|id| Value::from(*id)).collect())
}

pub(super) fn texts<'t>(texts: impl Iterator<Item = &'t str>) -> Param {
    Param::Many(texts.map(Value::from).collect())
}

/// Rewrites numbered placeholders to `?` and returns the statement with its positional values.
pub(super) fn bound(sql: &str, params: &[Param]) -> (String, Vec<Value>) {
    let (mut text, mut values) = (String::new(), Vec::new());
    for (index, part) in sql.split('$').enumerate() {
        let rest = part.trim_start_matches(|letter: char| index > 0 && letter.is_ascii_digit());
        let number: Option<usize> = part[..part.len() - rest.len()].parse().ok();
        match number.and_then(|number| params.get(number.checked_sub(1)?)) {
            Some(Param::One(value)) => {
                text.push('?');
                values.push(value.clone());
            }
            Some(Param::Many(list)) => {
                let all = padded(list);
                text.push_str(&vec!["?"; all.len()].join(", "));
                values.extend(all);
            }
            None => {}
        }
        text.push_str(rest);
    }
    (text, values)
}

fn padded(values: &[Value]) -> Vec<Value> {
    // `IN (NULL)` matches nothing, like an empty list.
    let last = values.last().cloned().unwrap_or(Value::NULL);
    let length = LENGTHS.into_iter().find(|length| *length >= values.len()).unwrap_or(values.len());
    let more = std::iter::repeat_n(last, length - values.len());
    values.iter().cloned().chain(more).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn placeholders_are_bound_and_lists_are_padded() {
        let params = [one("text"), many(&[7, 8]), one(3)];
        let (text, values) = bound("a = $3 AND id IN ($2) AND text = $1 AND b = $3", &params);
        assert_eq!(text, "a = ? AND id IN (?, ?, ?, ?, ?, ?, ?, ?, ?, ?) AND text = ? AND b = ?");
        let ids = [7, 8, 8, 8, 8, 8, 8, 8, 8, 8].map(Value::from);
        let wanted: Vec<Value> = [Value::from(3)].into_iter().chain(ids).chain(["text".into(), 3.into()]).collect();
        assert_eq!(values, wanted);
        assert_eq!(bound("id IN ($1)", &[many(&[])]), ("id IN (?)".into(), vec![Value::NULL]));
        assert_eq!(bound("id IN ($1)", &[many(&[0; 101])]).1.len(), MAX);
        assert_eq!(bound("SELECT 1", &[]), ("SELECT 1".into(), vec![]));
    }
}
