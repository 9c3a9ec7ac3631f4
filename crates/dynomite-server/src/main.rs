//! The engine's entry point. The code is in a library, so that the crate `dynomite-programs` can
//! build the same binary.

fn main() -> std::process::ExitCode {
    dynomite::main()
}
