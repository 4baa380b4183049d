//! Parses the sequences of columns, which are SERIAL, IDENTITY and AUTO_INCREMENT, the options of
//! sequences, and calls of `nextval`.

use std::ops::ControlFlow;

use sqlparser::ast::{
    DataType as SqlType, Expr, Function, FunctionArg, FunctionArgExpr, FunctionArguments, Value,
    Visit,
};
use sqlparser::tokenizer::{Location, Token};
use types::Result;
use types::value::DataType;

use super::clauses::if_exists;
use super::column_types::column_type;
use super::tokens::{Tokens, invalid};
use crate::names::{QualifiedName, fold};
use crate::statement::{ColumnSequence, IdentityChange, SequenceKind, SequenceOptions};
use crate::visitors::visit_expressions;

/// Takes SERIAL or one of its other names, if it is next. Returns the type of the column.
pub(super) fn serial(tokens: &mut Tokens<'_>) -> Option<(DataType, ColumnSequence)> {
    [
        ("SMALLSERIAL", DataType::SmallInt),
        ("SERIAL2", DataType::SmallInt),
        ("SERIAL", DataType::Int),
        ("SERIAL4", DataType::Int),
        ("BIGSERIAL", DataType::BigInt),
        ("SERIAL8", DataType::BigInt),
    ]
    .into_iter()
    .find(|(word, _)| tokens.take_words(&[*word]))
    .map(|(_, data_type)| {
        let sequence = ColumnSequence {
            kind: SequenceKind::Serial,
            options: SequenceOptions::default(),
        };
        (data_type, sequence)
    })
}

/// Parses `GENERATED {ALWAYS|BY DEFAULT} AS IDENTITY [(options)]` or AUTO_INCREMENT, if it is next.
pub(super) fn identity(tokens: &mut Tokens<'_>) -> Result<Option<ColumnSequence>> {
    let kind = if tokens.take_words(&["GENERATED", "ALWAYS", "AS", "IDENTITY"]) {
        SequenceKind::Always
    } else if tokens.take_words(&["GENERATED", "BY", "DEFAULT", "AS", "IDENTITY"])
        || tokens.take_words(&["AUTO_INCREMENT"])
    {
        SequenceKind::ByDefault
    } else {
        return Ok(None);
    };
    let mut found = SequenceOptions::default();
    if tokens.take(&Token::LParen) {
        let name = match tokens.take_words(&["SEQUENCE", "NAME"]) {
            true => Some(tokens.qualified_name("a sequence")?),
            false => None,
        };
        found = SequenceOptions {
            name,
            ..options(tokens)?
        };
        tokens.expect(&Token::RParen)?;
    }
    Ok(Some(ColumnSequence {
        kind,
        options: found,
    }))
}

/// Parses the change of an identity column in ALTER TABLE, if it is next.
pub(super) fn identity_change(tokens: &mut Tokens<'_>) -> Result<Option<IdentityChange>> {
    if tokens.take_words(&["DROP", "IDENTITY"]) {
        let if_exists = if_exists(tokens)?;
        return Ok(Some(IdentityChange::Drop { if_exists }));
    }
    if tokens.take_words(&["ADD"]) {
        let sequence = identity(tokens)?;
        let expected = || tokens.expected("GENERATED … AS IDENTITY");
        return Ok(Some(IdentityChange::Add(sequence.ok_or_else(expected)?)));
    }
    let (mut always, mut options) = (None, SequenceOptions::default());
    let mut is_found = false;
    loop {
        let at = tokens.location();
        if tokens.take_words(&["SET", "GENERATED"]) {
            let is_always = tokens.take_words(&["ALWAYS"]);
            if !is_always {
                tokens.expect_words(&["BY", "DEFAULT"])?;
            }
            expect_first(set(&mut always, is_always), at)?;
        } else if tokens.peek_words(&["RESTART"]) {
            option(tokens, &mut options)?;
        } else if tokens.take_words(&["SET"]) {
            let refused = ["AS", "OWNED", "RESTART"];
            if refused.iter().any(|word| tokens.peek_words(&[word]))
                || !option(tokens, &mut options)?
            {
                return Err(tokens
                    .expected("DEFAULT, NOT NULL, TYPE, GENERATED or an option of the sequence"));
            }
        } else {
            return Ok(is_found.then_some(IdentityChange::Set { always, options }));
        }
        is_found = true;
    }
}

/// Parses the options of a sequence. Stops at the first token that is not part of an option.
pub(super) fn options(tokens: &mut Tokens<'_>) -> Result<SequenceOptions> {
    let mut options = SequenceOptions::default();
    while option(tokens, &mut options)? {}
    Ok(options)
}

/// Parses one option of a sequence. Returns false if the next token is not part of an option.
fn option(tokens: &mut Tokens<'_>, options: &mut SequenceOptions) -> Result<bool> {
    let at = tokens.location();
    let is_first = if tokens.take_words(&["AS"]) {
        set(&mut options.data_type, column_type(tokens)?.data_type)
    } else if tokens.take_words(&["INCREMENT"]) {
        let _noise = tokens.take_words(&["BY"]);
        set(&mut options.increment, number(tokens)?)
    } else if tokens.take_words(&["MINVALUE"]) {
        set(&mut options.min, Some(number(tokens)?))
    } else if tokens.take_words(&["NO", "MINVALUE"]) {
        set(&mut options.min, None)
    } else if tokens.take_words(&["MAXVALUE"]) {
        set(&mut options.max, Some(number(tokens)?))
    } else if tokens.take_words(&["NO", "MAXVALUE"]) {
        set(&mut options.max, None)
    } else if tokens.take_words(&["START"]) {
        let _noise = tokens.take_words(&["WITH"]);
        set(&mut options.start, number(tokens)?)
    } else if tokens.take_words(&["RESTART"]) {
        let is_negative = tokens.take(&Token::Minus);
        if is_negative {
            tokens.step_back();
        }
        let has_number = is_negative || tokens.take_words(&["WITH"]) || tokens.at_number();
        let number = has_number.then(|| number(tokens)).transpose()?;
        set(&mut options.restart, number)
    } else if tokens.take_words(&["CACHE"]) {
        // CACHE has no effect, because the leader hands out all numbers from memory.
        if tokens.number::<u64>("a number of values")? == 0 {
            return Err(invalid("CACHE (0) must be greater than zero", at));
        }
        true
    } else if tokens.take_words(&["CYCLE"]) {
        set(&mut options.cycle, true)
    } else if tokens.take_words(&["NO", "CYCLE"]) {
        set(&mut options.cycle, false)
    } else if tokens.take_words(&["OWNED", "BY"]) {
        set(&mut options.owned_by, owner(tokens)?)
    } else {
        return Ok(false);
    };
    expect_first(is_first, at)?;
    Ok(true)
}

fn expect_first(is_first: bool, at: Location) -> Result<()> {
    match is_first {
        true => Ok(()),
        false => Err(invalid("conflicting or redundant options", at)),
    }
}

/// Returns false if the option was set before.
fn set<T>(option: &mut Option<T>, value: T) -> bool {
    option.replace(value).is_none()
}

/// Parses `table.column` or `namespace.table.column`. Returns `None` for NONE.
fn owner(tokens: &mut Tokens<'_>) -> Result<Option<(QualifiedName, String)>> {
    if tokens.take_words(&["NONE"]) {
        return Ok(None);
    }
    tokens.qualified_column().map(Some)
}

fn number(tokens: &mut Tokens<'_>) -> Result<i64> {
    let at = tokens.location();
    let negative = tokens.take(&Token::Minus);
    let number = i128::from(tokens.number::<u64>("a number")?);
    let number = if negative { -number } else { number };
    i64::try_from(number).map_err(|_| {
        invalid(
            &format!("value \"{number}\" is out of range for type bigint"),
            at,
        )
    })
}

/// Checks a column that has a sequence of its own.
pub(super) fn check_column(
    (name, data_type): (&str, DataType),
    sequence: &ColumnSequence,
    nullable: Option<bool>,
    has_default: bool,
    at: Location,
) -> Result<()> {
    let is_serial = sequence.kind == SequenceKind::Serial;
    let is_whole = data_type.is_whole();
    let message = if !is_whole {
        "identity column type must be smallint, integer, or bigint".to_owned()
    } else if nullable == Some(true) {
        format!("conflicting NULL/NOT NULL declarations for column \"{name}\"")
    } else if has_default && is_serial {
        format!("multiple default values specified for column \"{name}\"")
    } else if has_default {
        format!("both default and identity specified for column \"{name}\"")
    } else {
        return Ok(());
    };
    Err(invalid(&message, at))
}

/// Returns the name in `nextval('name')` or `nextval('name'::regclass)`.
pub(super) fn next_call(expr: &Expr) -> Option<String> {
    let Expr::Function(function) = expr else {
        return None;
    };
    let FunctionArguments::List(list) = &function.args else {
        return None;
    };
    let [FunctionArg::Unnamed(FunctionArgExpr::Expr(argument))] = list.args.as_slice() else {
        return None;
    };
    let name = match argument {
        Expr::Cast {
            expr,
            data_type: SqlType::Regclass,
            ..
        } => &**expr,
        name => name,
    };
    match name {
        Expr::Value(literal) if is_named(function, &["nextval"]) => match &literal.value {
            // A stored expression can have escapes in all its strings; see `expression_text`.
            Value::SingleQuotedString(name) | Value::EscapedStringLiteral(name) => {
                Some(name.clone())
            }
            _ => None,
        },
        _ => None,
    }
}

/// Returns true if a query or an expression calls a function that changes sequences. Such a query
/// is a write.
pub(super) fn changes_sequences(tree: &impl Visit) -> bool {
    calls(tree, &["nextval", "setval"])
}

/// Returns true if a query or an expression calls one of these functions.
pub fn calls(tree: &impl Visit, names: &[&str]) -> bool {
    let found = visit_expressions(tree, |expr| match expr {
        Expr::Function(function) if is_named(function, names) => ControlFlow::Break(()),
        _ => ControlFlow::Continue(()),
    });
    found.is_break()
}

/// Returns the number of calls of the functions with these names.
pub fn count_calls(tree: &impl Visit, names: &[&str]) -> usize {
    let mut count = 0;
    let _: ControlFlow<()> = visit_expressions(tree, |expr| {
        count += usize::from(matches!(expr, Expr::Function(call) if is_named(call, names)));
        ControlFlow::Continue(())
    });
    count
}

/// Returns the name in a call such as `nextval('s')` or `setval('s'::regclass, 1)`, if it is a
/// literal.
pub fn called_sequence(expr: &mut Expr) -> Option<&mut String> {
    let Expr::Function(function) = expr else {
        return None;
    };
    if !is_named(function, &["currval", "nextval", "setval"]) {
        return None;
    }
    let FunctionArguments::List(list) = &mut function.args else {
        return None;
    };
    let FunctionArg::Unnamed(FunctionArgExpr::Expr(argument)) = list.args.first_mut()? else {
        return None;
    };
    literal_text(argument)
}

/// Returns the text of a literal, which can have casts.
fn literal_text(expr: &mut Expr) -> Option<&mut String> {
    match expr {
        Expr::Cast { expr: inner, .. } | Expr::Nested(inner) => literal_text(inner),
        Expr::Value(literal) => match &mut literal.value {
            Value::SingleQuotedString(text) | Value::EscapedStringLiteral(text) => Some(text),
            _ => None,
        },
        _ => None,
    }
}

pub(super) fn is_named(function: &Function, names: &[&str]) -> bool {
    let name = function.name.0.last().and_then(|part| part.as_ident());
    name.is_some_and(|name| names.contains(&fold(name).as_str()))
}
