//! Recognises the expressions that rise or fall with a distance, such as `1 - (v <=> '[1,2]')`.

use datafusion::common::ScalarValue;
use datafusion::logical_expr::{Expr, Operator};
use types::opaque::OpaqueType;

use super::codes::{Estimate, Metric, Target};
use crate::tables::bounds::bytes_of;

/// Maximum number of operations around a distance. With [`constant`], they cannot overflow.
const STEPS_MAX: usize = 8;

/// An operation with a constant. Rounding keeps the order of its results, so it maps bounds to
/// bounds.
#[derive(Clone, Copy)]
enum Step {
    Add(f64),
    Multiply(f64),
    Divide(f64),
}

/// An expression over the distance between an indexed vector and one that all rows share.
pub struct Formula<'e> {
    metric: Metric,
    /// The outermost operation comes first.
    steps: Vec<Step>,
    /// The shared vector.
    pub query: &'e Expr,
}

impl<'e> Formula<'e> {
    /// Returns `None` if the expression has another form.
    pub fn of(mut expr: &'e Expr, indexed: &Expr) -> Option<Formula<'e>> {
        let mut steps = Vec::new();
        while steps.len() <= STEPS_MAX {
            let (name, left, right) = match expr {
                Expr::ScalarFunction(call) if call.args.len() == 2 => {
                    (call.name(), &call.args[0], &call.args[1])
                }
                _ => return None,
            };
            if let Some(metric) = metric(name) {
                steps.extend((name == "<#>").then_some(Step::Multiply(-1.0)));
                let mut orders = [(left, right), (right, left)].into_iter();
                let (_, query) = orders.find(|(a, b)| *a == indexed && !b.any_column_refs())?;
                return Some(Formula {
                    metric,
                    steps,
                    query,
                });
            }
            let is_left = constant(left).is_some();
            let number = constant(left).or_else(|| constant(right))?;
            match name {
                "+" => steps.push(Step::Add(number)),
                "-" if is_left => steps.extend([Step::Add(number), Step::Multiply(-1.0)]),
                "-" => steps.push(Step::Add(-number)),
                "*" => steps.push(Step::Multiply(number)),
                "/" if !is_left && number != 0.0 => steps.push(Step::Divide(number)),
                _ => return None,
            }
            expr = if is_left { right } else { left };
        }
        None
    }

    /// Returns the score for a value of the shared vector, or `None` if that is NULL.
    pub fn with(self, query: &ScalarValue) -> Option<Score> {
        Some(Score {
            target: Target::new(bytes_of(query, OpaqueType::VECTOR)?),
            metric: self.metric,
            steps: self.steps,
        })
    }
}

fn metric(name: &str) -> Option<Metric> {
    match name {
        "<->" | "l2_distance" => Some(Metric::Euclidean),
        "<=>" | "cosine_distance" => Some(Metric::Cosine),
        "<#>" | "inner_product" => Some(Metric::Product),
        "<+>" | "l1_distance" => Some(Metric::Taxicab),
        _ => None,
    }
}

/// Returns the value of a literal DOUBLE of moderate size.
fn constant(expr: &Expr) -> Option<f64> {
    let ScalarValue::Float64(number) = expr.as_literal()? else {
        return None;
    };
    number.filter(|of| *of == 0.0 || (1e-20..1e20).contains(&of.abs()))
}

/// A [`Formula`] whose shared vector is known.
#[derive(Clone)]
pub struct Score {
    target: Target,
    metric: Metric,
    steps: Vec<Step>,
}

impl Score {
    /// Bounds the score of the row with this code.
    pub fn estimate(&self, code: &[u8]) -> Estimate {
        let apply = |value: f64, step: &Step| match step {
            Step::Add(number) => value + number,
            Step::Multiply(number) => value * number,
            Step::Divide(number) => value / number,
        };
        match self.target.estimate(self.metric, code) {
            Estimate::Between(low, high) => {
                let [a, b] = [low, high].map(|end| self.steps.iter().rfold(end, apply));
                Estimate::Between(a.min(b), a.max(b))
            }
            other => other,
        }
    }
}

/// A filter that compares a score with a constant.
#[derive(Clone)]
pub struct Threshold {
    score: Score,
    limit: f64,
    /// True if smaller scores pass.
    is_upper: bool,
}

impl Threshold {
    /// Returns `None` if the filter has another form.
    pub fn of(filter: &Expr, indexed: &Expr) -> Option<Threshold> {
        let Expr::BinaryExpr(compared) = filter else {
            return None;
        };
        let (score, op, limit) = match constant(&compared.left) {
            Some(limit) => (&compared.right, compared.op.swap()?, limit),
            None => (&compared.left, compared.op, constant(&compared.right)?),
        };
        let is_upper = match op {
            Operator::Lt | Operator::LtEq => true,
            Operator::Gt | Operator::GtEq => false,
            _ => return None,
        };
        let formula = Formula::of(score, indexed)?;
        let query = formula.query.as_literal()?;
        Some(Threshold {
            score: formula.with(query)?,
            limit,
            is_upper,
        })
    }

    /// Returns false if the row with this code cannot pass the filter.
    pub fn admits(&self, code: &[u8]) -> bool {
        match self.score.estimate(code) {
            Estimate::Null => false,
            Estimate::Between(low, _) if self.is_upper => low <= self.limit,
            Estimate::Between(_, high) => high >= self.limit,
            Estimate::NotANumber => !self.is_upper,
            Estimate::Unknown => true,
        }
    }
}
