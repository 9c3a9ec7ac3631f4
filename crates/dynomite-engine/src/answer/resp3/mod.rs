//! Converts the stores' RESP2 answers to RESP3 types, for clients that asked for RESP3.
//!
//! `form` describes and writes the types. `answer_forms`, `module_forms` and `series` say which command has which form.

mod answer_forms;
mod form;
mod module_forms;
mod series;

use bytes::{Bytes, BytesMut};

pub(crate) use self::answer_forms::shape_of;
use self::form::{Form, has_null};
use self::series::Series;

/// The conversion that an answer needs before a RESP3 client gets it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Shape {
    /// Only its nulls change.
    Plain,
    /// It gets these types.
    Typed(&'static Form),
    Series(Series),
    /// Nothing: the answer is written in the client's protocol.
    Finished,
}

/// Converts an answer to RESP3. In a part that has another form than expected (an error, a null),
/// only the nulls are rewritten.
pub(crate) fn convert(answer: &Bytes, shape: Shape) -> Bytes {
    let form = match shape {
        // In a transaction, the real answer comes with that of `EXEC`.
        Shape::Typed(_) if answer.as_ref() == b"+QUEUED\r\n" => return answer.clone(),
        Shape::Typed(form) => form,
        Shape::Series(series) => return series.convert(answer).unwrap_or_else(|| answer.clone()),
        Shape::Plain if has_null(answer) => &Form::Plain,
        Shape::Plain | Shape::Finished => return answer.clone(),
    };
    let mut out = BytesMut::with_capacity(answer.len() + 16);
    form.write(&mut out, answer);
    out.freeze()
}

#[cfg(test)]
mod tests;
