//! Versions of `array_agg` and `string_agg` that sort their values themselves. DataFusion's
//! `string_agg` needs sorted rows, so a query could not have two calls with different orders. For
//! values of type `name`, `array_agg` returns `name[]`, as in PostgreSQL. Some drivers do not parse
//! this type, and applications rely on getting it as text.

use std::sync::{Arc, LazyLock};

use datafusion::arrow::datatypes::{DataType as ArrowType, Field, FieldRef};
use datafusion::common::Result;
use datafusion::functions_aggregate::string_agg::string_agg_udaf;
use datafusion::logical_expr::function::{AccumulatorArgs, StateFieldsArgs};
use datafusion::logical_expr::utils::AggregateOrderSensitivity;
use datafusion::logical_expr::{
    Accumulator, AggregateUDF, AggregateUDFImpl, GroupsAccumulator, ReversedUDAF, Signature,
    TypeSignature, Volatility,
};

use crate::values::{lists, wire_types};

/// The signature of `string_agg`. It also accepts BYTEAs, which `rewrite::joined_bytes` converts to
/// texts later.
static JOINED: LazyLock<Signature> = LazyLock::new(|| {
    let separators = [ArrowType::Binary, ArrowType::Utf8, ArrowType::Null];
    let of_bytes = separators.map(|of| TypeSignature::Exact(vec![ArrowType::Binary, of]));
    let mut all = vec![string_agg_udaf().signature().type_signature.clone()];
    all.extend(of_bytes);
    Signature::one_of(all, Volatility::Immutable)
});

/// Returns a version of `array_agg` or `string_agg` that sorts its values. Returns `None` for other
/// aggregates.
pub fn aggregate(function: &Arc<AggregateUDF>) -> Option<AggregateUDF> {
    matches!(function.name(), "array_agg" | "string_agg").then(|| {
        AggregateUDF::new_from_impl(Collected {
            inner: Arc::clone(function),
        })
    })
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct Collected {
    /// DataFusion's function. Its accumulator sorts the values if the rows are not sorted.
    inner: Arc<AggregateUDF>,
}

impl AggregateUDFImpl for Collected {
    fn name(&self) -> &str {
        self.inner.name()
    }

    fn signature(&self) -> &Signature {
        match self.name() {
            "string_agg" => &JOINED,
            _ => self.inner.signature(),
        }
    }

    fn return_type(&self, types: &[ArrowType]) -> Result<ArrowType> {
        self.inner.return_type(types)
    }

    fn return_field(&self, args: &[FieldRef]) -> Result<FieldRef> {
        if self.name() == "string_agg"
            && args
                .first()
                .is_some_and(|of| *of.data_type() == ArrowType::Binary)
        {
            return Ok(Arc::new(Field::new(self.name(), ArrowType::Binary, true)));
        }
        let field = self.inner.return_field(args)?;
        Ok(match args.first() {
            Some(value) if self.name() == "array_agg" => match lists::of_named(value) {
                Some(array) => Arc::new(array.with_name(field.name())),
                None => wire_types::array_field(value, field),
            },
            _ => field,
        })
    }

    fn state_fields(&self, args: StateFieldsArgs<'_>) -> Result<Vec<FieldRef>> {
        self.inner.state_fields(args)
    }

    fn accumulator(&self, args: AccumulatorArgs<'_>) -> Result<Box<dyn Accumulator>> {
        self.inner.accumulator(args)
    }

    fn groups_accumulator_supported(&self, args: AccumulatorArgs<'_>) -> bool {
        self.inner.groups_accumulator_supported(args)
    }

    fn create_groups_accumulator(
        &self,
        args: AccumulatorArgs<'_>,
    ) -> Result<Box<dyn GroupsAccumulator>> {
        self.inner.create_groups_accumulator(args)
    }

    fn order_sensitivity(&self) -> AggregateOrderSensitivity {
        AggregateOrderSensitivity::SoftRequirement
    }

    fn with_beneficial_ordering(
        self: Arc<Self>,
        is_sorted: bool,
    ) -> Result<Option<Arc<dyn AggregateUDFImpl>>> {
        let inner = AggregateUDF::clone(&self.inner).with_beneficial_ordering(is_sorted)?;
        // `string_agg` sorts its values again, even if the rows are sorted.
        Ok(Some(match inner {
            Some(inner) => Arc::new(Collected {
                inner: Arc::new(inner),
            }),
            None => self,
        }))
    }

    fn reverse_expr(&self) -> ReversedUDAF {
        match self.inner.reverse_udf() {
            ReversedUDAF::Reversed(inner) => {
                let reversed = AggregateUDF::new_from_impl(Collected { inner });
                ReversedUDAF::Reversed(Arc::new(reversed))
            }
            other => other,
        }
    }

    fn supports_null_handling_clause(&self) -> bool {
        self.inner.supports_null_handling_clause()
    }
}
