# From the root of the repository: docker build -t leat -f packaging/Dockerfile .

FROM rust:1.95-slim-bookworm AS build
WORKDIR /leat
COPY . .
# Cache mounts are not part of a layer, so the binary is copied out of the target directory.
RUN --mount=type=cache,target=/usr/local/cargo/registry --mount=type=cache,target=/leat/target \
    cargo build --profile dist --locked -p leat && cp target/dist/leat /usr/bin/leat
RUN mkdir /data

# The C library, time zones and certificates, without a shell or packages.
FROM gcr.io/distroless/cc-debian12:nonroot
COPY --from=build /usr/bin/leat /usr/bin/leat
# A new volume inherits the owner of this directory in the image.
COPY --from=build --chown=65532:65532 /data /var/lib/leat
VOLUME /var/lib/leat
# Defaults that `--set` and other options of `leat broker` override.
# A loopback address would be unreachable from outside the container.
ENV LEAT_LOG_DIRS=/var/lib/leat \
    LEAT_LISTENERS=PLAINTEXT://:9092 \
    LEAT_HTTP_LISTEN=0.0.0.0:9644
EXPOSE 9092 9644
ENTRYPOINT ["leat"]
CMD ["broker"]
