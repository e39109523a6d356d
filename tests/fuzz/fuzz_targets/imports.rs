//! Fuzz target for `weir_properties::imports`.

#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| weir_properties::imports(data));
