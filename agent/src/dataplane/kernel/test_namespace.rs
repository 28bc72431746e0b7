//! Runs tests against the kernel, each in a network namespace of its own.

use nix::sched::{CloneFlags, unshare};

use super::program;

/// The namespace routes 10.1.0.0/24 to its loopback interface.
pub fn run(test: impl FnOnce() + Send + 'static) {
    // A skip is reported under the name of its thread.
    let name = std::thread::current().name().unwrap_or_default().to_owned();
    let thread = std::thread::Builder::new().name(name).spawn(move || {
        if unshare(CloneFlags::CLONE_NEWNET).is_err() {
            return test_kit::skip("needs root, ip and nft");
        }
        let setup = "link set lo up\nroute add 10.1.0.0/24 dev lo src 127.0.0.1\n";
        output("ip", &["-batch", "-"], setup);
        test();
    });
    thread.expect("a thread").join().expect("the test passes");
}

pub fn nft(script: &str) -> String {
    output("nft", &["-f", "-"], script)
}

fn output(name: &str, arguments: &[&str], input: &str) -> String {
    let output = program::run(name, arguments, input).expect("it runs");
    assert!(output.status.success(), "{}", program::complaint(&output));
    String::from_utf8(output.stdout).expect("text")
}
