#!/usr/bin/env bash
# Cargo's RUSTC_WORKSPACE_WRAPPER for fuzzing: asks LLVM for the coverage that guides libFuzzer.
#
# Cargo keeps what a wrapper built apart from the rest, so the tests' dependencies are reused and their build stays.
# Macros and build scripts have no --target, and no libFuzzer to report to.
[[ " $* " == *" --target "* ]] || exec "$@"
# libFuzzer looks up the C library's functions with dlsym, which finds nothing in a static program.
[ "$CARGO_PKG_NAME" != fuzz ] || set -- "${@/+crt-static/-crt-static}"
exec "$@" -Cpasses=sancov-module -Cllvm-args=-sanitizer-coverage-{level=4,inline-8bit-counters,pc-table,trace-compares}
