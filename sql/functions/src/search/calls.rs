//! Lists the functions and operators of text search, and calls them with Arrow's arrays.
//!
//! A search calls them for every row of a table. So they read documents in place, and decode or
//! parse a query only if it differs from that of the previous row.

use std::sync::Arc;

use datafusion::arrow::array::{
    Array, ArrayRef, AsArray, BooleanBuilder, Float32Builder, LargeBinaryBuilder,
};
use datafusion::arrow::compute::cast;
use datafusion::arrow::datatypes::{DataType as ArrowType, FieldRef, Float32Type, Int32Type};
use datafusion::common::{Result, ScalarValue};
use datafusion::logical_expr::{
    ColumnarValue, ReturnFieldArgs, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature,
    Volatility,
};
use sql_catalog::work;
use types::limits::FUNCTION_RESULT_MAX_BYTES;
use types::opaque::OpaqueType;
use types::opaque::search::Config;
use types::opaque::search::query_syntax::Dialect;
use types::opaque::search::tsquery::{Operator, Query};
use types::opaque::search::tsvector::{self, Document};
use types::value::{DataType, ElementType};
use types::{Error, SqlState};

use super::lexemes::{Dictionary, Form};
use super::matching::{ITEMS_PER_STEP, Matcher};
use super::rank::{self, DEFAULT_WEIGHTS, Weights};
use crate::errors::external;
use crate::values::{convert, opaque};
use crate::{bounded, function_named};

/// Results may be this many times as large as the arguments, because a TSVECTOR can be larger than
/// its text. Only further bytes count towards [`FUNCTION_RESULT_MAX_BYTES`].
const GROWTH_MAX: usize = 4;

/// The meaning of an argument.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Arg {
    /// A REGCONFIG. Without one, the configuration is `english`.
    Config,
    /// A text that is converted to a document, or the letter of a weight.
    Text,
    /// A text that is converted to a query.
    Words(Form),
    /// A TSVECTOR.
    Document,
    /// A TSQUERY.
    Query,
    /// The values of the weights.
    Weights,
    /// The bits that choose how a rank is normalized.
    Normalization,
}

impl Arg {
    /// Returns the type to which the caller must convert the argument.
    pub fn data_type(self) -> DataType {
        match self {
            Arg::Config => DataType::Opaque(OpaqueType::REGCONFIG),
            Arg::Text | Arg::Words(_) => DataType::Text,
            Arg::Document => DataType::Opaque(OpaqueType::TSVECTOR),
            Arg::Query => DataType::Opaque(OpaqueType::TSQUERY),
            Arg::Weights => {
                ElementType::try_from(DataType::Float).map_or(DataType::Text, DataType::Array)
            }
            Arg::Normalization => DataType::Int,
        }
    }
}

/// The operation that a function or an operator of text search performs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Action {
    ToDocument,
    ToQuery,
    Match,
    Concat,
    Join(Operator),
    SetWeight,
    Rank,
    RankCovers,
}

/// A function or operator for one list of arguments. Its result is NULL if an argument is NULL.
#[derive(Debug, PartialEq, Eq, Hash)]
pub struct Overload {
    name: &'static str,
    action: Action,
    /// The arguments.
    pub args: Vec<Arg>,
    signature: Signature,
}

/// Returns the overloads with this name. The first that accepts the arguments of a call is the one
/// that PostgreSQL chooses if some of them are literals.
pub fn overloads(name: &str) -> Vec<Overload> {
    use Arg::{Document, Normalization, Query, Text, Weights, Words};
    let configured = |text| vec![vec![text], vec![Arg::Config, text]];
    let ranked = || {
        vec![
            vec![Document, Query],
            vec![Document, Query, Normalization],
            vec![Weights, Document, Query],
            vec![Weights, Document, Query, Normalization],
        ]
    };
    let query = |name, form| (name, Action::ToQuery, configured(Words(form)));
    let join = |name, operator| (name, Action::Join(operator), vec![vec![Query, Query]]);
    let all = match name {
        "to_tsvector" => vec![("to_tsvector", Action::ToDocument, configured(Text))],
        "to_tsquery" => vec![query("to_tsquery", Form::Parsed(Dialect::Standard))],
        "plainto_tsquery" => vec![query("plainto_tsquery", Form::Plain)],
        "phraseto_tsquery" => vec![query("phraseto_tsquery", Form::Phrase)],
        "websearch_to_tsquery" => vec![query("websearch_to_tsquery", Form::Parsed(Dialect::Web))],
        "setweight" => vec![("setweight", Action::SetWeight, vec![vec![Document, Text]])],
        "ts_rank" => vec![("ts_rank", Action::Rank, ranked())],
        "ts_rank_cd" => vec![("ts_rank_cd", Action::RankCovers, ranked())],
        "@@" => {
            let of_texts = [vec![Text, Words(Form::Plain)], vec![Text, Query]];
            let of_documents = [vec![Document, Query], vec![Query, Document]];
            vec![("@@", Action::Match, [of_texts, of_documents].concat())]
        }
        "||" => vec![
            ("||", Action::Concat, vec![vec![Document, Document]]),
            join("||", Operator::Or),
        ],
        "&&" => vec![join("&&", Operator::And)],
        "<->" => vec![join("<->", Operator::Phrase(1))],
        _ => Vec::new(),
    };
    let each = all.into_iter().flat_map(|(name, action, lists)| {
        lists.into_iter().map(move |args| Overload {
            name,
            action,
            signature: Signature::any(args.len(), Volatility::Immutable),
            args,
        })
    });
    each.collect()
}

impl Overload {
    /// Returns the function for DataFusion.
    pub fn function(self) -> ScalarUDF {
        ScalarUDF::new_from_impl(self)
    }

    fn result(&self) -> DataType {
        match self.action {
            Action::ToDocument | Action::Concat | Action::SetWeight => Arg::Document.data_type(),
            Action::ToQuery | Action::Join(_) => Arg::Query.data_type(),
            Action::Match => DataType::Boolean,
            Action::Rank | Action::RankCovers => DataType::Float,
        }
    }
}

impl ScalarUDFImpl for Overload {
    function_named!(self.name);

    fn return_type(&self, _types: &[ArrowType]) -> Result<ArrowType> {
        Ok(convert::arrow_type(self.result()))
    }

    fn return_field_from_args(&self, args: ReturnFieldArgs<'_>) -> Result<FieldRef> {
        let nullable = args.arg_fields.iter().any(|field| field.is_nullable());
        Ok(Arc::new(convert::field(self.name, self.result(), nullable)))
    }

    fn invoke_with_args(&self, args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let mut columns = Vec::new();
        for (arg, value) in self.args.iter().zip(&args.args) {
            let values = cast(&value.to_array(1)?, &convert::arrow_type(arg.data_type()))?;
            let is_constant = matches!(value, ColumnarValue::Scalar(_));
            columns.push(Column {
                arg: *arg,
                values,
                is_constant,
            });
        }
        let is_constant = columns.iter().all(|column| column.is_constant);
        let rows = if is_constant { 1 } else { args.number_rows };
        let sizes = columns.iter().map(|of| of.values.get_buffer_memory_size());
        let (given, mut call) = (sizes.sum::<usize>(), Call::default());
        for row in 0..rows {
            call.add(self.action, &columns, row).map_err(external)?;
            let growth = call
                .values
                .values_slice()
                .len()
                .saturating_sub(GROWTH_MAX * given);
            if growth > FUNCTION_RESULT_MAX_BYTES {
                bounded::check_size(growth as u64)?;
            }
        }
        let results: ArrayRef = match self.result() {
            DataType::Boolean => Arc::new(call.matches.finish()),
            DataType::Float => Arc::new(call.ranks.finish()),
            _ => Arc::new(call.values.finish()),
        };
        Ok(match is_constant {
            true => ColumnarValue::Scalar(ScalarValue::try_from_array(&results, 0)?),
            false => ColumnarValue::Array(results),
        })
    }
}

/// The values of an argument. They have the Arrow type of [`Arg::data_type`].
struct Column {
    arg: Arg,
    values: ArrayRef,
    /// True if there is one value for all rows.
    is_constant: bool,
}

impl Column {
    fn index(&self, row: usize) -> usize {
        if self.is_constant { 0 } else { row }
    }

    fn text(&self, row: usize) -> &str {
        self.values.as_string::<i32>().value(self.index(row))
    }

    fn bytes(&self, row: usize, of: OpaqueType) -> types::Result<&[u8]> {
        let bytes = self.values.as_binary::<i64>().value(self.index(row));
        opaque::bytes_of(bytes, of).ok_or_else(|| not_a(of))
    }

    fn weights(&self, row: usize) -> types::Result<Weights> {
        let given = self.values.as_list::<i32>().value(self.index(row));
        let given = given.as_primitive::<Float32Type>();
        if given.len() < DEFAULT_WEIGHTS.len() {
            return Err(SqlState::ArraySubscriptError.failed("array of weight is too short"));
        }
        if given.null_count() > 0 {
            return Err(SqlState::NullNotAllowed.failed("array of weight must not contain nulls"));
        }
        let weights: Weights = std::array::from_fn(|at| match given.value(at) {
            weight if weight >= 0.0 => weight,
            _ => DEFAULT_WEIGHTS[at],
        });
        match weights.iter().all(|weight| *weight <= 1.0) {
            true => Ok(weights),
            false => Err(SqlState::InvalidValue.failed("weight out of range")),
        }
    }
}

/// Returns the error for a value of another type, in an expression whose type was not known.
fn not_a(of: OpaqueType) -> Error {
    let message = format!("argument must have type {}", of.definition().postgres);
    SqlState::TypeMismatch.mismatch(message)
}

/// The state of a call for the rows of one batch. Only one of the builders is used.
#[derive(Default)]
struct Call<'a> {
    dictionary: Dictionary,
    /// The configuration and the bytes or the text from which `matcher` was made.
    source: Option<(Config, &'a [u8])>,
    matcher: Matcher,
    values: LargeBinaryBuilder,
    matches: BooleanBuilder,
    ranks: Float32Builder,
}

impl<'a> Call<'a> {
    /// Adds the result for a row.
    fn add(&mut self, action: Action, columns: &'a [Column], row: usize) -> types::Result<()> {
        if columns.iter().any(|of| of.values.is_null(of.index(row))) {
            match action {
                Action::Match => self.matches.append_null(),
                Action::Rank | Action::RankCovers => self.ranks.append_null(),
                _ => self.values.append_null(),
            }
            return Ok(());
        }
        // If two arguments have the same meaning, these variables get the second.
        let (mut config, mut weights, mut normalization) = (Config::English, DEFAULT_WEIGHTS, 0);
        let (mut text, mut stored): (&str, Option<&[u8]>) = ("", None);
        for column in columns {
            match column.arg {
                Arg::Config => {
                    let of = OpaqueType::REGCONFIG;
                    config = Config::of(column.bytes(row, of)?).ok_or_else(|| not_a(of))?;
                }
                Arg::Text => text = column.text(row),
                Arg::Words(_) | Arg::Query => self.prepare(config, column, row)?,
                Arg::Document => stored = Some(column.bytes(row, OpaqueType::TSVECTOR)?),
                Arg::Weights => weights = column.weights(row)?,
                Arg::Normalization => {
                    let all = column.values.as_primitive::<Int32Type>();
                    normalization = all.value(column.index(row));
                }
            }
        }
        let query = self.matcher.query();
        work::step(1 + query.nodes().len() / ITEMS_PER_STEP)?;
        work::step_over(stored.map_or(0, <[u8]>::len))?;
        let document = stored.map(Document::of).unwrap_or_default();
        let (of, bytes) = match action {
            Action::Match => {
                let made = stored
                    .is_none()
                    .then(|| self.dictionary.document(config, text));
                let made = made.transpose()?;
                let document = made.as_deref().map_or(document, Document::of);
                self.matches.append_value(self.matcher.matches(&document)?);
                return Ok(());
            }
            Action::Rank | Action::RankCovers => {
                self.ranks.append_value(match action {
                    Action::Rank => rank::by_frequency(document, query, &weights, normalization)?,
                    _ => rank::by_covers(document, &self.matcher, &weights, normalization)?,
                });
                return Ok(());
            }
            Action::ToDocument => (
                OpaqueType::TSVECTOR,
                self.dictionary.document(config, text)?,
            ),
            Action::Concat => {
                let first = Document::of(columns[0].bytes(row, OpaqueType::TSVECTOR)?);
                (OpaqueType::TSVECTOR, tsvector::concat(first, document)?)
            }
            Action::SetWeight => (OpaqueType::TSVECTOR, with_weight(document, text)?),
            Action::ToQuery => (OpaqueType::TSQUERY, query.to_bytes()),
            Action::Join(operator) => {
                let first = decoded(columns[0].bytes(row, OpaqueType::TSQUERY)?)?;
                (OpaqueType::TSQUERY, first.join(operator, query)?.to_bytes())
            }
        };
        self.values.append_value(opaque::with_type(of, &bytes));
        Ok(())
    }

    /// Sets `matcher` to the query of a row, unless it is already that query.
    fn prepare(&mut self, config: Config, column: &'a Column, row: usize) -> types::Result<()> {
        let source = match column.arg {
            Arg::Words(_) => column.text(row).as_bytes(),
            _ => column.bytes(row, OpaqueType::TSQUERY)?,
        };
        if self.source != Some((config, source)) {
            self.matcher = Matcher::new(match column.arg {
                Arg::Words(form) => self.dictionary.query(config, form, column.text(row))?,
                _ => decoded(source)?,
            });
            self.source = Some((config, source));
        }
        Ok(())
    }
}

fn decoded(bytes: &[u8]) -> types::Result<Query> {
    work::step_over(bytes.len())?;
    Query::read(bytes).ok_or_else(|| not_a(OpaqueType::TSQUERY))
}

fn with_weight(document: Document<'_>, weight: &str) -> types::Result<Vec<u8>> {
    let letter = weight.chars().next().unwrap_or(' ');
    tsvector::with_weight(document, letter).ok_or_else(|| {
        let message = format!("unrecognized weight: \"{letter}\"; use A, B, C or D");
        SqlState::InvalidValue.failed(message)
    })
}
