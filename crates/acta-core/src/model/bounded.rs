//! Deserializers that reject a list or map as soon as it is too long. A parsed element can be far larger than its text.

use std::collections::BTreeMap;
use std::fmt;
use std::marker::PhantomData;

use serde::de::{Error, MapAccess, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer};

use crate::model::MAX_EDGES;
use crate::model::steps::MAX_SAVED_NAME;

/// The name of a step, if there is one.
pub fn step_name<'de, D: Deserializer<'de>>(input: D) -> Result<Option<String>, D::Error> {
    match Option::<String>::deserialize(input)? {
        Some(name) if name.len() > MAX_SAVED_NAME => Err(too_many(MAX_SAVED_NAME, "bytes in the name of a step")),
        name => Ok(name),
    }
}

fn too_many<E: Error>(most: usize, what: &str) -> E {
    E::custom(format!("more than the {most} {what} allowed"))
}

/// A list of at most `MAX` elements.
pub fn list<'de, const MAX: usize, D: Deserializer<'de>, T: Deserialize<'de>>(input: D) -> Result<Vec<T>, D::Error> {
    jobs(input, MAX, |_| 0)
}

/// Like [`list`], or null.
pub fn optional_list<'de, const MAX: usize, D: Deserializer<'de>, T: Deserialize<'de>>(
    input: D,
) -> Result<Option<Vec<T>>, D::Error> {
    #[derive(Deserialize)]
    #[serde(bound = "T: Deserialize<'de>")]
    struct List<const MAX: usize, T>(#[serde(deserialize_with = "list::<MAX, _, _>")] Vec<T>);
    Ok(Option::<List<MAX, T>>::deserialize(input)?.map(|list| list.0))
}

/// A list of at most `most` jobs, whose total number of dependencies is within the limit for one call.
pub fn jobs<'de, D: Deserializer<'de>, T: Deserialize<'de>>(
    input: D,
    most: usize,
    dependencies: fn(&T) -> usize,
) -> Result<Vec<T>, D::Error> {
    struct List<T>(usize, fn(&T) -> usize);
    impl<'de, T: Deserialize<'de>> Visitor<'de> for List<T> {
        type Value = Vec<T>;

        fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
            f.write_str("an array")
        }

        fn visit_seq<A: SeqAccess<'de>>(self, mut elements: A) -> Result<Vec<T>, A::Error> {
            let (Self(most, dependencies), mut list, mut edges) = (self, Vec::new(), 0);
            while let Some(element) = elements.next_element()? {
                edges += dependencies(&element);
                if list.len() == most {
                    return Err(too_many(most, "elements"));
                } else if edges > MAX_EDGES {
                    return Err(too_many(MAX_EDGES, "dependencies"));
                }
                list.push(element);
            }
            Ok(list)
        }
    }
    input.deserialize_seq(List(most, dependencies))
}

/// An object of at most `MAX` members.
pub fn map<'de, const MAX: usize, D: Deserializer<'de>, K: Deserialize<'de> + Ord, V: Deserialize<'de>>(
    input: D,
) -> Result<BTreeMap<K, V>, D::Error> {
    struct Map<K, V>(usize, PhantomData<(K, V)>);
    impl<'de, K: Deserialize<'de> + Ord, V: Deserialize<'de>> Visitor<'de> for Map<K, V> {
        type Value = BTreeMap<K, V>;

        fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
            f.write_str("an object")
        }

        fn visit_map<A: MapAccess<'de>>(self, mut members: A) -> Result<Self::Value, A::Error> {
            let mut map = BTreeMap::new();
            while let Some((key, value)) = members.next_entry()? {
                map.insert(key, value);
                if map.len() > self.0 {
                    return Err(too_many(self.0, "members"));
                }
            }
            Ok(map)
        }
    }
    input.deserialize_map(Map(MAX, PhantomData))
}
