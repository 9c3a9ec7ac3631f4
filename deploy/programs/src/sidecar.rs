//! The sidecar, for `cargo install`.

fn main() -> std::process::ExitCode {
    dynomite_sidecar_bin::main()
}
