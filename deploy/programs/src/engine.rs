//! The engine, for `cargo install`.

fn main() -> std::process::ExitCode {
    dynomite::main()
}
