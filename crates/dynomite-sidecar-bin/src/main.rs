//! Starts the program `dynomite-sidecar`. The code is in a library, so that the crate
//! `dynomite-programs` can build the same program.

fn main() -> std::process::ExitCode {
    dynomite_sidecar_bin::main()
}
