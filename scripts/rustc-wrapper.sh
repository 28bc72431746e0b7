#!/usr/bin/env bash
# Cargo's RUSTC_WRAPPER for `make test` and `make check`: test programs are not optimised.
#
# The cores are optimised for the simulator. Their unit tests would optimise each a second time, which
# takes longer than running them, and a profile cannot tell a library from its tests.
for argument; do
  [ "$argument" != --test ] || exec "$@" -C opt-level=0
done
exec "$@"
