//! The sidecar's `main`, repeated in this package so that one `cargo install` installs all
//! programs.

fn main() -> std::process::ExitCode {
    dynomite_sidecar_bin::main()
}
