//! The relay header: every accepted header round-trips.
#![no_main]

use agent_core::net::relay::{RelayHeader, RelayStatus};
use libfuzzer_sys::fuzz_target;

fuzz_target!(|bytes: &[u8]| {
    let Some((first, rest)) = bytes.split_first() else { return };
    let _ = RelayStatus::read(*first);
    if let Some((signed, _)) = rest.split_first_chunk()
        && let Some(header) = RelayHeader::read(signed)
    {
        assert_eq!(RelayHeader::read(&header.write()), Some(header));
    }
});
