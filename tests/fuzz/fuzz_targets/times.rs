//! Fuzz target for `weir_properties::times`.

#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| weir_properties::times(data));
