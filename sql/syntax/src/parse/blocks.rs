//! Parses the blocks of PL/pgSQL in DO and in the functions of triggers.
//!
//! Both have assignments, IF, RAISE EXCEPTION and RETURN. Only DO has variables, SQL statements,
//! notices and handlers.

use std::collections::BTreeMap;
use std::ops::ControlFlow;

use sqlparser::ast::Expr;
use sqlparser::tokenizer::{Location, Token};
use types::limits::STATEMENTS_MAX;
use types::{Error, Result};

use super::dialect::BoundedDialect;
use super::into_clauses;
use super::tokens::{Tokens, invalid, unsupported};
use crate::limits::SQL_BLOCK_DEPTH_MAX;
use crate::names::fold;
use crate::statement::{
    CONDITIONS, DoBlock, DoBranch, DoHandler, DoRaise, DoStep, DoTargets, DoVariable, Statement,
};
use crate::unsupported::of_statement;
use crate::visitors::{has_locks, has_subquery, visit_expressions};

/// Words that end a list of statements.
const ENDS: [&str; 6] = ["ELSE", "ELSEIF", "ELSIF", "END", "EXCEPTION", "WHEN"];

/// The first words of the kinds of statements that a block can contain without INTO.
const KINDS: [&str; 12] = [
    "ALTER", "ANALYZE", "COMMENT", "CREATE", "DELETE", "DROP", "GRANT", "INSERT", "MERGE",
    "REVOKE", "TRUNCATE", "UPDATE",
];

/// The levels of RAISE. PostgreSQL sends the first two only to its log.
const LEVELS: [&str; 6] = ["DEBUG", "LOG", "INFO", "NOTICE", "WARNING", "EXCEPTION"];

/// A function that parses any statement.
pub(super) type ParseStatement = fn(&mut Tokens<'_>) -> Result<Statement>;

/// Parses the body of a trigger's function.
///
/// # Errors
/// `INVALID_SQL` if it is invalid, or does more than assign to NEW and raise errors.
pub fn function_body(code: &str) -> Result<DoBlock> {
    parse(code, None)
}

/// Parses the `code` of the string literal at a position of `tokens`. Without `parse_statement`, it
/// is the body of a function.
pub(super) fn in_literal(
    tokens: &Tokens<'_>,
    (code, at): (&str, Location),
    parse_statement: Option<ParseStatement>,
) -> Result<DoBlock> {
    // Parse an invalid block again, so that the error has the right position. Doing this for every
    // block would take long if many of them are at the end of a long text.
    parse(code, parse_statement)
        .or_else(|_| parse(&in_place(code, tokens.text_from(at), at), parse_statement))
}

fn parse(code: &str, parse_statement: Option<ParseStatement>) -> Result<DoBlock> {
    let (dialect, mut clauses) = (BoundedDialect::new(), BTreeMap::new());
    let tokens = Tokens::edited(code, &dialect, &mut |tokens| {
        if parse_statement.is_some() {
            clauses = into_clauses::take(tokens);
        }
    })?;
    let mut parser = BlockParser {
        tokens,
        parse_statement,
        clauses,
        variables: Vec::new(),
        depth: 0,
        count: 0,
    };
    let block = parser.block()?;
    let _optional = parser.tokens.take_semicolon();
    match parser.clauses.keys().next() {
        _ if !parser.tokens.at_end() => Err(parser.tokens.expected("the end of the block")),
        Some(at) => Err(invalid("syntax error at or near \"INTO\"", *at)),
        None => Ok(block),
    }
}

/// Returns the code with as much space before it as it has in the statement, so that errors have
/// the right positions. `literal` begins with the string that contains the code.
fn in_place(code: &str, literal: &str, at: Location) -> String {
    let before = |number: u64| usize::try_from(number).map_or(0, |number| number.saturating_sub(1));
    let quote = literal.find(code).unwrap_or(1);
    let lines = "\n".repeat(before(at.line));
    let columns = " ".repeat(before(at.column) + quote);
    format!("{lines}{columns}{code}")
}

struct BlockParser<'a> {
    tokens: Tokens<'a>,
    /// `None` in the body of a function.
    parse_statement: Option<ParseStatement>,
    /// The INTO clauses that no statement has taken yet.
    clauses: BTreeMap<Location, DoTargets>,
    /// The variables of the blocks around the current position, each with true for CONSTANT.
    variables: Vec<(String, bool)>,
    /// Number of blocks and IF statements around the current position.
    depth: usize,
    /// Number of statements, conditions and variables so far.
    count: usize,
}

impl BlockParser<'_> {
    fn is_function(&self) -> bool {
        self.parse_statement.is_none()
    }

    fn block(&mut self) -> Result<DoBlock> {
        let outer = self.variables.len();
        let mut declared = Vec::new();
        while self.tokens.take_words(&["DECLARE"]) {
            while !self.tokens.peek_words(&["BEGIN"]) && !self.tokens.peek_words(&["DECLARE"]) {
                declared.push(DoStep::Declare(Box::new(self.variable(outer)?)));
                self.tokens.expect(&Token::SemiColon)?;
            }
        }
        self.tokens.expect_words(&["BEGIN"])?;
        let mut block = DoBlock {
            steps: self.steps()?,
            ..DoBlock::default()
        };
        if self.is_function() && self.tokens.peek_words(&["EXCEPTION"]) {
            return Err(not_in_function("EXCEPTION", self.tokens.location()));
        }
        if self.tokens.take_words(&["EXCEPTION"]) {
            self.tokens.expect_words(&["WHEN"])?;
            block.handlers.push(self.handler()?);
            while self.tokens.take_words(&["WHEN"]) {
                block.handlers.push(self.handler()?);
            }
        }
        self.tokens.expect_words(&["END"])?;
        self.variables.truncate(outer);
        if declared.is_empty() {
            return Ok(block);
        }
        // The variables get a block of their own, because EXCEPTION sees them too.
        declared.push(DoStep::Run(Box::new(Statement::Do(block))));
        Ok(DoBlock {
            steps: declared,
            ..DoBlock::default()
        })
    }

    /// Parses a declaration. The variables before position `outer` belong to other blocks.
    fn variable(&mut self, outer: usize) -> Result<DoVariable> {
        self.count_one()?;
        let at = self.tokens.location();
        if self.is_function() {
            return Err(not_in_function("variables", at));
        }
        let name = self.tokens.name("a variable")?;
        if self.variables[outer..].iter().any(|(of, _)| *of == name) {
            return Err(invalid(&format!("duplicate declaration of \"{name}\""), at));
        }
        let is_constant = self.tokens.take_words(&["CONSTANT"]);
        let is_row = self.tokens.peek_words(&["RECORD"]) || self.tokens.peek_words(&["CURSOR"]);
        let data_type = self.tokens.data_type()?;
        if is_row || self.tokens.at(&Token::Mod) || self.tokens.peek_words(&["NOT"]) {
            let message = "not supported: RECORD, CURSOR, %TYPE, %ROWTYPE and NOT NULL in DECLARE; \
                           name the type of each variable";
            return Err(unsupported(message, at));
        }
        let has_default = self.take_assignment() || self.tokens.take_words(&["DEFAULT"]);
        let default = has_default.then(|| self.expr()).transpose()?;
        self.variables.push((name.clone(), is_constant));
        Ok(DoVariable {
            name,
            data_type,
            default,
        })
    }

    /// Parses the part of EXCEPTION after WHEN.
    fn handler(&mut self) -> Result<DoHandler> {
        let mut conditions = Vec::new();
        loop {
            let at = self.tokens.location();
            let name = self.tokens.name("a condition")?;
            let known = CONDITIONS.into_iter().find(|known| *known == name);
            conditions.push(known.ok_or_else(|| {
                let known = CONDITIONS.join(", ");
                let message = format!("not supported: EXCEPTION WHEN {name}; known are {known}");
                unsupported(&message, at)
            })?);
            if !self.tokens.take_words(&["OR"]) {
                break;
            }
        }
        self.tokens.expect_words(&["THEN"])?;
        let steps = self.steps()?;
        Ok(DoHandler { conditions, steps })
    }

    fn steps(&mut self) -> Result<Vec<DoStep>> {
        if self.depth == SQL_BLOCK_DEPTH_MAX {
            let message = format!("blocks are nested more than {SQL_BLOCK_DEPTH_MAX} levels deep");
            return Err(self.tokens.error(&message));
        }
        self.depth += 1;
        let mut steps = Vec::new();
        while !self.tokens.at_end() && !ENDS.iter().any(|end| self.tokens.peek_words(&[end])) {
            steps.extend(self.step()?);
            self.tokens.expect(&Token::SemiColon)?;
        }
        self.depth -= 1;
        Ok(steps)
    }

    /// Parses a statement. Returns `None` if it has no effect.
    fn step(&mut self) -> Result<Option<DoStep>> {
        self.count_one()?;
        if self.tokens.take_words(&["NULL"]) {
            return Ok(None);
        }
        if self.tokens.take_words(&["IF"]) {
            return Ok(Some(DoStep::If(self.branches()?)));
        }
        let Some(parse_statement) = self.parse_statement else {
            return self.step_of_function().map(Some);
        };
        let at = self.tokens.location();
        let second = self.tokens.rest().nth(1);
        let step = if matches!(second, Some(Token::Assignment | Token::Eq)) {
            let name = self.tokens.name("a variable")?;
            self.check_target(&name, at)?;
            self.take_assignment();
            DoStep::Assign(name, Box::new(self.expr()?))
        } else if self.tokens.take_words(&["RAISE"]) {
            return self.raise();
        } else if self.tokens.take_words(&["RETURN"]) {
            DoStep::Return
        } else if self.tokens.peek_words(&["BEGIN"]) || self.tokens.peek_words(&["DECLARE"]) {
            DoStep::Run(Box::new(Statement::Do(self.block()?)))
        } else {
            self.statement(parse_statement)?
        };
        Ok(Some(step))
    }

    /// Parses RETURN NEW, RAISE EXCEPTION, or an assignment to a column of NEW.
    fn step_of_function(&mut self) -> Result<DoStep> {
        let at = self.tokens.location();
        if self.tokens.take_words(&["RAISE"]) {
            return match self.raise()? {
                Some(DoStep::Raise(raise)) if raise.is_error => Ok(DoStep::Raise(raise)),
                _ => Err(not_in_function("RAISE of anything but an error's text", at)),
            };
        }
        if self.tokens.take_words(&["RETURN"]) {
            return match self.tokens.take_words(&["NEW"]) {
                true => Ok(DoStep::Return),
                false => Err(not_in_function("RETURN of anything but NEW", at)),
            };
        }
        if !self.tokens.peek_words(&["NEW"]) {
            return Err(match self.tokens.statement_word() {
                Some(word) => not_in_function(&word, at),
                None => self.tokens.expected("a statement"),
            });
        }
        let target = self.tokens.qualified_name("a column")?;
        if target.namespace.is_none() || self.tokens.at(&Token::LBracket) {
            return Err(not_in_function("this assignment", at));
        }
        if !self.take_assignment() {
            return Err(self.tokens.expected(":="));
        }
        Ok(DoStep::Assign(target.name, Box::new(self.expr()?)))
    }

    fn take_assignment(&mut self) -> bool {
        self.tokens.take(&Token::Assignment) || self.tokens.take(&Token::Eq)
    }

    /// Checks that a statement can assign to this variable.
    fn check_target(&self, name: &str, at: Location) -> Result<()> {
        let (problem, state) = match self.variables.iter().rfind(|(of, _)| of == name) {
            Some((_, false)) => return Ok(()),
            Some((_, true)) => ("is declared CONSTANT", types::SqlState::ErrorInAssignment),
            None => ("is not a known variable", types::SqlState::SyntaxError),
        };
        Err(invalid(&format!("\"{name}\" {problem}"), at).with_state(state))
    }

    fn count_one(&mut self) -> Result<()> {
        self.count += 1;
        match self.count > STATEMENTS_MAX {
            true => {
                let message = format!("more than {STATEMENTS_MAX} statements and conditions");
                Err(self.tokens.error(&message))
            }
            false => Ok(()),
        }
    }

    /// Parses the part of RAISE after this word. Returns `None` if the client gets no message.
    fn raise(&mut self) -> Result<Option<DoStep>> {
        if self.tokens.at_statement_end() {
            return Ok(Some(DoStep::RaiseAgain));
        }
        let mut levels = LEVELS.into_iter();
        let level = levels.find(|level| self.tokens.take_words(&[level]));
        let is_error = matches!(level, None | Some("EXCEPTION"));
        let at = self.tokens.location();
        let mut format = self.tokens.string("a message")?;
        let mut values = Vec::new();
        while self.tokens.take(&Token::Comma) {
            values.push(self.raised_value()?);
        }
        // Releases have accepted any number of values for a notice.
        let places = format.replace("%%", "").matches('%').count();
        if is_error && places != values.len() {
            let amount = if places > values.len() { "few" } else { "many" };
            let message = format!("too {amount} parameters specified for RAISE");
            return Err(invalid(&message, at));
        }
        let mut has_option = self.tokens.take_words(&["USING"]);
        while has_option {
            if !self.tokens.take_words(&["DETAIL"]) && !self.tokens.take_words(&["HINT"]) {
                let message = "not supported: options of RAISE other than DETAIL and HINT";
                return Err(self.tokens.unsupported(message));
            }
            if !self.take_assignment() {
                return Err(self.tokens.expected("="));
            }
            format.push_str("; %");
            values.push(self.raised_value()?);
            has_option = self.tokens.take(&Token::Comma);
        }
        let raise = DoRaise {
            is_error,
            level: level.unwrap_or("EXCEPTION"),
            format,
            values,
        };
        Ok((!matches!(level, Some("DEBUG" | "LOG"))).then_some(DoStep::Raise(raise)))
    }

    /// Parses a value of RAISE. In DO, releases have accepted any expression for a notice.
    fn raised_value(&mut self) -> Result<Expr> {
        match self.is_function() {
            true => self.expr(),
            false => self.tokens.expr(),
        }
    }

    fn statement(&mut self, parse_statement: ParseStatement) -> Result<DoStep> {
        let at = self.tokens.location();
        if self.tokens.peek_words(&["DO"]) {
            return Err(unsupported("not supported: DO in DO", at));
        }
        // Outside of DO, this would run a prepared statement with the name `format`.
        if self.tokens.peek_words(&["EXECUTE", "FORMAT"])
            && let Some(feature) = of_statement(&self.tokens.statement_from(self.tokens.index()))
        {
            return Err(unsupported(&feature, at));
        }
        let statement = Box::new(parse_statement(&mut self.tokens)?);
        if statement.locks_rows() {
            return Err(no_locks(at));
        }
        let kind = match *statement {
            // A DROP of several objects is a block, too.
            Statement::Do(_) => "DROP",
            Statement::AdvisoryLocks(_) => "advisory locks",
            _ => statement.kind(),
        };
        let place = self.clauses.range(at..).next().map(|(place, _)| *place);
        let place = place.filter(|place| *place < self.tokens.location());
        if let Some((place, targets)) = place.and_then(|at| self.clauses.remove_entry(&at)) {
            for name in &targets.names {
                self.check_target(name, place)?;
            }
            return match kind {
                "SELECT" | "INSERT" | "UPDATE" | "DELETE" => Ok(DoStep::Into(statement, targets)),
                _ => Err(unsupported(&format!("not supported: {kind} with INTO"), at)),
            };
        }
        match kind.split(' ').next() {
            Some(word) if KINDS.contains(&word) => Ok(DoStep::Run(statement)),
            Some("SELECT") => Err(invalid("query has no destination for result data", at)),
            _ => Err(unsupported(&format!("not supported: {kind} in DO"), at)),
        }
    }

    /// Parses the part of IF after this word, up to END IF.
    fn branches(&mut self) -> Result<Vec<DoBranch>> {
        let mut branches = Vec::new();
        loop {
            self.count_one()?;
            let condition = Some(self.expr()?);
            self.tokens.expect_words(&["THEN"])?;
            let steps = self.steps()?;
            branches.push(DoBranch { condition, steps });
            if !self.tokens.take_words(&["ELSIF"]) && !self.tokens.take_words(&["ELSEIF"]) {
                break;
            }
        }
        if self.tokens.take_words(&["ELSE"]) {
            branches.push(DoBranch {
                condition: None,
                steps: self.steps()?,
            });
        }
        self.tokens.expect_words(&["END", "IF"])?;
        Ok(branches)
    }

    /// Parses a condition or an assigned value.
    fn expr(&mut self) -> Result<Expr> {
        let at = self.tokens.location();
        let expr = self.tokens.expr()?;
        if !self.is_function() {
            return match has_locks(&expr) {
                true => Err(no_locks(at)),
                false => Ok(expr),
            };
        }
        if has_subquery(&expr) {
            return Err(not_in_function("subqueries", at));
        }
        let found = visit_expressions(&expr, |part| match part {
            Expr::Identifier(name) if fold(name).starts_with("tg_") && fold(name) != "tg_op" => {
                ControlFlow::Break(fold(name).to_ascii_uppercase())
            }
            _ => ControlFlow::Continue(()),
        });
        match found {
            ControlFlow::Break(name) => Err(not_in_function(&name, at)),
            ControlFlow::Continue(()) => Ok(expr),
        }
    }
}

/// Returns the error for a part of PL/pgSQL that the function of a trigger cannot have.
fn not_in_function(what: &str, at: Location) -> Error {
    let message = format!(
        "not supported: {what} in the functions of triggers, which can only assign to columns of \
         NEW and RAISE EXCEPTION, with IF, OLD, TG_OP and RETURN NEW; do the rest in the \
         application, or in a consumer of ALTER TOPIC … ADD SOURCE"
    );
    unsupported(&message, at)
}

fn no_locks(at: Location) -> Error {
    unsupported("not supported: FOR UPDATE and FOR SHARE in DO", at)
}
