//! Links jemalloc's options into the binary. They are in C because exporting a symbol from Rust is `unsafe`.

fn main() {
    println!("cargo:rerun-if-changed=malloc_conf.c");
    if std::env::var_os("CARGO_FEATURE_JEMALLOC").is_none() {
        return;
    }
    // jemalloc has a weak definition of the symbol, so the linker would not search an archive for it.
    for object in cc::Build::new().file("malloc_conf.c").compile_intermediates() {
        println!("cargo:rustc-link-arg-bins={}", object.display());
    }
}
