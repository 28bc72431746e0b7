//! Shadows the standard print macros in this crate with ones that strip escape sequences.
//!
//! Any message may quote a container. Text in our own colours needs `std::eprint!` or
//! `output::print_raw`, and must be made of clean parts.

macro_rules! print {
    ($($argument:tt)+) => {
        std::print!("{}", ::output::strip_escapes(&std::fmt::format(format_args!($($argument)+))))
    };
}

macro_rules! println {
    () => {
        std::println!()
    };
    ($($argument:tt)+) => {
        std::println!("{}", ::output::strip_escapes(&std::fmt::format(format_args!($($argument)+))))
    };
}

macro_rules! eprint {
    ($($argument:tt)+) => {
        std::eprint!("{}", ::output::strip_escapes(&std::fmt::format(format_args!($($argument)+))))
    };
}

macro_rules! eprintln {
    () => {
        std::eprintln!()
    };
    ($($argument:tt)+) => {
        std::eprintln!("{}", ::output::strip_escapes(&std::fmt::format(format_args!($($argument)+))))
    };
}
