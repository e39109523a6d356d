//! Fuzz target for `weir_properties::forwarded`.

#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| weir_properties::forwarded(data));
