//! A manager's address as users type it, with or without a port.

/// The port that managers listen on.
pub(crate) const MANAGER_PORT: u16 = 2377;

/// `host` and, unless it has one, the managers' port.
pub(crate) fn with_port(host: &str) -> String {
    let has_port = host.rsplit_once(':').is_some_and(|(name, port)| {
        port.parse::<u16>().is_ok() && (!name.contains(':') || name.ends_with(']'))
    });
    match (has_port, host.contains(':') && !host.starts_with('[')) {
        (true, _) => host.to_owned(),
        (false, true) => format!("[{host}]:{MANAGER_PORT}"),
        (false, false) => format!("{host}:{MANAGER_PORT}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_manager_s_port_is_filled_in() {
        assert_eq!(with_port("192.0.2.1"), "192.0.2.1:2377");
        assert_eq!(with_port("192.0.2.1:99"), "192.0.2.1:99");
        assert_eq!(with_port("2001:db8::1"), "[2001:db8::1]:2377");
        assert_eq!(with_port("[2001:db8::1]:99"), "[2001:db8::1]:99");
        assert_eq!(with_port("host"), "host:2377");
    }
}
