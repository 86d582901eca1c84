//! Preserves the members of stored JSON that a later release wrote, when this release rewrites the JSON.
//!
//! Values are never decoded, so numbers, key order and whitespace in them stay as they are.

use std::borrow::Cow;
use std::collections::{BTreeMap, HashMap};
use std::fmt;

use serde::de::{DeserializeOwned, MapAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::value::RawValue;

use crate::value::Json;

/// Members that identify an object. If one of them changes, the object's unknown members no longer apply.
const IDENTIFYING: [&str; 9] = ["id", "kind", "key", "name", "item", "at", "event", "message", "signal"];

/// A step from a JSON value to one inside it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Step {
    /// A member of an object.
    Member(String),
    /// An element of an array.
    Element(usize),
}

/// Where a value is in a document.
pub type Path = Vec<Step>;

/// Parses `text`, and returns the paths of the members that `T` does not have.
pub fn parse<'t, T: Deserialize<'t>>(text: &'t str) -> serde_json::Result<(T, Vec<Path>)> {
    let (mut parser, mut paths) = (serde_json::Deserializer::from_str(text), Vec::new());
    let value = serde_ignored::deserialize(&mut parser, |path| paths.push(path_of(&path)))?;
    parser.end().map(|()| (value, paths))
}

fn path_of(path: &serde_ignored::Path<'_>) -> Path {
    use serde_ignored::Path::{Map, NewtypeStruct, NewtypeVariant, Root, Seq, Some as Present};
    let (parent, step) = match path {
        Root => return Vec::new(),
        Seq { parent, index } => (parent, Some(Step::Element(*index))),
        Map { parent, key } => (parent, Some(Step::Member(key.clone()))),
        Present { parent } | NewtypeStruct { parent } | NewtypeVariant { parent } => (parent, None),
    };
    path_of(parent).into_iter().chain(step).collect()
}

/// Serialises `value`, which replaces `stored`, with the members of `stored` that `T` does not have.
pub fn rewrite<T: Serialize + DeserializeOwned>(stored: Option<&str>, value: &T) -> serde_json::Result<String> {
    let text = serde_json::to_string(value)?;
    // Compare with a round trip, because `parse` misses unknown members next to a flattened field.
    let unknown = stored.and_then(|stored| {
        let known = serde_json::to_string(&serde_json::from_str::<T>(stored).ok()?).ok()?;
        Some(Unknown::at(stored, &missing(stored, &known)))
    });
    let unknown = unknown.unwrap_or_default();
    if unknown.is_empty() { Ok(text) } else { serde_json::to_string(&unknown.restore(&text, &|_| false)?) }
}

/// The paths of the members that `whole` has and `part` lacks, apart from those that are null.
fn missing(whole: &str, part: &str) -> Vec<Path> {
    let below = |step: Step, whole: &RawValue, part: &RawValue| -> Vec<Path> {
        let paths = if whole.get() == part.get() { Vec::new() } else { missing(whole.get(), part.get()) };
        paths.into_iter().map(|path| [vec![step.clone()], path].concat()).collect()
    };
    if let (Ok(Members(whole)), Ok(Members(part))) = (serde_json::from_str(whole), serde_json::from_str(part)) {
        let of_member = |(name, value): (Cow<'_, str>, &RawValue)| match part.iter().find(|(known, _)| *known == name) {
            Some((_, known)) => below(Step::Member(name.into()), value, known),
            None if value.get() == "null" => Vec::new(),
            None => vec![vec![Step::Member(name.into())]],
        };
        return whole.into_iter().flat_map(of_member).collect();
    }
    let elements = |text| serde_json::from_str::<Vec<&RawValue>>(text).unwrap_or_default();
    let pairs = elements(whole).into_iter().zip(elements(part)).enumerate();
    pairs.flat_map(|(index, (whole, part))| below(Step::Element(index), whole, part)).collect()
}

/// The identifying members of an object, and the number of objects with the same ones before it in its array.
type Identity = (Vec<(String, String)>, usize);

/// The unknown members in and below a JSON value.
#[derive(Clone, Debug, Default)]
pub struct Unknown {
    identity: Identity,
    members: Vec<(String, Json)>,
    /// The known members or elements that contain unknown members.
    inside: Vec<(Step, Self)>,
}

impl Unknown {
    /// The members at these paths in `text`.
    pub fn at(text: &str, paths: &[Path]) -> Self {
        if paths.is_empty() { Self::default() } else { Self::below(text, paths.iter().map(Vec::as_slice).collect()) }
    }

    fn below(text: &str, paths: Vec<&[Step]>) -> Self {
        let mut by_step = BTreeMap::<&Step, Vec<&[Step]>>::new();
        for (step, rest) in paths.into_iter().filter_map(<[Step]>::split_first) {
            by_step.entry(step).or_default().push(rest);
        }
        let mut unknown = Self::default();
        if let Ok(Members(members)) = serde_json::from_str(text) {
            for (name, value) in members {
                let step = Step::Member(name.to_string());
                match by_step.remove(&step) {
                    None => unknown.identity.0.extend(identifying(&name, value)),
                    Some(paths) if paths.contains(&&[][..]) => {
                        unknown.members.push((name.into(), Json::trusted(value.get())));
                    }
                    Some(paths) => unknown.inside.push((step, Self::below(value.get(), paths))),
                }
            }
            unknown.identity.0.sort();
        } else if let Ok(elements) = serde_json::from_str::<Vec<&RawValue>>(text) {
            let mut seen = HashMap::new();
            for (index, element) in elements.into_iter().enumerate() {
                let step = Step::Element(index);
                let mut inner = Self::below(element.get(), by_step.remove(&step).unwrap_or_default());
                inner.identity = numbered(inner.identity.0, &mut seen);
                unknown.inside.extend((!inner.is_empty()).then_some((step, inner)));
            }
        }
        unknown
    }

    /// Whether there are no unknown members.
    pub fn is_empty(&self) -> bool {
        self.members.is_empty() && self.inside.is_empty()
    }

    /// Adds the unknown members to the document `text`. Members of a missing object are dropped, unless `is_implied`,
    /// given the member names of the object's path, says that the object is omitted only because it is empty.
    pub fn restore<'a>(
        &'a self,
        text: &'a str,
        is_implied: &dyn Fn(&[&str]) -> bool,
    ) -> serde_json::Result<impl Serialize + 'a> {
        Ok(self.restore_in(serde_json::from_str(text)?, &[], is_implied))
    }

    fn restore_in<'a>(&'a self, value: &'a RawValue, path: &[&str], is_implied: &dyn Fn(&[&str]) -> bool) -> Node<'a> {
        if let Ok(Members(members)) = serde_json::from_str(value.get()) {
            let is_same = path.is_empty() || identity_of(value) == self.identity.0;
            return if is_same {
                Node::Object(self.restore_members(members, path, is_implied))
            } else {
                Node::Raw(value)
            };
        }
        let Ok(elements) = serde_json::from_str::<Vec<&RawValue>>(value.get()) else { return Node::Raw(value) };
        let by_identity: HashMap<_, _> = self.inside.iter().map(|(_, inner)| (&inner.identity, inner)).collect();
        let (mut seen, path) = (HashMap::new(), [path, &["[]"]].concat());
        let restore = |element| match by_identity.get(&numbered(identity_of(element), &mut seen)) {
            Some(inner) => inner.restore_in(element, &path, is_implied),
            None => Node::Raw(element),
        };
        Node::Array(elements.into_iter().map(restore).collect())
    }

    fn restore_members<'a>(
        &'a self,
        known: Vec<(Cow<'a, str>, &'a RawValue)>,
        path: &[&str],
        is_implied: &dyn Fn(&[&str]) -> bool,
    ) -> Vec<(Cow<'a, str>, Node<'a>)> {
        let named = |(step, inner): &'a (Step, Self)| match step {
            Step::Member(name) => Some((name.as_str(), inner)),
            Step::Element(_) => None,
        };
        let mut inside: BTreeMap<&str, &Self> = self.inside.iter().filter_map(named).collect();
        let mut members = Vec::new();
        for (name, value) in known {
            let restore = |inner: &'a Self| inner.restore_in(value, &[path, &[&name]].concat(), is_implied);
            let node = inside.remove(&*name).map_or(Node::Raw(value), restore);
            members.push((name, node));
        }
        for (name, inner) in inside {
            let path = [path, &[name]].concat();
            let restored = is_implied(&path).then(|| inner.restore_members(Vec::new(), &path, is_implied));
            members.extend(restored.filter(|some| !some.is_empty()).map(|some| (name.into(), Node::Object(some))));
        }
        for (name, value) in &self.members {
            if members.iter().all(|(known, _)| known != name) {
                members.push((name.into(), Node::Kept(value)));
            }
        }
        members
    }
}

fn identifying(name: &str, value: &RawValue) -> Option<(String, String)> {
    (IDENTIFYING.contains(&name) && value.get() != "null").then(|| (name.to_owned(), value.get().to_owned()))
}

fn identity_of(value: &RawValue) -> Vec<(String, String)> {
    let members = serde_json::from_str(value.get()).map_or_else(|_| Vec::new(), |Members(members)| members);
    let mut identity: Vec<_> = members.iter().filter_map(|(name, value)| identifying(name, value)).collect();
    identity.sort();
    identity
}

fn numbered(members: Vec<(String, String)>, seen: &mut HashMap<Vec<(String, String)>, usize>) -> Identity {
    let count = seen.entry(members.clone()).or_default();
    *count += 1;
    (members, *count)
}

/// A document that is parsed only where members are added.
enum Node<'a> {
    Raw(&'a RawValue),
    Kept(&'a Json),
    Object(Vec<(Cow<'a, str>, Self)>),
    Array(Vec<Self>),
}

impl Serialize for Node<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self {
            Self::Raw(value) => value.serialize(serializer),
            Self::Kept(value) => value.serialize(serializer),
            Self::Object(members) => serializer.collect_map(members.iter().map(|(name, node)| (name, node))),
            Self::Array(elements) => serializer.collect_seq(elements),
        }
    }
}

/// The members of an object, in order.
struct Members<'t>(Vec<(Cow<'t, str>, &'t RawValue)>);

impl<'de> Deserialize<'de> for Members<'de> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_map(Self(Vec::new()))
    }
}

impl<'de> Visitor<'de> for Members<'de> {
    type Value = Self;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(mut self, mut map: A) -> Result<Self, A::Error> {
        while let Some(member) = map.next_entry()? {
            self.0.push(member);
        }
        Ok(self)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Default, Serialize, Deserialize)]
    #[serde(default)]
    struct Known {
        #[serde(skip_serializing_if = "Option::is_none")]
        name: Option<String>,
        #[serde(skip_serializing_if = "Option::is_none")]
        value: Option<Json>,
        #[serde(skip_serializing_if = "Option::is_none")]
        inner: Option<Box<Self>>,
        #[serde(skip_serializing_if = "Vec::is_empty")]
        list: Vec<Self>,
    }

    fn replace(stored: &str, new: &str) -> String {
        rewrite(Some(stored), &serde_json::from_str::<Known>(new).unwrap()).unwrap()
    }

    #[test]
    fn unknown_members_stay_verbatim_while_known_ones_change() {
        let stored = r#"{"x":{"b": 1e400,"a":1.10},"name":"a","value":1,"inner":{"y":[],"value":2}}"#;
        assert_eq!(
            replace(stored, r#"{"name":"b","inner":{"value":{"z": 18446744073709551616}}}"#),
            r#"{"name":"b","inner":{"value":{"z": 18446744073709551616},"y":[]},"x":{"b": 1e400,"a":1.10}}"#
        );
    }

    #[test]
    fn unknown_members_follow_their_element() {
        let stored = r#"{"list":[{"name":"a","x":1},{"name":"b"},{"name":"b","x":2},{"name":"c","x":3}]}"#;
        assert_eq!(
            replace(stored, r#"{"list":[{"name":"d"},{"name":"b"},{"name":"b"},{"name":"a"}]}"#),
            r#"{"list":[{"name":"d"},{"name":"b"},{"name":"b","x":2},{"name":"a","x":1}]}"#
        );
    }

    #[test]
    fn unknown_members_end_with_their_object_unless_it_is_implied() {
        let stored = r#"{"inner":{"name":"a","x":1}}"#;
        assert_eq!(replace(stored, r#"{"inner":{"name":"b"}}"#), r#"{"inner":{"name":"b"}}"#);
        assert_eq!(replace(stored, "{}"), "{}");
        let unknown = Unknown::at(stored, &parse::<Known>(stored).unwrap().1);
        let restored = unknown.restore("{}", &|path| path == ["inner"]).unwrap();
        assert_eq!(serde_json::to_string(&restored).unwrap(), r#"{"inner":{"x":1}}"#);
    }

    #[test]
    fn unknown_members_stay_beside_a_flattened_field() {
        #[derive(Serialize, Deserialize)]
        struct Outer {
            #[serde(flatten)]
            counts: crate::model::Flow,
        }
        let text = rewrite(Some(r#"{"added":7,"x":1}"#), &Outer { counts: crate::model::Flow::default() }).unwrap();
        assert!(text.starts_with(r#"{"added":0,"#) && text.ends_with(r#","x":1}"#), "{text}");
    }

    #[test]
    fn an_unreadable_stored_value_is_replaced() {
        assert_eq!(replace("[1", r#"{"name":"a"}"#), r#"{"name":"a"}"#);
    }
}
