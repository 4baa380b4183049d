//! Parses accessors, such as `.name`, `[1 to last]` and `? (condition)`.

use types::{Result, SqlState};

use super::Parser;
use crate::json::path::syntax::{LEAVES, Method, Range, Step};
use crate::json::path::tokens::Token;

impl Parser<'_> {
    pub(super) fn is_accessor(&self) -> bool {
        matches!(self.next(), Token::Symbol("." | "[" | "?"))
    }

    pub(super) fn accessor(&mut self) -> Result<Step> {
        if self.takes("[") {
            return self.subscripts();
        }
        if self.takes("?") {
            self.filters += 1;
            let condition = self.enclosed_condition();
            self.filters -= 1;
            return condition.map(Step::Filter);
        }
        self.expect(".")?;
        let name = match self.next() {
            Token::Symbol("*") => {
                self.at += 1;
                return Ok(Step::AnyMember);
            }
            Token::Symbol("**") => {
                self.at += 1;
                return self.levels();
            }
            Token::Text(name) => {
                let name = name.clone();
                self.at += 1;
                return Ok(Step::Member(name));
            }
            Token::Word(name) => name.clone(),
            _ => return self.unexpected(),
        };
        self.at += 1;
        if !self.is_next("(") {
            return Ok(Step::Member(name));
        }
        let mut methods = Method::ALL.into_iter();
        let method = methods.find(|method| name.eq_ignore_ascii_case(method.name()));
        let is_date_time = name.eq_ignore_ascii_case("datetime");
        if method.is_none() && !is_date_time {
            return self.unexpected();
        }
        self.at += 1;
        let has_template = is_date_time && matches!(self.next(), Token::Text(_));
        let template = match has_template {
            true => Some(self.text()?),
            false => None,
        };
        self.expect(")")?;
        Ok(method.map_or(Step::DateTime(template), Step::Method))
    }

    /// Parses the rest of `[*]` or `[1, 3 to last]`.
    fn subscripts(&mut self) -> Result<Step> {
        if self.takes("*") {
            self.expect("]")?;
            return Ok(Step::AnyElement);
        }
        self.subscripts += 1;
        let ranges = self.nested(|parser| {
            let mut ranges = vec![parser.range()?];
            while parser.takes(",") {
                ranges.push(parser.range()?);
            }
            Ok(ranges)
        });
        self.subscripts -= 1;
        let ranges = ranges?;
        self.expect("]")?;
        Ok(Step::Elements(ranges))
    }

    fn range(&mut self) -> Result<Range> {
        let from = self.sum()?;
        let from = self.value(from)?;
        let to = match self.takes_keyword("to") {
            true => {
                let to = self.sum()?;
                Some(self.value(to)?)
            }
            false => None,
        };
        Ok(Range { from, to })
    }

    /// Parses the rest of `.**{1 to last}`, where the braces are optional.
    fn levels(&mut self) -> Result<Step> {
        if !self.takes("{") {
            let (first, last) = (0, LEAVES);
            return Ok(Step::Descendants { first, last });
        }
        let first = self.level()?;
        let last = match self.takes_keyword("to") {
            true => self.level()?,
            false => first,
        };
        self.expect("}")?;
        Ok(Step::Descendants { first, last })
    }

    fn level(&mut self) -> Result<u32> {
        if self.takes_keyword("last") {
            return Ok(LEAVES);
        }
        let Token::Whole(number) = self.next() else {
            return self.unexpected();
        };
        let level = number.parse::<i32>().ok();
        let level = level.and_then(|level| u32::try_from(level).ok());
        let level = level.ok_or_else(|| {
            SqlState::NumberOutOfRange.failed(format!(
                "value \"{number}\" is out of range for type integer"
            ))
        })?;
        self.at += 1;
        Ok(level)
    }
}
