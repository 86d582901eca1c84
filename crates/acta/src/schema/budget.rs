//! Finds a payload's first faults at a bounded cost.
//!
//! `jsonschema` builds all errors before it returns one, including those of every branch of an `anyOf`. A small payload
//! can have millions. The validator cannot be stopped, but it reads the payload through traits, and asks for the
//! offending value once for each error. [`Budgeted`] counts those requests, and then hides the rest of the payload.

use std::borrow::Cow;
use std::cell::Cell;

use jsonschema::error::ValidationErrorKind::{AnyOf, OneOfMultipleValid, OneOfNotValid};
use jsonschema::json::{Array, Json, JsonText, JsonTextNode, Node, NodeIdentity, Object};
use jsonschema::{JsonType, ValidationError};
use serde_json::{Number, Value};

const MAX_QUOTED_CHARS: usize = 80;
const MAX_ERRORS: usize = 300;
/// An error can be as large as its payload, so a large payload gets fewer errors.
const MAX_ERROR_BYTES: usize = 8 << 20;
/// A longer member name ends the search, because every error below it would copy it.
const MAX_NAME_BYTES: usize = 1_024;

thread_local! {
    /// How many more errors the validator may build; `None` while it only gives a verdict. The nodes cannot carry
    /// this, because the validator makes some of them itself.
    static REMAINING: Cell<Option<usize>> = const { Cell::new(None) };
    /// How many more members and elements it may read, once it has built an error. Each branch reads them again.
    static READS: Cell<usize> = const { Cell::new(0) };
    static HAS_ERROR: Cell<bool> = const { Cell::new(false) };
}

pub(super) type Validator = jsonschema::Validator<Budgeted<JsonText>>;

pub(super) fn is_valid(validator: &Validator, payload: JsonTextNode<'_>) -> bool {
    REMAINING.set(None);
    HAS_ERROR.set(false);
    validator.is_valid(Budgeted(payload))
}

/// The errors that are found within the budget. In them, long strings are cut, and objects and arrays are empty.
pub(super) fn first_errors<'p>(
    validator: &'p Validator,
    payload: JsonTextNode<'p>,
    payload_bytes: usize,
) -> Vec<ValidationError<'p>> {
    REMAINING.set(Some((MAX_ERROR_BYTES / payload_bytes.max(1)).clamp(1, MAX_ERRORS)));
    READS.set(payload_bytes + MAX_ERRORS);
    HAS_ERROR.set(false);
    let mut errors: Vec<_> = validator.iter_errors(Budgeted(payload)).collect();
    errors.retain(is_real);
    errors
}

/// The placeholder value in errors that are built after the payload is hidden. No other error has a non-empty array.
fn hidden() -> Value {
    Value::Array(vec![Value::Null])
}

/// Whether the fault was found while the whole payload was visible.
pub(super) fn is_real(error: &ValidationError<'_>) -> bool {
    match error.kind() {
        _ if **error.instance() != hidden() => true,
        // Such an error is built after those of its branches, but the fault was found before them.
        AnyOf { context } | OneOfNotValid { context } | OneOfMultipleValid { context } => {
            context.iter().flatten().next().is_some_and(is_real)
        }
        _ => false,
    }
}

fn is_spent() -> bool {
    REMAINING.get() == Some(0)
}

fn may_read() -> bool {
    if HAS_ERROR.get() {
        match READS.get() {
            0 => REMAINING.set(Some(0)),
            reads => READS.set(reads - 1),
        }
    }
    !is_spent()
}

/// `JsonText` or one of its parts, which shows no more members or elements once the budget is spent.
#[derive(Clone, Debug)]
pub(super) struct Budgeted<T>(T);

impl Json for Budgeted<JsonText> {
    type Node<'a> = Budgeted<JsonTextNode<'a>>;
    type PreparedKey = String;
    type StringBuffer = <JsonText as Json>::StringBuffer;

    const KEYS_PER_LOOKUP: usize = JsonText::KEYS_PER_LOOKUP;
    const MEMBERS_PER_PROPERTY: usize = JsonText::MEMBERS_PER_PROPERTY;
    const ACYCLIC: bool = JsonText::ACYCLIC;

    fn prepare_key(key: &str) -> String {
        JsonText::prepare_key(key)
    }

    fn with_string_node<T>(buffer: &mut Self::StringBuffer, text: &str, visit: impl FnOnce(Self::Node<'_>) -> T) -> T {
        JsonText::with_string_node(buffer, text, |node| visit(Budgeted(node)))
    }
}

impl<'a> Node<'a, Budgeted<JsonText>> for Budgeted<JsonTextNode<'a>> {
    type Object = Budgeted<<JsonTextNode<'a> as Node<'a, JsonText>>::Object>;
    type Array = Budgeted<<JsonTextNode<'a> as Node<'a, JsonText>>::Array>;
    type Number = Number;

    fn to_value(&self) -> Cow<'a, Value> {
        match REMAINING.get() {
            None => return self.0.to_value(),
            Some(0) => return Cow::Owned(hidden()),
            Some(remaining) => REMAINING.set(Some(remaining - 1)),
        }
        HAS_ERROR.set(true);
        match self.json_type() {
            JsonType::Object => Cow::Owned(Value::Object(serde_json::Map::new())),
            JsonType::Array => Cow::Owned(Value::Array(Vec::new())),
            JsonType::String => {
                let text = self.as_string().unwrap_or_default();
                let cut = text.char_indices().nth(MAX_QUOTED_CHARS).map(|(end, _)| format!("{}…", &text[..end]));
                Cow::Owned(cut.unwrap_or_else(|| text.into_owned()).into())
            }
            _ => self.0.to_value(),
        }
    }

    fn as_object(&self) -> Option<Self::Object> {
        self.0.as_object().filter(|_| !is_spent()).map(Budgeted)
    }

    fn as_array(&self) -> Option<Self::Array> {
        self.0.as_array().filter(|_| !is_spent()).map(Budgeted)
    }

    fn as_string(&self) -> Option<Cow<'a, str>> {
        self.0.as_string()
    }

    fn as_number(&self) -> Option<Number> {
        self.0.as_number()
    }

    fn as_boolean(&self) -> Option<bool> {
        self.0.as_boolean()
    }

    fn is_null(&self) -> bool {
        self.0.is_null()
    }

    fn is_number(&self) -> bool {
        self.0.is_number()
    }

    fn json_type(&self) -> JsonType {
        self.0.json_type()
    }

    fn equals_value(&self, expected: &Value) -> bool {
        self.0.equals_value(expected)
    }

    fn identity(&self) -> Option<NodeIdentity> {
        self.0.identity()
    }
}

/// An iterator whose function decides whether the validator sees the next item.
type Shown<I, T> = std::iter::MapWhile<I, fn(<I as Iterator>::Item) -> Option<T>>;

impl<'a, O: Object<'a, JsonText, Node = JsonTextNode<'a>>> Object<'a, Budgeted<JsonText>> for Budgeted<O> {
    type Node = Budgeted<JsonTextNode<'a>>;
    type MemberName = O::MemberName;
    type MembersIter = Shown<O::MembersIter, (O::MemberName, Self::Node)>;

    fn len(&self) -> usize {
        self.0.len()
    }

    fn get(&self, key: &String) -> Option<Self::Node> {
        self.0.get(key).map(Budgeted)
    }

    fn members(&self) -> Self::MembersIter {
        self.0.members().map_while(|(name, value)| {
            if name.as_ref().len() > MAX_NAME_BYTES && REMAINING.get().is_some() {
                REMAINING.set(Some(0));
            }
            may_read().then_some((name, Budgeted(value)))
        })
    }
}

impl<'a, A: Array<'a, JsonText, Node = JsonTextNode<'a>>> Array<'a, Budgeted<JsonText>> for Budgeted<A> {
    type Node = Budgeted<JsonTextNode<'a>>;
    type ElementsIter = Shown<A::ElementsIter, Self::Node>;

    fn len(&self) -> usize {
        self.0.len()
    }

    fn elements(&self) -> Self::ElementsIter {
        self.0.elements().map_while(|element| may_read().then_some(Budgeted(element)))
    }

    fn is_unique(&self) -> bool {
        self.0.is_unique()
    }
}
