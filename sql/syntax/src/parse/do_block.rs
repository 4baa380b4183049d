//! Parses DO, which runs a block of PL/pgSQL. Migrations use such blocks to create something only
//! if it does not exist yet. They can contain SQL statements, IF, and EXCEPTION … THEN NULL.

use sqlparser::ast::{SelectItem, SetExpr};
use sqlparser::tokenizer::{Location, Token};
use types::limits::{SQL_BLOCK_DEPTH_MAX, STATEMENTS_MAX};
use types::{Error, Result};

use super::dialect::BoundedDialect;
use super::tokens::{Tokens, invalid, unsupported};
use crate::statement::{CONDITIONS, DoBlock, DoBranch, DoStep, Statement};
use crate::unsupported::of_statement;
use crate::visitors::has_locks;

/// Words that end a list of statements.
const ENDS: [&str; 6] = ["ELSE", "ELSEIF", "ELSIF", "END", "EXCEPTION", "WHEN"];

/// The first words of the kinds of statements that a block can contain.
const KINDS: [&str; 12] = [
    "ALTER", "ANALYZE", "COMMENT", "CREATE", "DELETE", "DROP", "GRANT", "INSERT", "MERGE",
    "REVOKE", "TRUNCATE", "UPDATE",
];

/// A function that parses any statement.
type ParseStatement = fn(&mut Tokens<'_>) -> Result<Statement>;

pub(super) fn do_block(
    tokens: &mut Tokens<'_>,
    parse_statement: ParseStatement,
) -> Result<Statement> {
    language(tokens)?;
    let at = tokens.location();
    let code = tokens.string("a block of PL/pgSQL")?;
    language(tokens)?;
    if let Ok(block) = parse(&code, parse_statement) {
        return Ok(Statement::Do(block));
    }
    // Parse an invalid block again, so that the error has the right position. Doing this for every
    // block would take long if many of them are at the end of a long text.
    let code = in_place(&code, tokens.text_from(at), at);
    parse(&code, parse_statement).map(Statement::Do)
}

fn parse(code: &str, parse_statement: ParseStatement) -> Result<DoBlock> {
    let dialect = BoundedDialect::new();
    let mut parser = BlockParser {
        tokens: Tokens::new(code, &dialect)?,
        parse_statement,
        depth: 0,
        count: 0,
    };
    let block = parser.block()?;
    let _optional = parser.tokens.take_semicolon();
    match parser.tokens.at_end() {
        true => Ok(block),
        false => Err(parser.tokens.expected("the end of the block")),
    }
}

/// Parses LANGUAGE, which can be before and after the block.
fn language(tokens: &mut Tokens<'_>) -> Result<()> {
    if !tokens.take_words(&["LANGUAGE"]) {
        return Ok(());
    }
    let at = tokens.location();
    let language = tokens.name_or_string("a language")?;
    match language.as_str() {
        "plpgsql" => Ok(()),
        _ => {
            let message = format!("language \"{language}\" does not support inline code execution");
            Err(invalid(&message, at))
        }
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
    parse_statement: ParseStatement,
    /// Number of blocks and IF statements around the current position.
    depth: usize,
    /// Number of statements and conditions so far.
    count: usize,
}

impl BlockParser<'_> {
    fn block(&mut self) -> Result<DoBlock> {
        if self.tokens.peek_words(&["DECLARE"]) {
            return Err(self.tokens.unsupported("not supported: variables in DO"));
        }
        self.tokens.expect_words(&["BEGIN"])?;
        let steps = self.steps()?;
        let mut ignored = Vec::new();
        if self.tokens.take_words(&["EXCEPTION"]) {
            self.tokens.expect_words(&["WHEN"])?;
            self.handler(&mut ignored)?;
            while self.tokens.take_words(&["WHEN"]) {
                self.handler(&mut ignored)?;
            }
        }
        self.tokens.expect_words(&["END"])?;
        Ok(DoBlock {
            steps,
            ignored,
            drops: None,
        })
    }

    /// Parses the part of EXCEPTION after WHEN.
    fn handler(&mut self, ignored: &mut Vec<&'static str>) -> Result<()> {
        loop {
            let at = self.tokens.location();
            let name = self.tokens.name("a condition")?;
            let known = CONDITIONS.into_iter().find(|known| *known == name);
            ignored.push(known.ok_or_else(|| {
                let known = CONDITIONS.join(", ");
                let message = format!("not supported: EXCEPTION WHEN {name}; known are {known}");
                unsupported(&message, at)
            })?);
            if !self.tokens.take_words(&["OR"]) {
                break;
            }
        }
        self.tokens.expect_words(&["THEN"])?;
        let at = self.tokens.location();
        match self.steps()?.is_empty() {
            true => Ok(()),
            false => Err(unsupported("not supported: statements after EXCEPTION", at)),
        }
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
        if self.tokens.take_words(&["RAISE", "NOTICE"]) {
            self.tokens.string("a message")?;
            while self.tokens.take(&Token::Comma) {
                self.tokens.expr()?;
            }
            return Ok(None);
        }
        if self.tokens.take_words(&["IF"]) {
            return Ok(Some(DoStep::If(self.branches()?)));
        }
        let statement = match self.tokens.peek_words(&["BEGIN"]) {
            true => Statement::Do(self.block()?),
            false => self.statement()?,
        };
        Ok(Some(DoStep::Run(Box::new(statement))))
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

    fn statement(&mut self) -> Result<Statement> {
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
        let is_query = self.tokens.at_query();
        let statement = (self.parse_statement)(&mut self.tokens)?;
        let kind = match &statement {
            // In PL/pgSQL, SELECT INTO stores the result in a variable and creates no table.
            Statement::CreateTableAs(_) if is_query => "SELECT INTO",
            // A DROP of several objects is a block, too.
            Statement::Do(_) => "DROP",
            statement => statement.kind(),
        };
        if !kind
            .split(' ')
            .next()
            .is_some_and(|word| KINDS.contains(&word))
        {
            let message = match kind {
                "SELECT" => "query has no destination for result data",
                "SELECT INTO" => "SELECT INTO needs a variable; use CREATE TABLE AS",
                _ => return Err(unsupported(&format!("not supported: {kind} in DO"), at)),
            };
            return Err(invalid(message, at));
        }
        without_locks(statement, at)
    }

    /// Parses the part of IF after this word, up to END IF.
    fn branches(&mut self) -> Result<Vec<DoBranch>> {
        let mut branches = Vec::new();
        loop {
            let condition = Some(self.condition()?);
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

    fn condition(&mut self) -> Result<Statement> {
        self.count_one()?;
        let at = self.tokens.location();
        let condition = self.tokens.expr()?;
        let dialect = BoundedDialect::new();
        let mut query = Tokens::new("SELECT NULL", &dialect)?.query()?;
        if let SetExpr::Select(select) = &mut *query.body {
            select.projection = vec![SelectItem::UnnamedExpr(condition)];
        }
        match has_locks(&query) {
            true => Err(no_locks(at)),
            false => Ok(Statement::Select(query)),
        }
    }
}

fn without_locks(statement: Statement, at: Location) -> Result<Statement> {
    match statement.locks_rows() {
        true => Err(no_locks(at)),
        false => Ok(statement),
    }
}

fn no_locks(at: Location) -> Error {
    unsupported("not supported: FOR UPDATE and FOR SHARE in DO", at)
}
