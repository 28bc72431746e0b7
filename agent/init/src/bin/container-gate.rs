//! Waits for the container's network, then execs the program.

fn main() -> std::process::ExitCode {
    container_init::run(container_init::exec)
}
