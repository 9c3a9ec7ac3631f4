//! The local ring, for `cargo install`.

fn main() -> std::process::ExitCode {
    dynomite_local::program::main()
}
