# syntax=docker/dockerfile:1
# Build from the top of the checkout:  docker build -f deploy/Dockerfile -t weir:0.2.0 .
# What the build may see is listed in Dockerfile.dockerignore, beside this file.

# Both stages are of one Debian release, so that the program finds the C library it was linked against.
FROM rust:1.95-trixie AS build
WORKDIR /src
COPY . .
# The caches are no part of the image, so the program is copied out of them in the same step.
ARG TARGETARCH
RUN --mount=type=cache,target=/usr/local/cargo/registry,sharing=locked \
    --mount=type=cache,target=/src/target,id=weir-target-${TARGETARCH},sharing=locked \
    cargo build --release --locked --package weir --bin weir \
    && install -D -m 0755 target/release/weir /image/usr/local/bin/weir \
    && install -d -m 0750 /image/var/lib/weir

# No shell, no package manager: the C library, its certificates and time zones, and the program.
FROM gcr.io/distroless/cc-debian13:nonroot
COPY --from=build /image/usr/local/bin/weir /usr/local/bin/weir
# A new volume takes the owner of the directory it covers, so the program may write there.
COPY --from=build --chown=65532:65532 /image/var/lib/weir /var/lib/weir
# Inside a container loopback reaches nobody. Everything else keeps the program's own defaults, so callers outside the container
# are refused until it is given WEIR_AUTH_TOKEN_FILE or WEIR_AUTH=off.
ENV WEIR_DATA_DIR=/var/lib/weir \
    WEIR_LISTEN=0.0.0.0:4437 \
    WEIR_ADMIN_LISTEN=0.0.0.0:4439
# A number, because Kubernetes cannot tell from a name that it is not root.
USER 65532:65532
WORKDIR /var/lib/weir
# The only place that is written to: the root file system may be read-only.
VOLUME ["/var/lib/weir"]
EXPOSE 4436 4437 4439
# SIGTERM drains (it is the default signal); the program starts no others, so it can be process 1.
ENTRYPOINT ["/usr/local/bin/weir"]
CMD ["serve"]
