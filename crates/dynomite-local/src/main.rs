//! The program that runs a ring without Kubernetes. Its code is a library, so that
//! `dynomite-programs` can install it too.

fn main() -> std::process::ExitCode {
    dynomite_local::program::main()
}
