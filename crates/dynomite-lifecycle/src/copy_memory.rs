//! Estimates the memory that a donor needs while another node copies it.
//!
//! During a copy the store forks, so modified pages exist twice. The store also buffers new writes
//! for the node that copies it.
//!
//! By default `maxmemory` is 65 % of the container's memory. With a full store, modified pages take
//! up to 16 % and the buffer up to 13 %. That leaves 6 % for the process itself.

use dynomite_api::settings::replica_buffer_bytes;

/// Clients are assumed to modify at most 1/`WRITTEN` of a store's data during a copy. A copy takes
/// about a minute, and most data is not written within a minute.
const WRITTEN: u64 = 4;

/// The value of `client-output-buffer-limit` for a store whose memory limit is `max_memory` bytes
/// (0 for no limit).
///
/// By default a store disconnects a replica that has had 64 MB buffered for a minute. That would
/// break every longer copy under moderate writes, so this value has no such soft limit.
pub fn buffer_limit(max_memory: u64) -> String {
    format!("replica {} 0 0", replica_buffer_bytes(max_memory))
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "a copy could take this node's store over its memory limit: it uses {used} of {limit} bytes, and \
     data that is written during the fork is held twice; give it more memory, or lower memoryPercent"
)]
pub struct NoRoomForCopy {
    used: u64,
    limit: u64,
}

/// Checks that a store has enough free memory to fork for a copy. It uses `used` bytes of its
/// container's memory `limit`.
pub fn room_for_copy(used: u64, limit: u64) -> Result<(), NoRoomForCopy> {
    if used.saturating_add(used / WRITTEN) > limit {
        return Err(NoRoomForCopy { used, limit });
    }
    Ok(())
}

#[cfg(test)]
mod tests {

    use super::*;

    #[test]
    fn the_replica_buffer_is_bounded_by_memory_and_not_by_time() {
        let table = [
            (0, "replica 1073741824 0 0"),
            (10 << 20, "replica 16777216 0 0"),
            (10 << 30, "replica 2147483648 0 0"),
        ];
        for (memory, expected) in table {
            assert_eq!(buffer_limit(memory), expected, "{memory}");
        }
    }

    #[test]
    fn a_full_donor_has_room_for_all_that_a_copy_takes() {
        let (container, max_memory) = (1000 << 20, 650 << 20);
        let waiting = replica_buffer_bytes(max_memory);
        assert!(max_memory + max_memory / WRITTEN + waiting < container / 100 * 95);
    }

    #[test]
    fn a_quarter_of_the_data_must_have_room() {
        let table = [
            (0, 0, true),
            (80, 100, true),
            (81, 100, false),
            (100, 100, false),
            (u64::MAX, u64::MAX, true),
            (u64::MAX, 1, false),
        ];
        for (used, limit, fits) in table {
            assert_eq!(
                room_for_copy(used, limit).is_ok(),
                fits,
                "{used} of {limit}"
            );
        }
    }
}
