//! Says which RESP3 types the answers of Redis' own modules have (JSON, Bloom filters and time
//! series).

use dynomite_protocol::resp::Request;

use super::form::Form::{
    self, Boolean, Double, JsonNumbers, List, Map, MapOfPairs, Named, Plain, Record, Set, Wrapped,
};

/// Converts a list of numbers to RESP3 doubles. It also fits a sample of a time series, because the
/// sample's timestamp is an integer and is left unchanged.
pub(super) static DOUBLES: Form = List(&Double);
pub(super) static SAMPLES: Form = List(&DOUBLES);
static SERIES: Form = Record(&[
    ("labels", &MapOfPairs),
    ("rules", &MapOfPairs),
    ("ignoreMaxValDiff", &Double),
    ("Chunks", &List(&Record(&[("bytesPerSample", &Double)]))),
]);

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
        _ => return None,
    })
}
