//! Tests that RESP2 answers are converted to the right RESP3 types.

use dynomite_protocol::resp::Request;

use super::*;
use crate::command::{Catalog, Vocabulary};

fn converted(words: &str, answer: &'static str) -> String {
    let words: Vec<&str> = words.split(' ').collect();
    let shape = shape_of(
        &Catalog::new(&Vocabulary::TABLE),
        &Request::from_args(&words),
    );
    let answer = Bytes::from_static(answer.as_bytes());
    String::from_utf8(convert(&answer, shape).to_vec()).unwrap()
}

#[test]
fn answers_get_the_types_redis_gives_them() {
    for (words, resp2, resp3) in [
        ("GET k", "$1\r\nv\r\n", "$1\r\nv\r\n"),
        ("GET k", "$-1\r\n", "_\r\n"),
        ("GET k", "-ERR x\r\n", "-ERR x\r\n"),
        (
            "MGET a b",
            "*2\r\n$-1\r\n$1\r\nv\r\n",
            "*2\r\n_\r\n$1\r\nv\r\n",
        ),
        ("LPOP k 2", "*-1\r\n", "_\r\n"),
        (
            "EVAL x 1 k",
            "*2\r\n*1\r\n*2\r\n$-1\r\n$3\r\n$-1\r\n:1\r\n",
            "*2\r\n*1\r\n*2\r\n_\r\n$3\r\n$-1\r\n:1\r\n",
        ),
        (
            "HGETALL k",
            "*2\r\n$1\r\nf\r\n$1\r\nv\r\n",
            "%1\r\n$1\r\nf\r\n$1\r\nv\r\n",
        ),
        ("hgetall k", "*0\r\n", "%0\r\n"),
        ("HGETALL k", "-WRONGTYPE x\r\n", "-WRONGTYPE x\r\n"),
        ("SMEMBERS k", "*1\r\n$1\r\na\r\n", "~1\r\n$1\r\na\r\n"),
        ("SPOP k", "$1\r\na\r\n", "$1\r\na\r\n"),
        ("SPOP k 1", "*1\r\n$1\r\na\r\n", "~1\r\n$1\r\na\r\n"),
        ("ZSCORE k m", "$3\r\n1.5\r\n", ",1.5\r\n"),
        ("ZSCORE k m", "$-1\r\n", "_\r\n"),
        ("ZADD k INCR 1 m", "$1\r\n2\r\n", ",2\r\n"),
        ("ZADD k 1 m", ":1\r\n", ":1\r\n"),
        (
            "ZMSCORE k a b",
            "*2\r\n$1\r\n1\r\n$-1\r\n",
            "*2\r\n,1\r\n_\r\n",
        ),
        ("ZRANGE k 0 -1", "*1\r\n$1\r\na\r\n", "*1\r\n$1\r\na\r\n"),
        (
            "ZRANGE k 0 -1 WITHSCORES",
            "*2\r\n$1\r\na\r\n$1\r\n1\r\n",
            "*1\r\n*2\r\n$1\r\na\r\n,1\r\n",
        ),
        (
            "ZPOPMIN k",
            "*2\r\n$1\r\na\r\n$1\r\n1\r\n",
            "*2\r\n$1\r\na\r\n,1\r\n",
        ),
        ("ZPOPMIN k", "*0\r\n", "*0\r\n"),
        (
            "ZPOPMIN k 1",
            "*2\r\n$1\r\na\r\n$1\r\n1\r\n",
            "*1\r\n*2\r\n$1\r\na\r\n,1\r\n",
        ),
        (
            "ZMPOP 1 k MIN",
            "*2\r\n$1\r\nk\r\n*1\r\n*2\r\n$1\r\na\r\n$1\r\n1\r\n",
            "*2\r\n$1\r\nk\r\n*1\r\n*2\r\n$1\r\na\r\n,1\r\n",
        ),
        ("ZMPOP 1 k MIN", "*-1\r\n", "_\r\n"),
        (
            "HRANDFIELD k 1 WITHVALUES",
            "*2\r\n$1\r\nf\r\n$1\r\nv\r\n",
            "*1\r\n*2\r\n$1\r\nf\r\n$1\r\nv\r\n",
        ),
        (
            "GEOPOS k a b",
            "*2\r\n*2\r\n$3\r\n1.5\r\n$1\r\n2\r\n*-1\r\n",
            "*2\r\n*2\r\n,1.5\r\n,2\r\n_\r\n",
        ),
        (
            "GEOSEARCH k FROMMEMBER a BYRADIUS 1 m WITHCOORD",
            "*1\r\n*2\r\n$1\r\na\r\n*2\r\n$1\r\n1\r\n$1\r\n2\r\n",
            "*1\r\n*2\r\n$1\r\na\r\n*2\r\n,1\r\n,2\r\n",
        ),
        (
            "LCS a b IDX",
            "*4\r\n$7\r\nmatches\r\n*0\r\n$3\r\nlen\r\n:0\r\n",
            "%2\r\n$7\r\nmatches\r\n*0\r\n$3\r\nlen\r\n:0\r\n",
        ),
        ("LCS a b", "$1\r\nx\r\n", "$1\r\nx\r\n"),
        (
            "XINFO STREAM s",
            "*4\r\n$6\r\nlength\r\n:1\r\n$6\r\ngroups\r\n:0\r\n",
            "%2\r\n$6\r\nlength\r\n:1\r\n$6\r\ngroups\r\n:0\r\n",
        ),
        (
            "XINFO STREAM s FULL",
            "*2\r\n$6\r\ngroups\r\n*1\r\n*2\r\n$9\r\nconsumers\r\n*1\r\n*2\r\n$4\r\nname\r\n$1\r\nc\r\n",
            "%1\r\n$6\r\ngroups\r\n*1\r\n%1\r\n$9\r\nconsumers\r\n*1\r\n%1\r\n$4\r\nname\r\n$1\r\nc\r\n",
        ),
        (
            "XINFO GROUPS s",
            "*1\r\n*2\r\n$4\r\nname\r\n$1\r\ng\r\n",
            "*1\r\n%1\r\n$4\r\nname\r\n$1\r\ng\r\n",
        ),
        (
            "ZDIFF 2 k withscores",
            "*2\r\n$1\r\na\r\n$1\r\nb\r\n",
            "*2\r\n$1\r\na\r\n$1\r\nb\r\n",
        ),
        (
            "FUNCTION LIST",
            "*1\r\n*2\r\n$9\r\nfunctions\r\n*1\r\n*2\r\n$5\r\nflags\r\n*0\r\n",
            "*1\r\n%1\r\n$9\r\nfunctions\r\n*1\r\n%1\r\n$5\r\nflags\r\n~0\r\n",
        ),
        ("CONFIG GET x", "*1\r\n:1\r\n", "*1\r\n:1\r\n"),
        ("INFO", "$5\r\na:1\r\n\r\n", "=9\r\ntxt:a:1\r\n\r\n"),
        (
            "XREAD STREAMS s 0",
            "*1\r\n*2\r\n$1\r\ns\r\n*0\r\n",
            "%1\r\n$1\r\ns\r\n*0\r\n",
        ),
    ] {
        assert_eq!(converted(words, resp2), resp3, "{words}");
    }
}

#[test]
fn answers_of_modules_get_the_types_that_redis_gives_them() {
    #[rustfmt::skip]
    let cases = [
        ("bf.madd k a b", "*2\r\n:1\r\n:0\r\n", "*2\r\n#t\r\n#f\r\n"),
        ("bf.info k size", "*1\r\n:240\r\n", "%1\r\n+Size\r\n:240\r\n"),
        ("json.type k", "$6\r\nobject\r\n", "*1\r\n$6\r\nobject\r\n"),
        ("json.type k", "+QUEUED\r\n", "+QUEUED\r\n"),
        ("json.numincrby k $.* 1", "$12\r\n[2,2.5,null]\r\n", "*3\r\n:2\r\n,2.5\r\n_\r\n"),
        ("ts.get k", "*2\r\n:7\r\n+1.5\r\n", "*2\r\n:7\r\n,1.5\r\n"),
        ("cf.insert k items a", "*1\r\n:-1\r\n", "*1\r\n#f\r\n"),
    ];
    for (words, resp2, resp3) in cases {
        let words: Vec<&str> = words.split(' ').collect();
        let form = module_forms::form_of(words[0].as_bytes(), &Request::from_args(&words));
        assert_eq!(
            convert(&Bytes::from(resp2), Shape::Typed(form.unwrap())),
            resp3
        );
    }
}

#[test]
fn several_time_series_get_the_words_of_their_request() {
    const SERIES: &str = "*1 *3 $1 k *1 *2 $1 a $1 b *0";
    #[rustfmt::skip]
    let cases = [
        ("ts.mget filter a=b", SERIES, "%1 $1 k *2 %1 $1 a $1 b *0"),
        ("ts.mrange - + filter a=b", SERIES, "%1 $1 k *3 %1 $1 a $1 b %1 $11 aggregators *0 *0"),
        ("ts.mrange - + aggregation MAX,min 5 filter a=b", SERIES,
         "%1 $1 k *3 %1 $1 a $1 b %1 $11 aggregators *2 $3 max $3 min *0"),
        ("ts.mrange - + filter a=b groupby a reduce sum", "*1 *3 $1 k *1 *2 $10 __source__ $3 e,t *0",
         "%1 $1 k *4 %0 %1 $8 reducers *1 $3 sum %1 $7 sources *2 $1 e $1 t *0"),
        ("ts.mrange - +", "-ERR", "-ERR"),
    ];
    let lines = |text: &str| Bytes::from(text.replace(' ', "\r\n") + "\r\n");
    for (words, resp2, resp3) in cases {
        let words: Vec<&str> = words.split(' ').collect();
        let series = Series::of(words[0].as_bytes(), &Request::from_args(&words));
        assert_eq!(
            convert(&lines(resp2), Shape::Series(series.unwrap())),
            lines(resp3)
        );
    }
}
