# A node of Kelpie, or a command that asks Redis:
#
#   docker build -t kelpie .
#   docker run --rm -e KELPIE_REDIS=redis://redis.example.org kelpie node
#
# compose.yaml starts a whole cluster. To run programs as jobs, use an image that has them, and add
# "COPY --from=kelpie /kelpie /usr/bin/kelpie" to its Dockerfile.

# With FILES=given, the files of /image come from the build context instead of a compiler.
ARG FILES=built

FROM golang:1.27 AS built
WORKDIR /src
RUN --mount=type=bind,target=. --mount=type=cache,target=/go/pkg/mod --mount=type=cache,target=/root/.cache/go-build \
    CGO_ENABLED=0 go build -trimpath -ldflags "-s -w" -o /image/kelpie ./cmd/kelpie && \
    sh .ci/image-files.sh /image

FROM scratch AS given
COPY . /image

FROM ${FILES} AS files

FROM scratch
COPY --from=files /image/kelpie /kelpie
COPY --from=files /image/etc /etc
COPY --from=files --chown=65532:65532 /image/state /var/lib/kelpie
USER 65532:65532
# Two containers must not share this volume.
VOLUME /var/lib/kelpie
# These override a configuration that is mounted as /etc/kelpie/kelpie.yaml.
ENV KELPIE_HTTP=:9746 KELPIE_STATE_DIR=/var/lib/kelpie
# 9746: health, metrics and, with KELPIE_HTTP_TOKENS, the API. 7946: gossip between the nodes.
EXPOSE 9746 7946/tcp 7946/udp
# Some orchestrators restart unhealthy containers. That would not help a node without Redis, so
# this only checks whether the process answers.
HEALTHCHECK --interval=10s --timeout=5s --start-period=30s CMD ["/kelpie", "health", "--live"]
# The node finishes its jobs first: allow the drain time-out (25 s) and 15 s more before a kill.
STOPSIGNAL SIGTERM
ENTRYPOINT ["/kelpie"]
CMD ["node"]
