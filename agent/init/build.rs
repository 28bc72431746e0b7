//! Links the programs statically where `.cargo/config.toml` does not apply, as in `cargo install --git`.
//! They start in containers that have another C library, or none.

use std::{env, fs, io};

fn main() -> io::Result<()> {
    println!("cargo::rerun-if-changed=build.rs");
    let variable = |name| env::var(name).unwrap_or_default();
    if variable("CARGO_CFG_TARGET_ENV") != "gnu"
        || variable("CARGO_CFG_TARGET_FEATURE").contains("crt-static")
    {
        return Ok(());
    }
    // The standard library asks for these shared libraries. Linker scripts of their names come first.
    let directory = variable("OUT_DIR");
    for name in ["c", "dl", "gcc_s", "m", "pthread", "rt", "util"] {
        let archives =
            "GROUP(-l:libc.a -l:libm.a -l:libpthread.a -l:libdl.a -l:libgcc.a -l:libgcc_eh.a)";
        fs::write(format!("{directory}/lib{name}.so"), archives)?;
    }
    println!("cargo::rustc-link-arg-bins=-L{directory}");
    println!("cargo::rustc-link-arg-bins=-static-pie");
    Ok(())
}
