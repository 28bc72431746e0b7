//! A program behind the gate gets its signals as it would without one.

use std::io::{BufRead as _, BufReader};
use std::net::UdpSocket;
use std::process::{Command, Stdio};
use std::sync::Once;

use agent_core::net::rules::{DNS_ADDRESS, DNS_PORT};

const GATE: &str = env!("CARGO_BIN_EXE_container-gate");
const INIT: &str = env!("CARGO_BIN_EXE_container-init");

/// The command as an engine would run it, on a network that is ready.
fn behind(gate: &str, command: &[&str]) -> Command {
    static DNS: Once = Once::new();
    DNS.call_once(|| {
        let socket = UdpSocket::bind((DNS_ADDRESS, DNS_PORT)).expect("a loopback address");
        std::thread::spawn(move || {
            let mut query = [0; 512];
            while let Ok((length, client)) = socket.recv_from(&mut query) {
                socket.send_to(&query[..length], client).expect("sent");
            }
        });
    });
    let mut gated = Command::new(gate);
    gated.arg("--").args(command).stdout(Stdio::piped());
    gated
}

#[test]
fn the_program_starts_with_no_signal_blocked_and_sigpipe_not_ignored() {
    for gate in [GATE, INIT] {
        let status = behind(gate, &["cat", "/proc/self/status"]).output().expect("it runs").stdout;
        let status = String::from_utf8(status).expect("text");
        let mask = |name: &str| {
            let line = status.lines().find_map(|line| line.strip_prefix(name)).expect(name);
            u64::from_str_radix(line.trim(), 16).expect("a mask")
        };
        assert_eq!(mask("SigBlk:"), 0, "{gate}");
        assert_eq!(mask("SigIgn:") & (1 << (nix::libc::SIGPIPE - 1)), 0, "{gate}");
    }
}

#[test]
fn the_init_forwards_signals_and_exits_as_a_shell_would() {
    // The second is SIGRTMIN+3, the stop signal of images with systemd.
    for signal in [15, 37] {
        let script = "echo started; exec sleep 20";
        let mut init = behind(INIT, &["sh", "-c", script]).spawn().expect("it runs");
        let mut output = BufReader::new(init.stdout.take().expect("piped"));
        output.read_line(&mut String::new()).expect("a line");
        let kill = format!("kill -{signal} {}", init.id());
        assert!(Command::new("sh").args(["-c", &kill]).status().expect("a shell").success());
        assert_eq!(init.wait().expect("it ends").code(), Some(128 + signal));
    }
}
