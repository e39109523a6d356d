//! Fuzz target for `weir_properties::bulk`.

#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| weir_properties::bulk(data));
