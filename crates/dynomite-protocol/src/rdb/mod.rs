//! Reads and converts single values in the RDB format. Whole files are read by `dynomite-snapshot`.
//!
//! | files, in reading order | contents |
//! |---|---|
//! | `lzf`, `packed` | compressed strings, and collections that are packed into one string |
//! | `value_reader` | the elements of a value |
//! | `dump` | the payload of `DUMP` and `FUNCTION DUMP` |
//! | `conversion`, `stream` | a payload for a store that cannot read the original |

mod conversion;
mod dump;
pub mod lzf;
pub mod packed;
mod stream;
mod value_reader;

pub use conversion::{Conversion, Obstacle};
pub use dump::{Dump, DumpWriter, checksum};
pub use stream::DEFAULT_PRODUCER_LIMIT;
pub use value_reader::{Collection, ValueReader};
