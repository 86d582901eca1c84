//! The lossless form in which a remote command and its server exchange the library's own types. The public serialisations
//! are views that leave fields out, so they cannot serve.
//!
//! It is JSON. An absent field reads as `null`, which is `None`, `false` or an empty list, and an unknown field is ignored,
//! so two releases can differ by such fields. The macros name every field, so a new one cannot be forgotten.

use std::collections::BTreeMap;

use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::value::RawValue;

use crate::model::{MAX_EDGES, MAX_ENQUEUED, bounded};
use crate::value::{Error, Result, check_size};

const NULL: &str = "null";
const MAX_FIELDS: usize = 200;

/// A value that can be sent.
pub trait Wire: Sized {
    /// Appends it as one JSON value.
    fn encode(&self, out: &mut String);
    /// Reads one JSON value.
    fn decode(text: &str) -> Result<Self>;
    /// How many dependencies it names. Those of a whole list are limited too.
    fn dependencies(&self) -> usize {
        0
    }
}

/// The error for a message that cannot be read.
pub fn malformed(why: impl std::fmt::Display) -> Error {
    Error::invalid("message", "", format!("cannot be read: {why}; check that both sides run the same release"))
}

/// Encodes a value whose serialisation is complete.
pub fn encode_by_serde(value: &impl Serialize, out: &mut String) {
    out.push_str(serde_json::to_string(value).as_deref().unwrap_or(NULL));
}

/// The reverse of [`encode_by_serde`].
pub fn decode_by_serde<T: DeserializeOwned>(text: &str) -> Result<T> {
    serde_json::from_str(text).map_err(malformed)
}

/// Writes an object.
#[derive(Debug)]
pub struct Object<'o>(&'o mut String);

impl<'o> Object<'o> {
    /// Begins it.
    pub fn new(out: &'o mut String) -> Self {
        out.push('{');
        Self(out)
    }

    /// Begins one that stands for a variant.
    pub fn variant(out: &'o mut String, name: &str) -> Self {
        out.extend([r#"{"is":""#, name, r#"","#]);
        Self(out)
    }

    /// Adds a field, unless it is null.
    #[must_use]
    pub fn field(self, name: &str, value: &impl Wire) -> Self {
        let start = self.0.len();
        self.0.extend(["\"", name, "\":"]);
        let value_start = self.0.len();
        value.encode(self.0);
        if self.0[value_start..] == *NULL {
            self.0.truncate(start);
        } else {
            self.0.push(',');
        }
        self
    }

    /// Ends it.
    pub fn end(self) {
        close(self.0, '}');
    }
}

fn close(out: &mut String, bracket: char) {
    out.truncate(out.strip_suffix(',').unwrap_or(out).len());
    out.push(bracket);
}

/// The fields of an object, each read on demand.
#[derive(Debug)]
pub struct Fields<'t>(BTreeMap<&'t str, &'t RawValue>);

impl<'t> Fields<'t> {
    /// Splits an object.
    pub fn of(text: &'t str) -> Result<Self> {
        bounded::map::<MAX_FIELDS, _, _, _>(&mut serde_json::Deserializer::from_str(text)).map(Self).map_err(malformed)
    }

    /// Reads a field.
    pub fn get<T: Wire>(&self, name: &str) -> Result<T> {
        T::decode(self.0.get(name).map_or(NULL, |value| value.get()))
    }
}

/// Implements [`Wire`] for types whose serialisation is complete.
#[macro_export]
macro_rules! wire_by_serde {
    ($($type:ty),+ $(,)?) => {$(
        impl $crate::wire::Wire for $type {
            fn encode(&self, out: &mut String) {
                $crate::wire::encode_by_serde(self, out);
            }

            fn decode(text: &str) -> $crate::Result<Self> {
                $crate::wire::decode_by_serde(text)
            }
        }
    )+};
}

/// Implements [`Wire`] for structs, given as `Name { field, … }`. A field after a semicolon is not sent, and arrives as
/// its default.
#[macro_export]
macro_rules! wire_structs {
    ($($type:ident { $($field:ident),+ $(,)? $(; $($local:ident),+)? })+) => {$(
        impl $crate::wire::Wire for $type {
            fn encode(&self, out: &mut String) {
                $crate::wire::Object::new(out)$(.field(stringify!($field), &self.$field))+.end();
            }

            fn decode(text: &str) -> $crate::Result<Self> {
                let fields = $crate::wire::Fields::of(text)?;
                Ok(Self { $($field: fields.get(stringify!($field))?,)+ $($($local: Default::default()),+)? })
            }

            fn dependencies(&self) -> usize {
                0 $(+ $crate::wire::Wire::dependencies(&self.$field))+
            }
        }
    )+};
}

/// Implements [`Wire`] for enums, given as `Name { Unit, Tuple(name, …), Struct { field, … } }`.
#[macro_export]
macro_rules! wire_enums {
    ($($type:ident { $($variant:ident $(($($part:ident),+))? $({ $($field:ident),* })?),+ $(,)? })+) => {$(
        impl $crate::wire::Wire for $type {
            fn encode(&self, out: &mut String) {
                match self {$(
                    Self::$variant $(($($part),+))? $({ $($field),* })? => {
                        $crate::wire::Object::variant(out, stringify!($variant))
                            $($(.field(stringify!($part), $part))+)?
                            $($(.field(stringify!($field), $field))*)?
                            .end()
                    }
                )+}
            }

            fn decode(text: &str) -> $crate::Result<Self> {
                let fields = $crate::wire::Fields::of(text)?;
                match fields.get::<String>("is")?.as_str() {
                    $(stringify!($variant) => Ok(Self::$variant
                        $(($(fields.get(stringify!($part))?),+))?
                        $({ $($field: fields.get(stringify!($field))?),* })?
                    ),)+
                    other => Err($crate::wire::malformed(format_args!("{other:.80} is unknown here"))),
                }
            }
        }
    )+};
}

wire_by_serde!((), u8, u32, u64, usize, i64, String);

impl Wire for bool {
    fn encode(&self, out: &mut String) {
        out.push_str(if *self { "true" } else { "false" });
    }

    fn decode(text: &str) -> Result<Self> {
        decode_by_serde(text).map(Option::unwrap_or_default)
    }
}

impl<T: Wire> Wire for Option<T> {
    fn encode(&self, out: &mut String) {
        match self {
            Some(value) => value.encode(out),
            None => out.push_str(NULL),
        }
    }

    fn decode(text: &str) -> Result<Self> {
        (text != NULL).then(|| T::decode(text)).transpose()
    }
}

impl<T: Wire> Wire for Box<T> {
    fn encode(&self, out: &mut String) {
        T::encode(self, out);
    }

    fn decode(text: &str) -> Result<Self> {
        T::decode(text).map(Self::new)
    }
}

impl<T: Wire> Wire for Vec<T> {
    fn encode(&self, out: &mut String) {
        out.push('[');
        for value in self {
            value.encode(out);
            out.push(',');
        }
        close(out, ']');
    }

    fn decode(text: &str) -> Result<Self> {
        let values =
            bounded::optional_list::<MAX_ENQUEUED, _, &RawValue>(&mut serde_json::Deserializer::from_str(text));
        let mut edges = 0;
        let decode = |value: &RawValue| {
            let value = T::decode(value.get())?;
            edges += value.dependencies();
            check_size("number of dependencies", edges, MAX_EDGES).map(|()| value)
        };
        values.map_err(malformed)?.unwrap_or_default().into_iter().map(decode).collect()
    }
}

fn encode_pair(first: &impl Wire, second: &impl Wire, out: &mut String) {
    out.push('[');
    first.encode(out);
    out.push(',');
    second.encode(out);
    out.push(']');
}

impl<A: Wire, B: Wire> Wire for (A, B) {
    fn encode(&self, out: &mut String) {
        encode_pair(&self.0, &self.1, out);
    }

    fn decode(text: &str) -> Result<Self> {
        let (first, second): (&RawValue, &RawValue) = serde_json::from_str(text).map_err(malformed)?;
        Ok((A::decode(first.get())?, B::decode(second.get())?))
    }
}

impl<K: Wire + Ord, V: Wire> Wire for BTreeMap<K, V> {
    fn encode(&self, out: &mut String) {
        out.push('[');
        for (key, value) in self {
            encode_pair(key, value, out);
            out.push(',');
        }
        close(out, ']');
    }

    fn decode(text: &str) -> Result<Self> {
        Ok(Vec::decode(text)?.into_iter().collect())
    }
}

impl<T: Wire> Wire for Result<T> {
    fn encode(&self, out: &mut String) {
        match self {
            Ok(value) => Object::new(out).field("ok", value).end(),
            Err(error) => Object::new(out).field("error", error).end(),
        }
    }

    fn decode(text: &str) -> Result<Self> {
        let fields = Fields::of(text)?;
        Ok(match fields.get("error")? {
            Some(error) => Err(error),
            None => Ok(fields.get("ok")?),
        })
    }
}

// After the macros, which it uses.
mod types;
