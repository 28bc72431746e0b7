//! The Compose file schema: every key, its type, how it merges and how it is used.
//!
//! The tables follow the Compose Specification and, where it is wider, the docker CLI's stack
//! dialect 3.0 to 3.13. [`crate::canon`] validates a tree against them, [`crate::merge`] reads how
//! two files combine, and `docs/reference/compose.md` is checked against them.

pub mod automation;
pub mod build;
pub mod deploy;
pub mod extensions;
pub mod key_names;
pub mod mounts;
pub mod probes;
pub mod resources;
pub mod routes;
pub mod service;
pub mod top;

use crate::nearest::nearest;
use crate::yaml::Node;

/// The type of a value, and the one form that it is brought to.
#[derive(Debug)]
pub enum ValueKind {
    /// Anything at all.
    Any,
    /// A string.
    Text,
    /// A string or a number; becomes a string.
    Word,
    /// A string, a number or nothing; becomes a string.
    WordOrEmpty,
    /// A boolean, or a string that means one.
    Bool,
    /// An integer within bounds, or a string that contains one.
    Int { min: i64, max: i64 },
    /// Permission bits. A string is read as octal.
    Mode,
    /// Any number.
    Number,
    /// A duration string, normalised to the docker CLI's format.
    Duration,
    /// A time as text, or a number of microseconds; becomes the number.
    Micros,
    /// Bytes.
    Size(SizeForm),
    /// A number of CPUs; becomes a string.
    Cpus,
    /// One of these words.
    OneOf(&'static [&'static str]),
    /// A list, each item of this kind.
    List(&'static ValueKind),
    /// A list without repetitions.
    Set(&'static ValueKind),
    /// One value or a list of them; becomes a list.
    OneOrMore(&'static ValueKind),
    /// A command line or a list of words; becomes the list.
    Command,
    /// The same for a hook, always split as Compose does.
    HookCommand,
    /// A health check's command; becomes the list.
    HealthTest,
    /// A mapping with any keys.
    Map(&'static ValueKind),
    /// A mapping whose keys are names of things.
    Named(&'static ValueKind),
    /// A mapping of strings, or a list of `key=value`; becomes the mapping.
    Pairs(Bare),
    /// A mapping or list of host names and addresses; becomes a list of `name:address`.
    Hosts,
    /// A mapping with these keys.
    Object(&'static Shape),
    /// A null, or this.
    Nullable(&'static ValueKind),
    /// A short syntax, and the long one that it is expanded to.
    Short(Short, &'static ValueKind),
    /// Published ports: a list whose items may expand to several.
    Ports,
}

impl ValueKind {
    /// The keys of this mapping, or of the items of this list.
    pub(crate) fn fields(&self) -> &'static [Field] {
        match self {
            ValueKind::Object(shape) => shape.fields,
            ValueKind::List(inner) | ValueKind::Nullable(inner) | ValueKind::Short(_, inner) => {
                inner.fields()
            }
            _ => &[],
        }
    }

    /// Whether `node`, or an item of it, has a key of this kind's mapping, perhaps misspelt.
    pub(crate) fn shares_key_with(&self, node: &Node) -> bool {
        match self {
            ValueKind::List(item) => item.shares_key_with(node),
            ValueKind::Object(shape) => std::iter::once(node)
                .chain(node.items())
                .filter_map(Node::as_map)
                .flat_map(|map| map.keys())
                .any(|key| nearest(key, shape.names()).is_some()),
            _ => false,
        }
    }
}

/// What a key without a value means in [`ValueKind::Pairs`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Bare {
    /// The empty text.
    Empty,
    /// "Take it from the environment": stays null.
    Null,
}

/// How a size is given and kept.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SizeForm {
    /// Only as text; becomes a string of digits.
    TextOnly,
    /// A string or a number; becomes a string of digits.
    Digits,
    /// A string or a number; becomes a number.
    Number,
    /// A string or a number, -1 allowed for "no limit"; becomes a string of digits.
    OrUnlimited,
    /// A string or a number; stays as given, as text.
    AsGiven,
}

/// The short forms.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Short {
    /// `x` for `{KEY: x}`
    Key(&'static str),
    /// `[x]` for `{x: {condition: service_started, required: true}}`
    DependsOn,
    /// `[x]` for `{x: null}`
    Names,
    /// `source:target:options` for its parts
    Mount,
    /// `{source, target, permissions}` for `source:target:permissions`
    Device,
    /// `all` for `[{count: -1}]`
    Gpus,
    /// `{name: x}` for `true`, with the name moved out
    External,
    /// A number, or `{soft, hard}`
    Ulimit,
}

/// The keys of a mapping.
#[derive(Debug)]
pub struct Shape {
    /// Its name in messages.
    pub name: &'static str,
    pub fields: &'static [Field],
    /// Whether `x-…` keys are allowed here.
    pub extensions: bool,
    /// Keys that must be there.
    pub required: &'static [&'static str],
    /// How other keys are treated.
    pub others: Others,
}

/// How a mapping treats an unknown key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Others {
    Refused,
    /// Left out with a warning: the docker CLI does not check this mapping.
    LeftOut,
    /// Dropped with a warning, but rejected if it looks like a typo of a known key.
    LeftOutUnlessMisspelt,
}

/// One key.
#[derive(Clone, Copy, Debug)]
pub struct Field {
    pub name: &'static str,
    /// The name's first bytes, by which it is found.
    begin: u64,
    pub kind: &'static ValueKind,
    pub merge: Merge,
    pub fate: KeyHandling,
    /// Whether it reaches the request in one of our own fields, `ContainerSpec.Engine`.
    pub of_engine: bool,
    /// Whether an empty or false value differs from an absent one, so that it is written out.
    pub keep_empty: bool,
}

/// How the values of two files combine.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Merge {
    /// Mappings key by key, lists one after the other, anything else: the later one.
    Deep,
    /// The later value replaces the earlier one; in the docker CLI, unless it is empty. Compose
    /// appends to a set.
    Replace,
    /// The later value. In Compose, a name alone replaces it too.
    Variable,
    /// The later one, even when it is empty.
    Later,
    /// Ports, by published port, protocol and address.
    Ports,
    /// Mounts, by target.
    Mounts,
    /// Strings such as `/dev/a:/dev/b`, by the path in this part, or in their last if they are shorter.
    ByPath(usize),
    /// Uses of secrets and configs, by target or source.
    FileUses,
    /// Options merge only for the same driver.
    Logging,
    /// A later `disable` cancels an earlier test, and in the docker CLI vice versa.
    Health,
    /// A network, volume, secret or config: the stack's own one and an external one do not mix.
    Definition,
}

/// How a key is used.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeyHandling {
    /// It reaches the request to the cluster, in this field.
    Carried(&'static str),
    /// It is used while the file is read.
    Used(&'static str),
    /// It has no effect in an orchestrator; the user gets this note.
    Noted(&'static str),
    /// It is not supported, and the service must not run without it; the user gets this advice.
    Refused(&'static str),
}

/// A key of this kind that is used while reading.
#[must_use]
pub const fn field(name: &'static str, kind: &'static ValueKind) -> Field {
    Field {
        name,
        begin: begin(name),
        kind,
        merge: Merge::Deep,
        fate: KeyHandling::Used(""),
        of_engine: false,
        keep_empty: false,
    }
}

impl Field {
    /// Reaches the request in `place`.
    #[must_use]
    pub const fn to(mut self, place: &'static str) -> Field {
        self.fate = KeyHandling::Carried(place);
        self.of_engine = begins_with(place, "TaskTemplate.ContainerSpec.Engine.");
        self
    }

    /// Used in reading, for this.
    #[must_use]
    pub const fn used(mut self, purpose: &'static str) -> Field {
        self.fate = KeyHandling::Used(purpose);
        self
    }

    /// Means nothing here, for this reason.
    #[must_use]
    pub const fn noted(mut self, reason: &'static str) -> Field {
        self.fate = KeyHandling::Noted(reason);
        self
    }

    /// Is an error, with this way out.
    #[must_use]
    pub const fn refused(mut self, advice: &'static str) -> Field {
        self.fate = KeyHandling::Refused(advice);
        self
    }

    /// Merges like this.
    #[must_use]
    pub const fn merge(mut self, merge: Merge) -> Field {
        self.merge = merge;
        self
    }

    /// Empty is not the same as absent.
    #[must_use]
    pub const fn keep_empty(mut self) -> Field {
        self.keep_empty = true;
        self
    }
}

impl Shape {
    pub(crate) fn names(&self) -> impl Iterator<Item = &'static str> {
        self.fields.iter().map(|field| field.name)
    }

    /// The key of this name.
    #[must_use]
    pub fn field(&self, name: &str) -> Option<&'static Field> {
        let begin = begin(name);
        // Long tables are in the order of their names, which a test holds.
        if self.fields.len() > MAX_LINEAR_SEARCH {
            let order = |field: &Field| field.begin.cmp(&begin).then_with(|| field.name.cmp(name));
            return self.fields.binary_search_by(order).ok().and_then(|at| self.fields.get(at));
        }
        self.fields.iter().find(|field| field.begin == begin && field.name == name)
    }
}

/// Tables up to this length are searched from the top.
const MAX_LINEAR_SEARCH: usize = 48;

const fn begins_with(text: &str, begin: &str) -> bool {
    let (text, begin) = (text.as_bytes(), begin.as_bytes());
    let mut at = 0;
    while at < begin.len() && at < text.len() && text[at] == begin[at] {
        at += 1;
    }
    at == begin.len()
}

/// The first eight bytes as a number, which is in the order of the strings.
const fn begin(name: &str) -> u64 {
    let bytes = name.as_bytes();
    let (mut number, mut at) = (0, 0);
    while at < 8 {
        number = number << 8 | if at < bytes.len() { bytes[at] as u64 } else { 0 };
        at += 1;
    }
    number
}

/// A mapping with extensions, nothing required.
#[must_use]
pub const fn shape(name: &'static str, fields: &'static [Field]) -> Shape {
    Shape { name, fields, extensions: true, required: &[], others: Others::Refused }
}

impl Shape {
    /// These keys must be there.
    #[must_use]
    pub const fn required(mut self, keys: &'static [&'static str]) -> Shape {
        self.required = keys;
        self
    }

    /// This becomes of other keys.
    #[must_use]
    pub const fn others(mut self, others: Others) -> Shape {
        self.others = others;
        self
    }
}

/// A string.
pub const TEXT: ValueKind = ValueKind::Text;
/// A string or number.
pub const WORD: ValueKind = ValueKind::Word;
/// A boolean.
pub const BOOL: ValueKind = ValueKind::Bool;
/// A duration.
pub const DURATION: ValueKind = ValueKind::Duration;
/// Any integer.
pub const INT: ValueKind = ValueKind::Int { min: i64::MIN, max: i64::MAX };
/// 0 and up.
pub const COUNT: ValueKind = ValueKind::Int { min: 0, max: i64::MAX };
/// A list of strings.
pub const TEXTS: ValueKind = ValueKind::List(&TEXT);
/// A list of unique strings.
pub const TEXT_SET: ValueKind = ValueKind::Set(&TEXT);
/// A string or a list of strings.
pub const TEXT_OR_LIST: ValueKind = ValueKind::OneOrMore(&TEXT);
/// Labels and the like.
pub const PAIRS: ValueKind = ValueKind::Pairs(Bare::Empty);
/// Environment variables.
pub const VARIABLES: ValueKind = ValueKind::Pairs(Bare::Null);
/// A mapping of words.
pub const WORDS_BY_KEY: ValueKind = ValueKind::Map(&WORD);
/// Anything.
pub const ANY: ValueKind = ValueKind::Any;

#[cfg(test)]
mod tests;
