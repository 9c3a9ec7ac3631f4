# The image of operator, sidecar and engine. Without Docker, `cargo xtask images ours` builds it.
# The compiler runs on the builder's processor and cross-compiles, because it often crashes under emulation.
FROM --platform=$BUILDPLATFORM docker.io/library/rust:1.100.1-bookworm AS build
ARG TARGETARCH
RUN [ "$TARGETARCH" = "$(dpkg --print-architecture)" ] \
 || { apt-get update && apt-get install -y --no-install-recommends "crossbuild-essential-$TARGETARCH"; }
WORKDIR /source
COPY . .
# Pods run the sidecar in the images of stores, so the programs must be static. With --target, the
# flags do not reach procedural macros, which cannot be static.
ENV RUSTFLAGS="-Ctarget-feature=+crt-static -Cstrip=symbols -Clink-arg=-Wl,-z,pack-relative-relocs"
ENV CARGO_TARGET_AARCH64_UNKNOWN_LINUX_GNU_LINKER="aarch64-linux-gnu-gcc"
ENV CARGO_TARGET_X86_64_UNKNOWN_LINUX_GNU_LINKER="x86_64-linux-gnu-gcc"
RUN target="$(echo "$TARGETARCH" | sed 's/amd64/x86_64/; s/arm64/aarch64/')-unknown-linux-gnu" \
 && rustup target add "$target" \
 && cargo build --release --locked --target "$target" \
      --package dynomite-operator --package dynomite-sidecar-bin --package dynomite-server
RUN install -D -t /image/usr/local/bin target/*/release/dynomite \
      target/*/release/dynomite-operator target/*/release/dynomite-sidecar \
 && install -D -m 644 -t /image/etc/ssl/certs /etc/ssl/certs/ca-certificates.crt \
 && install -d -m 1777 /image/tmp \
 && echo 'hosts: files dns' > /image/etc/nsswitch.conf \
 && echo 'nonroot:x:65532:65532:nonroot:/:/sbin/nologin' > /image/etc/passwd \
 && echo 'nonroot:x:65532:' > /image/etc/group

FROM scratch
COPY --from=build /image/ /
ENV PATH=/usr/local/bin:/usr/bin:/bin
USER 65532:65532
