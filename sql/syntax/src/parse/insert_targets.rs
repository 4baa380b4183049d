//! Parses the columns of INSERT, which can have subscripts: `INSERT INTO t (a[1], a[2]) VALUES …`.

use sqlparser::ast::{Expr, Ident, Subscript};
use sqlparser::tokenizer::{Location, Token};
use types::{Result, SqlState};

use super::dialect::size;
use super::subscripts::subscripts;
use super::tokens::{Tokens, invalid, unsupported};
use crate::calls::with_part;
use crate::statement::{InsertSource, InsertValue};
use crate::visitors::has_subquery;
use crate::visitors::names_column;

/// The columns that an INSERT names.
pub(super) struct Targets {
    /// The names as they are written. Those with subscripts can be repeated.
    pub names: Vec<String>,
    /// The subscripts after each name.
    subscripts: Vec<Vec<Subscript>>,
}

impl Targets {
    /// Parses the list of columns, if there is one.
    pub fn parse(tokens: &mut Tokens<'_>) -> Result<Option<Targets>> {
        if !tokens.take(&Token::LParen) {
            return Ok(None);
        }
        if tokens.at_query() {
            // The parenthesis belongs to the query: `INSERT INTO t (SELECT …)`.
            tokens.step_back();
            return Ok(None);
        }
        let (mut names, mut all) = (Vec::<String>::new(), Vec::<Vec<Subscript>>::new());
        loop {
            let at = tokens.location();
            let name = tokens.name("a column")?;
            let earlier = names.iter().zip(&all).filter(|(known, _)| **known == name);
            let earlier: Vec<usize> = earlier.map(|(_, of)| of.len()).collect();
            let own = subscripts(tokens, earlier.iter().sum())?;
            if earlier.contains(&0) || (!earlier.is_empty() && own.is_empty()) {
                let message = format!("column \"{name}\" specified more than once");
                return Err(invalid(&message, at).with_state(SqlState::DuplicateColumn));
            }
            names.push(name);
            all.push(own);
            if !tokens.take(&Token::Comma) {
                break;
            }
        }
        tokens.expect(&Token::RParen)?;
        Ok(Some(Targets {
            names,
            subscripts: all,
        }))
    }

    /// Returns true if a column has subscripts.
    pub fn has_subscripts(&self) -> bool {
        self.subscripts.iter().any(|of| !of.is_empty())
    }

    /// Returns each column once, and combines the values for its parts into one expression. This
    /// expression names the column, which is NULL when it is evaluated.
    pub fn merged(
        self,
        tokens: &Tokens<'_>,
        source: &mut InsertSource,
        at: Location,
    ) -> Result<Vec<String>> {
        if !self.has_subscripts() {
            return Ok(self.names);
        }
        let InsertSource::Values(rows) = source else {
            let message = "not supported: subscripts in the columns of INSERT without VALUES; \
                           assign the whole array";
            return Err(unsupported(message, at));
        };
        // Each row gets a copy of the subscripts.
        let copied = self.copied().len() / size_of::<Expr>();
        tokens.charge(rows.len().saturating_mul(size(&self.subscripts) + copied))?;
        let (mut columns, mut places) = (Vec::<String>::new(), Vec::new());
        for name in &self.names {
            let known = columns.iter().position(|known| known == name);
            places.push(known.unwrap_or(columns.len()));
            columns.extend(known.is_none().then(|| name.clone()));
        }
        let column =
            |name: &String| InsertValue::Expr(Expr::Identifier(Ident::with_quote('"', name)));
        for row in rows {
            let given = std::mem::replace(row, columns.iter().map(column).collect());
            for ((value, place), subscripts) in given.into_iter().zip(&places).zip(&self.subscripts)
            {
                let before = std::mem::replace(&mut row[*place], InsertValue::Default);
                row[*place] =
                    assigned(before, value, subscripts).map_err(|why| unsupported(why, at))?;
            }
        }
        Ok(columns)
    }

    /// Returns the text of all subscripts.
    fn copied(&self) -> String {
        self.subscripts
            .iter()
            .flatten()
            .map(ToString::to_string)
            .collect()
    }
}

/// Returns the value of a column after `value` has been assigned to the part with these subscripts.
fn assigned(
    before: InsertValue,
    value: InsertValue,
    subscripts: &[Subscript],
) -> std::result::Result<InsertValue, &'static str> {
    match (before, value) {
        (_, whole) if subscripts.is_empty() => Ok(whole),
        (InsertValue::Expr(before), InsertValue::Expr(value)) => {
            let reads_rows = names_column(&value) || subscripts.iter().any(names_column);
            let assigned = with_part(before, value, subscripts);
            match reads_rows || has_subquery(&assigned) {
                true => Err(
                    "not supported: subqueries and columns in the values for subscripts in \
                             the columns of INSERT; assign the whole array",
                ),
                false => Ok(InsertValue::Expr(assigned)),
            }
        }
        _ => Err("cannot set an array element to DEFAULT"),
    }
}
