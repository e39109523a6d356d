//! Fuzz target for `weir_properties::offsets`.

#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| weir_properties::offsets(data));
