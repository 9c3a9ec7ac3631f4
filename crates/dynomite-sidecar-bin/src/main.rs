//! The sidecar. Its code is a library, so that `dynomite-programs` can install it too.

fn main() -> std::process::ExitCode {
    dynomite_sidecar_bin::main()
}
