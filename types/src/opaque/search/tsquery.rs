//! The type TSQUERY: lexemes that are combined with `!`, `<->`, `&` and `|`.
//!
//! The stored form is PostgreSQL's binary format: the number of nodes in four bytes, and the nodes.
//! Each operator comes before its right operand, and that before the left one. In memory the order
//! is the reverse, so that a loop with a stack can evaluate a query. No code recurses over a query,
//! because that of a long text is as deep as the text has words.

use bytes::Buf;

use super::Invalid;
use super::lexemes::{self, WEIGHTS};
use super::query_syntax::{self, Dialect};
use crate::limits::{
    LEXEME_DISTANCE_MAX, LEXEME_MAX_BYTES, SEARCH_VALUE_MAX_BYTES, TSQUERY_NODES_MAX,
};
use crate::opaque::Definition;

/// The first byte of a stored [`Term`].
const TERM: u8 = 1;
/// The first byte of a stored [`Operator`].
const OPERATOR: u8 = 2;
pub(super) const TOO_LARGE: Invalid =
    Invalid::Limit("tsquery is too large (max 32767 lexemes and operators, and 1048575 bytes)");
const TOO_FAR: Invalid = Invalid::Limit(
    "distance in phrase operator must be an integer value between zero and 16384 inclusive",
);

/// A condition on the lexemes of a document.
pub const TSQUERY: Definition = Definition {
    number: 7,
    sql: "TSQUERY",
    postgres: "tsquery",
    oid: 3615,
    array: ("tsquery[]", 3645),
    pg_type: "3615 tsquery -1 f b U f 0 3645 i p 0 tsqueryin tsqueryout tsqueryrecv tsquerysend\n\
              3645 _tsquery -1 f b A f 3615 0 i x 0 array_in array_out array_recv array_send",
    pg_proc: "3612 tsqueryin\n3613 tsqueryout\n3641 tsqueryrecv\n3640 tsquerysend",
    sample: "'cat':*AB & !( 'rat' | 'fat' <2> 'dog' )",
    parse: |text| {
        let parsed = query_syntax::parse(text, Dialect::Standard, &mut Builder::term);
        parsed
            .map(|query| query.to_bytes())
            .map_err(Invalid::message)
    },
    is_valid: |bytes| Query::read(bytes).is_some_and(|query| query.to_bytes() == bytes),
    show: text,
    cast_to_text: text,
    cast_from: |_, _| None,
    implicit_from: &[],
    read_binary: |binary| Query::read(binary).map(|query| query.to_bytes()),
    write_binary: <[u8]>::to_vec,
    functions: &[],
};

/// A lexeme that a query looks for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Term {
    /// The text of the lexeme.
    pub text: String,
    /// One bit for each weight that counts, the lowest for D. All weights count if it is 0.
    pub weights: u8,
    /// True if all lexemes count that start with the text.
    pub is_prefix: bool,
}

impl Term {
    /// Creates a term for exactly this lexeme, with any weight.
    pub fn plain(text: String) -> Term {
        Term {
            text,
            weights: 0,
            is_prefix: false,
        }
    }

    /// Returns true if positions with this weight count.
    pub fn accepts(&self, weight: u8) -> bool {
        self.weights == 0 || self.weights & (1 << weight) != 0
    }
}

/// An operator of a query.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Operator {
    /// `!`, the only operator with one operand.
    Not,
    /// `&`
    And,
    /// `|`
    Or,
    /// `<n>`: the right operand begins this many words after the left one.
    Phrase(u16),
}

impl Operator {
    /// Returns a number that is higher for operators that bind more tightly.
    pub(super) fn precedence(self) -> u8 {
        match self {
            Operator::Or => 1,
            Operator::And => 2,
            Operator::Phrase(_) => 3,
            Operator::Not => 4,
        }
    }
}

/// A part of a query.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Node {
    /// A lexeme.
    Term(Term),
    /// An operator, whose operands precede it.
    Operator(Operator),
}

/// A decoded TSQUERY. An empty one matches no document.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Query {
    nodes: Vec<Node>,
}

impl Query {
    /// Decodes the bytes of a value. Returns `None` if they are invalid.
    pub fn read(mut rest: &[u8]) -> Option<Query> {
        let count = rest.try_get_u32().ok()? as usize;
        if count > TSQUERY_NODES_MAX {
            return None;
        }
        let mut nodes = Vec::new();
        let mut missing = count.min(1);
        for _ in 0..count {
            let node = take_node(&mut rest)?;
            missing = missing.checked_sub(1)?
                + match node {
                    Node::Term(_) => 0,
                    Node::Operator(Operator::Not) => 1,
                    Node::Operator(_) => 2,
                };
            nodes.push(node);
        }
        nodes.reverse();
        let query = Query { nodes }.checked().ok()?;
        (missing == 0 && rest.is_empty()).then_some(query)
    }

    /// Returns the bytes of the value. They group `a & (b & c)` as `(a & b) & c`, and the same for
    /// `|`. Both have the same text, and a value must not change when it is restored from its text.
    pub fn to_bytes(&self) -> Vec<u8> {
        let mut bytes = (self.nodes.len() as u32).to_be_bytes().to_vec();
        let starts = self.starts();
        // Each node is paired with the `&` or `|` that joins it to what stands on its left.
        let root = self.nodes.len().checked_sub(1);
        let mut stack = Vec::from_iter(root.map(|root| (root, None)));
        while let Some((at, mut joined_by)) = stack.pop() {
            let node = &self.nodes[at];
            let left = || starts[at - 1] - 1;
            if let Some(operator) = joined_by.take_if(|by| *node != Node::Operator(*by)) {
                put_node(&mut bytes, &Node::Operator(operator));
            }
            match node {
                Node::Operator(operator @ (Operator::And | Operator::Or)) => {
                    stack.extend([(left(), joined_by), (at - 1, Some(*operator))]);
                    continue;
                }
                Node::Operator(Operator::Phrase(_)) => {
                    stack.extend([(left(), None), (at - 1, None)]);
                }
                Node::Operator(Operator::Not) => stack.push((at - 1, None)),
                Node::Term(_) => {}
            }
            put_node(&mut bytes, node);
        }
        bytes
    }

    /// Returns the nodes. Each operator follows its operands.
    pub fn nodes(&self) -> &[Node] {
        &self.nodes
    }

    /// Returns the lexemes with the indexes of their nodes.
    pub fn terms(&self) -> impl DoubleEndedIterator<Item = (usize, &Term)> {
        let nodes = self.nodes.iter().enumerate();
        nodes.filter_map(|(at, node)| match node {
            Node::Term(term) => Some((at, term)),
            Node::Operator(_) => None,
        })
    }

    /// Returns for each node the index of the first node that belongs to it. The left operand of
    /// the operator at `n` therefore ends before `starts[n - 1]`.
    pub fn starts(&self) -> Vec<usize> {
        let mut starts: Vec<usize> = Vec::with_capacity(self.nodes.len());
        for (at, node) in self.nodes.iter().enumerate() {
            starts.push(match node {
                Node::Term(_) => at,
                Node::Operator(Operator::Not) => starts[at - 1],
                Node::Operator(_) => starts[starts[at - 1] - 1],
            });
        }
        starts
    }

    /// Combines two queries with an operator other than `!`. An empty query is left out.
    ///
    /// # Errors
    /// If the result is too large.
    pub fn join(mut self, operator: Operator, right: &Query) -> Result<Query, Invalid> {
        let has_both = !self.nodes.is_empty() && !right.nodes.is_empty();
        self.nodes.extend_from_slice(&right.nodes);
        self.nodes
            .extend(has_both.then_some(Node::Operator(operator)));
        self.checked()
    }

    fn checked(self) -> Result<Query, Invalid> {
        let bytes: usize = self.terms().map(|(_, term)| term.text.len()).sum();
        match self.nodes.len() <= TSQUERY_NODES_MAX && bytes <= SEARCH_VALUE_MAX_BYTES {
            true => Ok(self),
            false => Err(TOO_LARGE),
        }
    }
}

fn put_node(bytes: &mut Vec<u8>, node: &Node) {
    match node {
        Node::Term(term) => {
            bytes.extend([TERM, term.weights, term.is_prefix.into()]);
            bytes.extend(term.text.bytes().chain([0]));
        }
        Node::Operator(Operator::Not) => bytes.extend([OPERATOR, 1]),
        Node::Operator(Operator::And) => bytes.extend([OPERATOR, 2]),
        Node::Operator(Operator::Or) => bytes.extend([OPERATOR, 3]),
        Node::Operator(Operator::Phrase(distance)) => {
            bytes.extend([OPERATOR, 4].into_iter().chain(distance.to_be_bytes()));
        }
    }
}

fn take_node(rest: &mut &[u8]) -> Option<Node> {
    let operator = match rest.try_get_u16().ok()?.to_be_bytes() {
        [TERM, weights @ 0..16] => {
            let prefix = rest.try_get_u8().ok().filter(|prefix| *prefix <= 1)?;
            let text = String::from_utf8(lexemes::take_binary(rest)?.to_vec()).ok()?;
            return Some(Node::Term(Term {
                text,
                weights,
                is_prefix: prefix == 1,
            }));
        }
        [OPERATOR, 1] => Operator::Not,
        [OPERATOR, 2] => Operator::And,
        [OPERATOR, 3] => Operator::Or,
        [OPERATOR, 4] => {
            let distance = rest.try_get_u16().ok();
            Operator::Phrase(distance.filter(|words| *words <= LEXEME_DISTANCE_MAX)?)
        }
        _ => return None,
    };
    Some(Node::Operator(operator))
}

/// An operand whose operator has not been added yet.
#[derive(Clone, Copy, Default)]
struct Operand {
    /// False if it consists of stop words. Then `before` and `after` are the same.
    has_nodes: bool,
    /// Number of words that dropped stop words take at its start.
    before: u16,
    /// The same at its end.
    after: u16,
}

/// Creates a query from operands and operators, each operator after its operands. It drops stop
/// words with their operators, and adds their places to the distances in phrases.
#[derive(Default)]
pub struct Builder {
    nodes: Vec<Node>,
    operands: Vec<Operand>,
}

impl Builder {
    /// Adds a lexeme as an operand.
    ///
    /// # Errors
    /// If the lexeme is invalid, or the query is too large.
    pub fn term(&mut self, term: Term) -> Result<(), Invalid> {
        if term.text.len() > LEXEME_MAX_BYTES {
            return Err(Invalid::Limit("word is too long in tsquery"));
        }
        if !lexemes::is_valid(term.text.as_bytes()) {
            return Err(query_syntax::SYNTAX);
        }
        if self.nodes.len() >= TSQUERY_NODES_MAX {
            return Err(TOO_LARGE);
        }
        self.nodes.push(Node::Term(term));
        self.operands.push(Operand {
            has_nodes: true,
            ..Operand::default()
        });
        Ok(())
    }

    /// Adds a stop word as an operand.
    pub fn stop_word(&mut self) {
        self.operands.push(Operand::default());
    }

    /// Applies an operator to the last operands.
    ///
    /// # Errors
    /// If an operand is missing, or a distance or the query is too large.
    pub fn operator(&mut self, mut operator: Operator) -> Result<(), Invalid> {
        let right = self.operands.pop().ok_or(query_syntax::SYNTAX)?;
        let (mut result, mut is_kept) = (right, right.has_nodes);
        if operator != Operator::Not {
            let left = self.operands.pop().ok_or(query_syntax::SYNTAX)?;
            is_kept &= left.has_nodes;
            let mut gap = None;
            if let Operator::Phrase(distance) = &mut operator {
                *distance = distance.saturating_add(left.after);
                *distance = distance.saturating_add(right.before);
                gap = Some(*distance);
            }
            let (before, after) = match (gap, left.has_nodes, right.has_nodes) {
                (Some(gap), ..) if gap > LEXEME_DISTANCE_MAX => return Err(TOO_FAR),
                (Some(_), true, true) => (left.before, right.after),
                (Some(gap), true, false) => (left.before, gap),
                (Some(gap), false, true) => (gap, right.after),
                (Some(gap), false, false) => (gap, gap),
                (None, true, true) => (0, 0),
                (None, true, false) => (left.before, left.after),
                (None, false, true) => (right.before, right.after),
                (None, false, false) => {
                    (left.before.max(right.before), left.after.max(right.after))
                }
            };
            result = Operand {
                has_nodes: left.has_nodes || right.has_nodes,
                before,
                after,
            };
        }
        self.nodes
            .extend(is_kept.then_some(Node::Operator(operator)));
        self.operands.push(result);
        match self.nodes.len() <= TSQUERY_NODES_MAX {
            true => Ok(()),
            false => Err(TOO_LARGE),
        }
    }

    /// Returns the query.
    ///
    /// # Errors
    /// If an operator is missing, or the query is too large.
    pub fn finish(self) -> Result<Query, Invalid> {
        match self.operands.len() {
            0 | 1 => Query { nodes: self.nodes }.checked(),
            _ => Err(query_syntax::SYNTAX),
        }
    }
}

/// A part of a query's text that is still to be written.
enum Unwritten {
    /// The index of a node, and the lowest precedence that needs no parentheses there.
    Node(usize, u8),
    Operator(Operator),
    Close,
}

fn text(bytes: &[u8]) -> String {
    let query = Query::read(bytes).unwrap_or_default();
    let (starts, mut text) = (query.starts(), String::new());
    let root = query.nodes.len().checked_sub(1);
    let mut stack = Vec::from_iter(root.map(|root| Unwritten::Node(root, 0)));
    while let Some(next) = stack.pop() {
        match next {
            Unwritten::Close => text.push_str(" )"),
            Unwritten::Operator(Operator::Not) => text.push('!'),
            Unwritten::Operator(Operator::And) => text.push_str(" & "),
            Unwritten::Operator(Operator::Or) => text.push_str(" | "),
            Unwritten::Operator(Operator::Phrase(1)) => text.push_str(" <-> "),
            Unwritten::Operator(Operator::Phrase(words)) => text.push_str(&format!(" <{words}> ")),
            Unwritten::Node(at, lowest) => match &query.nodes[at] {
                Node::Term(term) => write_term(&mut text, term),
                Node::Operator(operator) => {
                    let own = operator.precedence();
                    if own < lowest {
                        text.push_str("( ");
                        stack.push(Unwritten::Close);
                    }
                    // The order of phrase operators matters, unlike that of the others.
                    let right = own + u8::from(matches!(operator, Operator::Phrase(_)));
                    stack.push(Unwritten::Node(at - 1, right));
                    stack.push(Unwritten::Operator(*operator));
                    if *operator != Operator::Not {
                        stack.push(Unwritten::Node(starts[at - 1] - 1, own));
                    }
                }
            },
        }
    }
    text
}

fn write_term(text: &mut String, term: &Term) {
    lexemes::write(text, term.text.as_bytes());
    if term.is_prefix || term.weights != 0 {
        text.push_str(if term.is_prefix { ":*" } else { ":" });
    }
    let weights = (0..4).rev().filter(|at| term.weights & (1 << at) != 0);
    text.extend(weights.map(|at: usize| WEIGHTS[at]));
}
