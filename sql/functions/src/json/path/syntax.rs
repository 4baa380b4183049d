//! The syntax tree of a path, and its text.

use std::cmp::Ordering;
use std::fmt::{self, Display, Formatter, Write};

use types::cell::push_json_string;

use crate::regexes::regex_options::Options;

/// A path, such as `strict $.items[*] ? (@.n > 1)`.
#[derive(Debug, PartialEq)]
pub struct Path {
    /// True for the mode `strict`, in which arrays are not unwrapped and a missing member is an
    /// error.
    pub is_strict: bool,
    pub steps: Vec<Step>,
}

/// A part of an expression. The first step of an expression creates values, and each of the others
/// is applied to the values of the step before it.
#[derive(Debug, PartialEq)]
pub enum Step {
    /// `$`.
    Root,
    /// `@`.
    Current,
    /// `last`.
    Last,
    Null,
    Boolean(bool),
    /// A number without an exponent.
    Number(String),
    Text(String),
    /// `$name`.
    Variable(String),
    /// `+x` or `-x`.
    Sign {
        is_negative: bool,
        operand: Vec<Step>,
    },
    Calculation {
        left: Vec<Step>,
        op: Operator,
        right: Vec<Step>,
    },
    Condition(Condition),
    /// `.name`.
    Member(String),
    /// `.*`.
    AnyMember,
    /// `[*]`.
    AnyElement,
    /// `[1, 3 to last]`.
    Elements(Vec<Range>),
    /// `.**{first to last}`. [`LEAVES`] stands for `last`.
    Descendants {
        first: u32,
        last: u32,
    },
    /// `? (condition)`.
    Filter(Condition),
    Method(Method),
    /// `.datetime("template")`.
    DateTime(Option<String>),
}

/// Stands for the level of all values that contain no other values.
pub const LEAVES: u32 = u32::MAX;

/// One or several elements of an array.
#[derive(Debug, PartialEq)]
pub struct Range {
    pub from: Vec<Step>,
    /// The last element. `None` if there is only one.
    pub to: Option<Vec<Step>>,
}

/// An expression that is true, false or unknown.
#[derive(Debug, PartialEq)]
pub enum Condition {
    Or(Box<Condition>, Box<Condition>),
    And(Box<Condition>, Box<Condition>),
    Not(Box<Condition>),
    IsUnknown(Box<Condition>),
    Exists(Vec<Step>),
    Compared {
        left: Vec<Step>,
        op: Comparison,
        right: Vec<Step>,
    },
    StartsWith {
        text: Vec<Step>,
        start: Vec<Step>,
    },
    LikeRegex {
        text: Vec<Step>,
        pattern: String,
        /// The flags in the path, in the order in which PostgreSQL writes them.
        flags: String,
        /// The meaning of the flags.
        options: Options,
    },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Operator {
    Add,
    Subtract,
    Multiply,
    Divide,
    Modulo,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Comparison {
    Equal,
    NotEqual,
    Less,
    LessOrEqual,
    Greater,
    GreaterOrEqual,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Method {
    Abs,
    Ceiling,
    Double,
    Floor,
    KeyValue,
    Size,
    Type,
}

impl Operator {
    pub fn symbol(self) -> &'static str {
        match self {
            Operator::Add => "+",
            Operator::Subtract => "-",
            Operator::Multiply => "*",
            Operator::Divide => "/",
            Operator::Modulo => "%",
        }
    }
}

impl Comparison {
    fn symbol(self) -> &'static str {
        match self {
            Comparison::Equal => "==",
            Comparison::NotEqual => "!=",
            Comparison::Less => "<",
            Comparison::LessOrEqual => "<=",
            Comparison::Greater => ">",
            Comparison::GreaterOrEqual => ">=",
        }
    }

    /// Returns true if the comparison holds for two values in this order.
    pub fn holds(self, order: Ordering) -> bool {
        match self {
            Comparison::Equal => order.is_eq(),
            Comparison::NotEqual => order.is_ne(),
            Comparison::Less => order.is_lt(),
            Comparison::LessOrEqual => order.is_le(),
            Comparison::Greater => order.is_gt(),
            Comparison::GreaterOrEqual => order.is_ge(),
        }
    }
}

impl Method {
    pub const ALL: [Method; 7] = [
        Method::Abs,
        Method::Ceiling,
        Method::Double,
        Method::Floor,
        Method::KeyValue,
        Method::Size,
        Method::Type,
    ];

    pub fn name(self) -> &'static str {
        match self {
            Method::Abs => "abs",
            Method::Ceiling => "ceiling",
            Method::Double => "double",
            Method::Floor => "floor",
            Method::KeyValue => "keyvalue",
            Method::Size => "size",
            Method::Type => "type",
        }
    }
}

// ---- Text -------------------------------------------------------------------------------------

/// The precedence of an expression without operators. Operators with a higher precedence are
/// applied first.
const TIGHTEST: u8 = 6;

impl Display for Path {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        f.write_str(if self.is_strict { "strict " } else { "" })?;
        write_steps(f, &self.steps, true)
    }
}

/// Returns the precedence of the first step of an expression.
fn priority(steps: &[Step]) -> u8 {
    match steps.first() {
        Some(Step::Condition(condition)) => condition.priority(),
        Some(Step::Calculation { op, .. }) => match op {
            Operator::Add | Operator::Subtract => 3,
            Operator::Multiply | Operator::Divide | Operator::Modulo => 4,
        },
        Some(Step::Sign { .. }) => 5,
        _ => TIGHTEST,
    }
}

/// Writes an expression. If `is_enclosed` is set, an expression with an operator is written in
/// parentheses. If other steps follow, it is always written in parentheses, which PostgreSQL 15
/// sometimes omits.
fn write_steps(f: &mut Formatter<'_>, steps: &[Step], is_enclosed: bool) -> fmt::Result {
    let Some((first, rest)) = steps.split_first() else {
        return Ok(());
    };
    let is_enclosed = match first {
        Step::Number(_) => !rest.is_empty(),
        Step::Sign { .. } | Step::Calculation { .. } => is_enclosed || !rest.is_empty(),
        Step::Condition(condition) => (is_enclosed && condition.has_operator()) || !rest.is_empty(),
        _ => false,
    };
    match is_enclosed {
        true => write!(f, "({first})")?,
        false => write!(f, "{first}")?,
    }
    rest.iter().try_for_each(|step| write!(f, "{step}"))
}

fn write_text(f: &mut Formatter<'_>, text: &str) -> fmt::Result {
    let mut quoted = String::new();
    push_json_string(&mut quoted, text);
    f.write_str(&quoted)
}

impl Display for Step {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Step::Root => f.write_char('$'),
            Step::Current => f.write_char('@'),
            Step::Last => f.write_str("last"),
            Step::Null => f.write_str("null"),
            Step::Boolean(value) => write!(f, "{value}"),
            Step::Number(number) => f.write_str(number),
            Step::Text(text) => write_text(f, text),
            Step::Variable(name) => {
                f.write_char('$')?;
                write_text(f, name)
            }
            Step::Sign {
                is_negative,
                operand,
            } => {
                f.write_char(if *is_negative { '-' } else { '+' })?;
                write_steps(f, operand, priority(operand) < TIGHTEST)
            }
            Step::Calculation { left, op, right } => {
                let own = priority(std::slice::from_ref(self));
                write_steps(f, left, priority(left) <= own)?;
                write!(f, " {} ", op.symbol())?;
                write_steps(f, right, priority(right) <= own)
            }
            Step::Condition(condition) => write!(f, "{condition}"),
            Step::Member(name) => {
                f.write_char('.')?;
                write_text(f, name)
            }
            Step::AnyMember => f.write_str(".*"),
            Step::AnyElement => f.write_str("[*]"),
            Step::Elements(ranges) => {
                for (at, Range { from, to }) in ranges.iter().enumerate() {
                    f.write_char(if at == 0 { '[' } else { ',' })?;
                    write_steps(f, from, false)?;
                    if let Some(to) = to {
                        f.write_str(" to ")?;
                        write_steps(f, to, false)?;
                    }
                }
                f.write_char(']')
            }
            Step::Descendants { first, last } => write_levels(f, *first, *last),
            Step::Filter(condition) => write!(f, "?({condition})"),
            Step::Method(method) => write!(f, ".{}()", method.name()),
            Step::DateTime(template) => {
                f.write_str(".datetime(")?;
                if let Some(template) = template {
                    write_text(f, template)?;
                }
                f.write_char(')')
            }
        }
    }
}

fn write_levels(f: &mut Formatter<'_>, first: u32, last: u32) -> fmt::Result {
    let level = |level: u32| match level {
        LEAVES => "last".to_owned(),
        level => level.to_string(),
    };
    match (first, last) {
        (0, LEAVES) => f.write_str(".**"),
        _ if first == last => write!(f, ".**{{{}}}", level(first)),
        _ => write!(f, ".**{{{} to {}}}", level(first), level(last)),
    }
}

impl Condition {
    fn priority(&self) -> u8 {
        match self {
            Condition::Or(..) => 0,
            Condition::And(..) => 1,
            Condition::Compared { .. } | Condition::StartsWith { .. } => 2,
            _ => TIGHTEST,
        }
    }

    /// Returns true if the condition consists of two operands and an operator.
    fn has_operator(&self) -> bool {
        !matches!(
            self,
            Condition::Not(_) | Condition::IsUnknown(_) | Condition::Exists(_)
        )
    }

    /// Writes an operand of AND or OR.
    fn write_operand(&self, f: &mut Formatter<'_>, operand: &Condition) -> fmt::Result {
        match operand.has_operator() && operand.priority() <= self.priority() {
            true => write!(f, "({operand})"),
            false => write!(f, "{operand}"),
        }
    }
}

impl Display for Condition {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let own = self.priority();
        match self {
            Condition::Or(left, right) | Condition::And(left, right) => {
                self.write_operand(f, left)?;
                f.write_str(if own == 0 { " || " } else { " && " })?;
                self.write_operand(f, right)
            }
            Condition::Not(inner) => write!(f, "!({inner})"),
            Condition::IsUnknown(inner) => write!(f, "({inner}) is unknown"),
            Condition::Exists(steps) => {
                f.write_str("exists (")?;
                write_steps(f, steps, false)?;
                f.write_char(')')
            }
            Condition::Compared { left, op, right } => {
                write_steps(f, left, priority(left) <= own)?;
                write!(f, " {} ", op.symbol())?;
                write_steps(f, right, priority(right) <= own)
            }
            Condition::StartsWith { text, start } => {
                write_steps(f, text, priority(text) <= own)?;
                f.write_str(" starts with ")?;
                write_steps(f, start, false)
            }
            Condition::LikeRegex {
                text,
                pattern,
                flags,
                ..
            } => {
                write_steps(f, text, true)?;
                f.write_str(" like_regex ")?;
                write_text(f, pattern)?;
                match flags.is_empty() {
                    true => Ok(()),
                    false => write!(f, " flag \"{flags}\""),
                }
            }
        }
    }
}
