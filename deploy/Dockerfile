# syntax=docker/dockerfile:1
# Built from the top of the repository: docker build --file deploy/Dockerfile --tag duet .
# The release workflow replaces the first stage with a binary that is already built.

FROM rust:1.100-bookworm AS build
# RocksDB's bindings need libclang.
RUN apt-get update \
    && apt-get install --yes --no-install-recommends libclang-dev \
    && rm -rf /var/lib/apt/lists/*
WORKDIR /src
COPY . .
# The caches are kept between builds, so that a small change does not compile RocksDB again. The
# binary is copied out, because caches are not part of the image.
RUN --mount=type=cache,target=/usr/local/cargo/registry \
    --mount=type=cache,target=/src/target \
    cargo build --profile dist --locked --package node \
    && cp target/dist/duet /usr/local/bin/duet

FROM debian:bookworm-slim
# Backups to S3 and client commands check the certificates of servers.
RUN apt-get update \
    && apt-get install --yes --no-install-recommends ca-certificates \
    && rm -rf /var/lib/apt/lists/*
RUN useradd --system --uid 10001 --home-dir /var/lib/duet --shell /usr/sbin/nologin duet \
    && install --directory --owner=duet --group=duet --mode=0700 /var/lib/duet
COPY --from=build /usr/local/bin/duet /usr/local/bin/duet
USER duet
WORKDIR /var/lib/duet
VOLUME /var/lib/duet
# A single node needs DUET_BOOTSTRAP=true and DUET_ROOT_PASSWORD. A cluster also needs DUET_RPC,
# both DUET_ADVERTISE_… variables and DUET_CLUSTER_SECRET, see compose.yml. A port without
# certificates must be named in DUET_WITHOUT_TLS.
ENV DUET_DATA_DIR=/var/lib/duet DUET_HTTP=0.0.0.0:8080 DUET_PG=0.0.0.0:5433
EXPOSE 8080 5433 9188
# After SIGTERM the node transfers leadership first. Give it time: docker stop --time 90.
STOPSIGNAL SIGTERM
# The image has no curl, so bash sends the HTTP request. This does not work with TLS
# (DUET_HTTP_TLS_CERT); replace the check then. Kubernetes has its own.
HEALTHCHECK --interval=5s --timeout=3s --start-period=60s \
    CMD ["bash", "-c", "exec 3<>/dev/tcp/127.0.0.1/8080 && printf 'GET /ready HTTP/1.0\\r\\n\\r\\n' >&3 && head -n 1 <&3 | grep -q ' 200 '"]
ENTRYPOINT ["duet"]
CMD ["serve"]
