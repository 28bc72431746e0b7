//! `docs/reference/settings.md` has every flag of a manager.

#[path = "../../tests/src/flags.rs"]
mod flags;
#[path = "../../tests/src/generated.rs"]
mod generated;

#[test]
fn the_page_has_every_flag_of_a_manager() {
    let output =
        std::process::Command::new(env!("CARGO_BIN_EXE_orchestrator")).arg("--help").output();
    let help = String::from_utf8(output.expect("it runs").stdout).expect("a text");
    let write = "cargo test -p orchestrator --test settings";
    generated::keep("reference/settings.md", "generated manager", &flags::table(&help), write);
}
