//! The one rule for a cell that can be read in two ways: what the user has stated, else what its column shows, else a
//! question. It decides the decimal mark, and the order of day and month.

/// A cell's value in each of two notations, if it has one there.
pub(crate) type Readings = [Option<String>; 2];

/// Why a cell has no value.
pub(crate) enum Doubt {
    /// It fits neither notation.
    Unreadable,
    /// It fits only the notation that the user has ruled out.
    NotAsStated,
    /// It has these two values, and its column shows no notation, or both.
    Ambiguous(String, String),
    /// Its notation is not the one in which an ambiguous cell above it was read.
    Mixed,
}

/// What the cells of a column have shown so far.
#[derive(Default)]
pub(crate) struct Evidence {
    /// For each notation, whether a cell fits only that.
    shown: [bool; 2],
    is_relied_on: bool,
}

impl Evidence {
    pub(crate) fn is_blank(&self) -> bool {
        self.shown == [false; 2]
    }

    /// The index of the only notation that these columns have shown.
    pub(crate) fn agreed<'e>(columns: impl Iterator<Item = &'e Self>) -> Option<usize> {
        match columns.fold([false; 2], |[one, other], column| [one || column.shown[0], other || column.shown[1]]) {
            [true, false] => Some(0),
            [false, true] => Some(1),
            _ => None,
        }
    }

    pub(crate) fn observe(&mut self, readings: &Readings) {
        match readings {
            [Some(_), None] => self.shown[0] = true,
            [None, Some(_)] => self.shown[1] = true,
            _ => {}
        }
    }

    /// `stated` is the index of the notation that the user has given.
    pub(crate) fn decide(&mut self, mut readings: Readings, stated: Option<usize>) -> Result<String, Doubt> {
        if readings == [None, None] {
            return Err(Doubt::Unreadable);
        } else if let Some(notation) = stated {
            return readings[notation].take().ok_or(Doubt::NotAsStated);
        }
        self.observe(&readings);
        if self.shown == [true; 2] && std::mem::take(&mut self.is_relied_on) {
            return Err(Doubt::Mixed);
        }
        match readings {
            [Some(one), Some(other)] if one != other => {
                if self.shown[0] == self.shown[1] {
                    return Err(Doubt::Ambiguous(one, other));
                }
                self.is_relied_on = true;
                Ok(if self.shown[0] { one } else { other })
            }
            [one, other] => one.or(other).ok_or(Doubt::Unreadable),
        }
    }
}
