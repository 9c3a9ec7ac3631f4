//! Keeps a script away from keys that may be on other nodes.
//!
//! A store executes whatever a script calls. A key of another node would be read as missing, or
//! written where no client finds it. So the script gets a first statement that checks each call.

use dynomite_protocol::hash::HashTag;
use dynomite_protocol::resp::Request;

/// One line, so that Lua's own errors keep their line numbers. A store reports a failed `redis.call`
/// at the guard's line. `HASHED` is the part of key `k` that places it.
const GUARD: &str = "local redis,server do local R,own=_G.redis,{} \
    local function hashed(k) HASHED end \
    for _,k in ipairs(KEYS) do own[hashed(k)]=true end \
    local function checked(call,fail) return function(...) KEYLESS \
    for _,k in ipairs(R.pcall('COMMAND','GETKEYS',...)) do if not own[hashed(k)] then \
    return fail('Dynomite: Script attempted to access the undeclared key '..string.format('%q',k:sub(1,64))..\
    ', which may be on another node: pass it in KEYS, or give it the hash tag of a key in KEYS') \
    end end return call(...) end end \
    redis=setmetatable({call=checked(R.call,function(m) error(m,0) end),\
    pcall=checked(R.pcall,function(m) return {err='ERR '..m} end)},{__index=R}) server=redis end ";

/// A script without keys would take the keys of one node for those of the ring.
const KEYLESS: &str = "local c=tostring((...)):lower() \
    if (' keys scan dbsize randomkey flushdb flushall swapdb '):find(' '..c..' ',1,true) then \
    return fail('Dynomite: '..c:upper()..' in a script reaches one node of the ring only: \
    send it outside the script') end";

fn guard(tag: Option<HashTag>, has_keys: bool) -> String {
    let hashed = tag.filter(|_| has_keys).map_or_else(
        || "return k".to_owned(),
        |HashTag { open, close }| {
            format!(
                "local a=k:find('\\{open}',1,true) local b=a and k:find('\\{close}',a+1,true) \
                 return b and b>a+1 and k:sub(a+1,b-1) or k"
            )
        },
    );
    let keyless = if has_keys { "" } else { KEYLESS };
    GUARD.replace("HASHED", &hashed).replace("KEYLESS", keyless)
}

/// An `EVAL` whose script may touch only its declared keys, and keys with the same hash tags.
pub(crate) fn guarded(request: &Request, tag: Option<HashTag>) -> Request {
    let script = request.arg(1);
    // A line that begins with `#!` must stay the first.
    let line_end = script.iter().position(|&byte| byte == b'\n');
    let start = match line_end {
        Some(end) if script.starts_with(b"#!") => end + 1,
        _ => 0,
    };
    let guard = guard(tag, request.number(2) != Some(0));
    let text = [&script[..start], guard.as_bytes(), &script[start..]].concat();
    let mut args: Vec<&[u8]> = request.args_from(0).collect();
    args[1] = &text;
    Request::from_args(&args)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::limits::{MAX_GROWTH, MAX_SCRIPT_BYTES};

    #[test]
    fn the_guard_is_one_line_and_fits_the_room_that_peers_leave() {
        let (open, close) = (b'{', b'}');
        for has_keys in [false, true] {
            let guard = guard(Some(HashTag { open, close }), has_keys);
            assert!(!guard.contains('\n'));
            assert!(guard.len() + 64 < MAX_GROWTH - MAX_SCRIPT_BYTES);
        }
    }
}
