//! Fuzz target for `weir_properties::headers`.

#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| weir_properties::headers(data));
