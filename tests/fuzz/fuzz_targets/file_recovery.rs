//! Fuzz target for `weir_properties::file_recovery`.

#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| weir_properties::file_recovery(data));
