//! The `main` of `dynomite-local`, which runs a ring on one machine. It is repeated in this package
//! so that one `cargo install` installs all programs.

fn main() -> std::process::ExitCode {
    dynomite_local::program::main()
}
