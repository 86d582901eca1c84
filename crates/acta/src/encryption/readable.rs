//! The members of a payload that are copied beside its ciphertext, for limits, schemas and searches.

use std::collections::BTreeMap;

use acta_core::value::envelope::MEMBER;
use acta_core::{Error, Result};
use indexmap::IndexMap;
use serde_json::Value;
use serde_json::value::RawValue;

type Members<'j> = BTreeMap<String, &'j RawValue>;

/// The chosen members of an object.
#[derive(Clone, Debug, Default)]
pub(super) struct Readable {
    is_whole: bool,
    members: IndexMap<String, Self>,
}

impl Readable {
    pub(super) fn add(&mut self, pointer: &str) -> Result<()> {
        let Some(path) = pointer.strip_prefix('/').filter(|path| path.split('/').next() != Some(MEMBER)) else {
            return Err(Error::invalid("readable", pointer, "is not a JSON pointer like /tenant or /customer/region"));
        };
        let names = path.split('/').map(|name| name.replace("~1", "/").replace("~0", "~"));
        names.fold(self, |parent, name| parent.members.entry(name).or_default()).is_whole = true;
        Ok(())
    }

    pub(super) fn pointers(&self) -> Vec<String> {
        let below = |(name, chosen): (&String, &Self)| {
            let name = name.replace('~', "~0").replace('/', "~1");
            let rests = if chosen.is_whole { vec![String::new()] } else { chosen.pointers() };
            rests.into_iter().map(move |rest| format!("/{name}{rest}"))
        };
        self.members.iter().flat_map(below).collect()
    }

    /// The chosen members that `json` has, each as `"name":value`.
    pub(super) fn copies(&self, json: &str) -> Vec<String> {
        if self.members.is_empty() {
            return Vec::new();
        }
        let members: Members<'_> = serde_json::from_str(json).unwrap_or_default();
        let copy = |(name, chosen): (&String, &Self)| {
            let (value, name) = (members.get(name)?.get(), Value::from(name.as_str()));
            if chosen.is_whole {
                return Some(format!("{name}:{value}"));
            }
            let inner = chosen.copies(value);
            (!inner.is_empty()).then(|| format!("{name}:{{{}}}", inner.join(",")))
        };
        self.members.iter().filter_map(copy).collect()
    }
}

/// Whether the object `json` has all these copies.
pub(super) fn contains(json: &str, copies: &Members<'_>) -> bool {
    let Ok(members) = serde_json::from_str::<Members<'_>>(json) else { return false };
    copies.iter().all(|(name, copy)| members.get(name).is_some_and(|value| is_copy(copy.get(), value.get())))
}

/// A database or another language may have respelt a copy.
fn is_copy(copy: &str, value: &str) -> bool {
    fn both<'j, T: serde::Deserialize<'j>>(copy: &'j str, value: &'j str) -> Option<(T, T)> {
        serde_json::from_str(copy).ok().zip(serde_json::from_str(value).ok())
    }
    if let Some((copy, value)) = both::<i128>(copy, value) {
        return copy == value;
    }
    copy == value
        || serde_json::from_str(copy).is_ok_and(|copies| contains(value, &copies))
        || both::<String>(copy, value).is_some_and(|(copy, value)| copy == value)
        || both::<f64>(copy, value).is_some_and(|(copy, value)| copy.total_cmp(&value).is_eq())
        || both::<Vec<&RawValue>>(copy, value).is_some_and(|(copies, values)| {
            copies.len() == values.len()
                && copies.iter().zip(values).all(|(copy, value)| is_copy(copy.get(), value.get()))
        })
}
