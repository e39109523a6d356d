//! Fuzz target for `weir_properties::json`.

#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| weir_properties::json(data));
