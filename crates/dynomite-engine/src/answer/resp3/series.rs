//! Converts an answer with several time series, such as that of `TS.MRANGE`, to RESP3. In RESP3
//! such an answer repeats arguments of the request, so a fixed table entry cannot describe it.

use bytes::{Bytes, BytesMut};
use dynomite_protocol::resp::{Request, reply, write};

use super::form::Form;
use super::module_forms::{DOUBLES, SAMPLES};

#[rustfmt::skip]
const FUNCTIONS: [&str; 15] = [
    "avg", "sum", "min", "max", "range", "count", "first", "last", "std.p", "std.s", "var.p", "var.s", "twa",
    "countnan", "countall",
];

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Content {
    LastSamples,
    Ranges,
    Groups,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Series {
    content: Content,
    /// The aggregation functions or the reducer that the request names, as indexes into
    /// [`FUNCTIONS`]. An index out of range marks an unused slot.
    functions: [u8; FUNCTIONS.len()],
}

impl Series {
    pub(super) fn of(name: &[u8], request: &Request) -> Option<Self> {
        let after = |word| {
            (3..request.len())
                .find(|&at| request.arg_is(at, word))
                .map(|at| request.arg(at + 1))
        };
        let (content, names) = match name {
            b"ts.mget" => (Content::LastSamples, None),
            b"ts.mrange" | b"ts.mrevrange" if after("groupby").is_some() => {
                (Content::Groups, after("reduce"))
            }
            b"ts.mrange" | b"ts.mrevrange" => (Content::Ranges, after("aggregation")),
            _ => return None,
        };
        let mut functions = [u8::MAX; FUNCTIONS.len()];
        for (function, name) in functions
            .iter_mut()
            .zip(names.unwrap_or_default().split(|it| *it == b','))
        {
            let found = (0..)
                .zip(FUNCTIONS)
                .find(|it| it.1.as_bytes().eq_ignore_ascii_case(name));
            *function = found.map_or(u8::MAX, |it| it.0);
        }
        Some(Self { content, functions })
    }

    /// Converts the answer to RESP3. Returns `None` if the answer is not a list of time series, for
    /// example an error.
    pub(super) fn convert(self, answer: &Bytes) -> Option<Bytes> {
        let (all, out) = (reply::elements(answer)?, &mut BytesMut::new());
        let functions: Vec<&str> = self
            .functions
            .iter()
            .filter_map(|it| FUNCTIONS.get(usize::from(*it)).copied())
            .collect();
        write::aggregate(out, b'%', all.len());
        for series in &all {
            let [key, labels, data] = &reply::elements(series)?[..] else {
                return None;
            };
            out.extend_from_slice(key);
            match self.content {
                Content::LastSamples => {
                    write::array(out, 2);
                    Form::MapOfPairs.write(out, labels);
                    DOUBLES.write(out, data);
                    continue;
                }
                Content::Ranges => {
                    write::array(out, 3);
                    Form::MapOfPairs.write(out, labels);
                    write_list(out, "aggregators", &functions);
                }
                Content::Groups => write_group(out, labels, &functions)?,
            }
            SAMPLES.write(out, data);
        }
        Some(out.split().freeze())
    }
}

/// Writes one group of a `GROUPBY` answer. RESP2 reports the group's reducer and source series only
/// with `WITHLABELS`, as the last two labels.
fn write_group(out: &mut BytesMut, labels: &Bytes, reducers: &[&str]) -> Option<()> {
    let (mut own, mut sources) = (Vec::new(), Bytes::new());
    for label in reply::elements(labels)? {
        let pair = reply::elements(&label)?;
        match &reply::string(pair.first()?)?[..] {
            b"__source__" => sources = reply::string(pair.get(1)?)?,
            b"__reducer__" => {}
            _ => own.push(pair),
        }
    }
    write::array(out, 4);
    write::aggregate(out, b'%', own.len());
    own.iter()
        .flatten()
        .for_each(|it| Form::Plain.write(out, it));
    write_list(out, "reducers", reducers);
    let sources: Vec<_> = sources
        .split(|it| *it == b',')
        .filter(|it| !it.is_empty())
        .collect();
    write_list(out, "sources", &sources);
    Some(())
}

fn write_list(out: &mut BytesMut, name: &str, words: &[impl AsRef<[u8]>]) {
    write::aggregate(out, b'%', 1);
    write::bulk(out, name.as_bytes());
    write::array(out, words.len());
    for word in words {
        write::bulk(out, word.as_ref());
    }
}
