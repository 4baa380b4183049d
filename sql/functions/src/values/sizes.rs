//! Measures what a copy of some values takes. Arrow's own sizes are those of whole buffers, of
//! which a slice may use very little.

use datafusion::arrow::array::{Array, AsArray, GenericByteViewArray};
use datafusion::arrow::datatypes::{ByteViewType, DataType as ArrowType};
use datafusion::common::ScalarValue;

/// Returns the size of a constant in bytes, including the [`ScalarValue`] itself.
pub fn of_scalar(value: &ScalarValue) -> usize {
    let own = size_of::<ScalarValue>();
    match value {
        ScalarValue::List(list) => own + of_array(list.as_ref()),
        ScalarValue::Struct(fields) => own + of_array(fields.as_ref()),
        ScalarValue::Utf8(Some(text)) => own + text.len(),
        other => other.size(),
    }
}

/// Returns the size of all values, in bytes.
pub fn of_array(array: &dyn Array) -> usize {
    of_rows(array, 0, array.len())
}

/// Returns the size of the views and of their values, without the rest of the buffers that they
/// share with other arrays.
fn viewed_bytes<T: ByteViewType>(array: &GenericByteViewArray<T>) -> usize {
    let lengths = array.lengths().map(|length| length as usize);
    array.len() * size_of::<u128>() + lengths.sum::<usize>()
}

/// Returns the size of the values in some rows, in bytes.
pub fn of_rows(array: &dyn Array, first: usize, rows: usize) -> usize {
    let between = |offsets: &[i32]| {
        let start = offsets.get(first).copied().unwrap_or(0);
        let end = offsets.get(first + rows).copied().unwrap_or(start);
        let start = usize::try_from(start).unwrap_or(0);
        (start, usize::try_from(end).unwrap_or(start))
    };
    match array.data_type() {
        ArrowType::Utf8 => {
            let (start, end) = between(array.as_string::<i32>().value_offsets());
            end - start
        }
        ArrowType::Binary => {
            let (start, end) = between(array.as_binary::<i32>().value_offsets());
            end - start
        }
        ArrowType::BinaryView => viewed_bytes(array.slice(first, rows).as_binary_view()),
        ArrowType::Utf8View => viewed_bytes(array.slice(first, rows).as_string_view()),
        ArrowType::List(_) => {
            let lists = array.as_list::<i32>();
            let (start, end) = between(lists.value_offsets());
            let offsets = (end - start) * size_of::<i32>();
            offsets + of_rows(lists.values().as_ref(), start, end - start)
        }
        ArrowType::Struct(_) => (array.as_struct().columns().iter())
            .map(|field| of_rows(field.as_ref(), first, rows))
            .sum(),
        ArrowType::Boolean | ArrowType::Null => rows,
        ArrowType::FixedSizeBinary(width) => usize::try_from(*width).unwrap_or(0) * rows,
        of => match of.primitive_width() {
            Some(width) => width * rows,
            None => array.slice(first, rows).get_array_memory_size(),
        },
    }
}
