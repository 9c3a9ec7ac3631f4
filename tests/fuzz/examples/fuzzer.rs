//! The libFuzzer entry point for the target that `DYNOMITE_FUZZ_TARGET` selects.

#![no_main]

use std::sync::LazyLock;

use dynomite_fuzz::FuzzTarget;

static TARGET: LazyLock<FuzzTarget> = LazyLock::new(FuzzTarget::prepare);

libfuzzer_sys::fuzz_target!(
    init: { LazyLock::force(&TARGET); },
    |input: &[u8]| TARGET.run(input)
);
