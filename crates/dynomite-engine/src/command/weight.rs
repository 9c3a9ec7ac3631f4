//! Decides which requests are expensive enough that they may have crashed a store.
//!
//! When a store runs out of memory and dies, the engine cannot tell which request caused that. A
//! retry could kill the next replica too. So the store's unanswered requests are retried only if
//! they are *light*: short, and with a cost that does not grow with the size of a collection.

use bytes::BytesMut;
use dynomite_protocol::limits::Limits;
use dynomite_protocol::resp::RequestParser;

const LIGHT_SIZE: Limits = Limits {
    max_bytes: 2 << 20,
    max_args: 32,
};

const LIGHT: &str = "append dbsize decr decrby del exists expire expireat expiretime geoadd get \
    getbit getdel getex getset hdel hexists hget hincrby hincrbyfloat hlen hmget hmset hset hsetnx \
    hstrlen incr incrby incrbyfloat info lindex llen lmove lpush lpushx lset ltrim mget move mset msetnx \
    persist pexpire pexpireat pexpiretime pfadd pfcount ping psetex pttl randomkey rename renamenx \
    rpoplpush rpush rpushx sadd scard set setex setnx sismember smismember smove srem strlen time \
    touch ttl type unlink xack xadd xdel xlen zadd zcard zcount zincrby zmscore zrank zrem zrevrank \
    zscore";

const LIGHT_WITHOUT_COUNT: &str =
    "hrandfield lpop rpop spop srandmember zpopmax zpopmin zrandmember";

pub(crate) fn is_heavy(payload: &[u8]) -> bool {
    let (_, payload) = super::split_database(payload);
    let mut head = BytesMut::from(&payload[..payload.len().min(LIGHT_SIZE.max_bytes)]);
    let Ok(Some(request)) = RequestParser::default().parse(&mut head, &LIGHT_SIZE) else {
        return true;
    };
    let is_in = |names: &str| names.split(' ').any(|name| request.arg_is(0, name));
    !(is_in(LIGHT) || request.len() == 2 && is_in(LIGHT_WITHOUT_COUNT))
}

#[cfg(test)]
mod tests {
    use dynomite_protocol::resp::Request;

    use super::*;

    #[test]
    fn size_counts_and_unknown_costs_make_a_request_heavy() {
        let judge =
            |text: &str| is_heavy(Request::from_args(&text.split(' ').collect::<Vec<_>>()).raw());
        assert_eq!(["INCR n", "mget a b", "SPOP s"].map(judge), [false; 3]);
        let (long, many) = (
            format!("SET k {}", "x".repeat(3 << 20)),
            format!("MGET{}", " k".repeat(40)),
        );
        assert_eq!(
            [&long, &many, "SPOP s 9", "EVAL x 0", "VADD k"].map(judge),
            [true; 5]
        );
    }

    #[test]
    fn every_light_name_is_a_command() {
        for name in LIGHT.split(' ').chain(LIGHT_WITHOUT_COUNT.split(' ')) {
            assert!(crate::command::lookup(name.as_bytes()).is_some(), "{name}");
        }
    }
}
