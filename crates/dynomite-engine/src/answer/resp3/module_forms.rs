//! The RESP3 form of the answers of Redis' own modules.

use dynomite_protocol::resp::Request;

use super::form::Form::{
    self, Boolean, Double, JsonNumbers, List, Map, MapOfPairs, Named, Plain, Record, Series, Set,
    Wrapped,
};

/// The time of a sample is an integer, which stays as it is.
static DOUBLES: Form = List(&Double);
static SAMPLES: Form = List(&DOUBLES);
static SERIES: Form = Record(&[
    ("labels", &MapOfPairs),
    ("rules", &MapOfPairs),
    ("ignoreMaxValDiff", &Double),
    ("Chunks", &List(&Record(&[("bytesPerSample", &Double)]))),
]);
static LAST_SAMPLES: Form = Series(&DOUBLES, None);

const fn range(aggregators: &'static [&'static str]) -> Form {
    Series(&SAMPLES, Some(aggregators))
}

#[rustfmt::skip]
static RANGES: [Form; 16] = [
    range(&[]), range(&["avg"]), range(&["sum"]), range(&["min"]), range(&["max"]), range(&["range"]),
    range(&["count"]), range(&["first"]), range(&["last"]), range(&["std.p"]), range(&["std.s"]), range(&["var.p"]),
    range(&["var.s"]), range(&["twa"]), range(&["countnan"]), range(&["countall"]),
];

pub(super) fn form_of(name: &[u8], request: &Request) -> Option<&'static Form> {
    Some(match name {
        b"json.type" => &Wrapped,
        b"json.numincrby" | b"json.nummultby" | b"json.numpowby" => &JsonNumbers,
        b"bf.add" | b"bf.exists" | b"cf.add" | b"cf.addnx" | b"cf.del" | b"cf.exists" => &Boolean,
        b"bf.insert" | b"bf.madd" | b"bf.mexists" | b"cf.insert" | b"cf.mexists"
        | b"topk.query" => &List(&Boolean),
        b"bf.info" => match request.arg(2).to_ascii_lowercase().as_slice() {
            b"capacity" => &Named("Capacity"),
            b"size" => &Named("Size"),
            b"filters" => &Named("Number of filters"),
            b"items" => &Named("Number of items inserted"),
            b"expansion" => &Named("Expansion rate"),
            _ => &Map(&Plain),
        },
        b"cf.info" | b"cms.info" | b"tdigest.info" | b"topk.info" => &Record(&[("decay", &Double)]),
        b"tdigest.max" | b"tdigest.min" | b"tdigest.trimmed_mean" => &Double,
        b"tdigest.byrank" | b"tdigest.byrevrank" | b"tdigest.cdf" | b"tdigest.quantile"
        | b"ts.get" => &DOUBLES,
        b"ts.range" | b"ts.revrange" => &SAMPLES,
        b"ts.info" => &SERIES,
        b"ts.queryindex" => &Set(&Plain),
        b"ts.mget" => &LAST_SAMPLES,
        b"ts.mrange" | b"ts.mrevrange" => return form_of_ranges(request),
        _ => return None,
    })
}

/// The RESP3 form of groups names their sources, which the store's answer lacks.
fn form_of_ranges(request: &Request) -> Option<&'static Form> {
    let place = |word| (3..request.len()).find(|&at| request.arg_is(at, word));
    let aggregator = place("aggregation");
    let fits = |form: &&Form| match (form, aggregator) {
        (Series(_, Some([name])), Some(at)) => request.arg_is(at + 1, name),
        (_, at) => at.is_none(),
    };
    RANGES
        .iter()
        .find(fits)
        .filter(|_| place("groupby").is_none())
}
