# The image contains only the daemon. 'make image' builds the binary first, and passes its folder as the build context.
#
#   docker run -d --restart unless-stopped --stop-timeout 30 -p 127.0.0.1:8000:8000 -v estorajed:/data estorajed
#
# Pass settings as environment variables (ESTORAJED_PORT for -port), because the health check does not see flags.
FROM scratch
ARG VERSION=unknown
ARG REVISION=unknown
LABEL org.opencontainers.image.title="estorajed" \
      org.opencontainers.image.description="A key-value store that needs nothing but curl" \
      org.opencontainers.image.source="https://github.com/estorajed/estorajed" \
      org.opencontainers.image.version="$VERSION" \
      org.opencontainers.image.revision="$REVISION"
COPY estorajed /usr/bin/estorajed
# A new volume inherits the owner of this empty folder.
COPY --chown=65532:65532 data /data
# This brings /tmp, for commands. COPY keeps the mode 1777 only of a folder inside its source.
COPY root /
# By default a node listens on loopback, which cannot be reached from outside the container.
ENV ESTORAJED_BIND=*
USER 65532:65532
# As a volume, /tmp is writable also in a read-only container that has no tmpfs.
VOLUME /data /tmp
EXPOSE 8000
HEALTHCHECK --interval=5s --timeout=3s --start-period=60s CMD ["/usr/bin/estorajed", "health"]
ENTRYPOINT ["/usr/bin/estorajed"]
