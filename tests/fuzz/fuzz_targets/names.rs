//! Fuzz target for `weir_properties::names`.

#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| weir_properties::names(data));
