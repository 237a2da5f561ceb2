# The `seawall` program in a small image: node, agent and every command are the same program.
#
#   docker build -f deploy/Dockerfile -t seawall .                                      # compiled here
#   docker build -f deploy/Dockerfile --build-arg PROGRAM=given -t seawall target/release   # already compiled
#
# BuildKit builds only the one of the two stages that is asked for, and keeps what was compiled between builds. A program
# compiled elsewhere must be for a C library that is no newer than that of this release of Debian.
# `docker buildx build --sbom=true` looks for packages in the context, too: Cargo.lock has the crates, the program does not say.
ARG BUILDKIT_SBOM_SCAN_CONTEXT=true
ARG DEBIAN=trixie
ARG RUST=1.95
ARG PROGRAM=compiled

FROM rust:${RUST}-${DEBIAN} AS compiled
WORKDIR /src
COPY . .
RUN --mount=type=cache,target=/usr/local/cargo/registry \
    --mount=type=cache,target=/target \
    CARGO_TARGET_DIR=/target cargo build --release --locked -p seawall \
    && install -Ds /target/release/seawall /out/seawall

FROM scratch AS given
COPY seawall /out/seawall

# hadolint ignore=DL3006
FROM ${PROGRAM} AS program

FROM debian:${DEBIAN}-slim
# Certificates of the destinations' hosts are verified by these. Their version is the release's, on purpose.
# hadolint ignore=DL3008
RUN apt-get update \
    && apt-get install -y --no-install-recommends ca-certificates \
    && rm -rf /var/lib/apt/lists/* /var/cache/apt/*.bin \
    && groupadd --gid 10001 seawall \
    && useradd --uid 10001 --gid seawall --no-create-home --home-dir /var/lib/seawall --shell /usr/sbin/nologin seawall \
    && install -d -m 0755 /etc/seawall \
    && install -d -o seawall -g seawall -m 0700 /var/lib/seawall /backups \
    && install -d -o seawall -g seawall -m 0755 /run/seawall
COPY --from=program --chmod=0755 /out/seawall /usr/local/bin/seawall
USER 10001:10001
# Peers, agents and operators; metrics and health. Encrypted with certificates only (docs/nodes/certificates.md).
EXPOSE 7400 7480
# For a node. An agent has its own check: see compose-cluster.yml.
HEALTHCHECK --interval=10s --timeout=5s --start-period=60s --retries=3 \
    CMD ["seawall", "health", "--config", "/etc/seawall/node.yml"]
ENTRYPOINT ["seawall"]
CMD ["node", "--config", "/etc/seawall/node.yml"]
