# syntax=docker/dockerfile:1
#
# Image of Tidemark: the program, its manual, and the four libraries that it loads. It has no shell, no package manager and no root user.
#
#   docker build -f deploy/Dockerfile -t tidemark:0.7.0 .
#
# Builds are reproducible: base images have fixed versions, dependencies come from lock files, and the program contains neither paths nor
# times of the build. With --build-arg SOURCE_DATE_EPOCH="$(git log -1 --format=%ct)", BuildKit also makes identical layers. To mirror the
# base images or to pin them by digest, override NODE, RUST and DEBIAN.
ARG NODE=node:26.15.1-bookworm-slim
ARG RUST=rust:1.100.1-slim-bookworm
ARG DEBIAN=debian:12.12-slim

# Node.js builds the dashboard, which is embedded in the program.
FROM ${NODE} AS node

# Sources without the manual, so that editing a page does not compile the program again.
FROM ${DEBIAN} AS code
COPY . /src
RUN rm -r /src/docs /src/deploy && find /src -name '*.md' -delete

FROM ${RUST} AS build
COPY --from=node /usr/local/bin/node /usr/local/bin/node
COPY --from=node /usr/local/lib/node_modules /usr/local/lib/node_modules
RUN ln -s ../lib/node_modules/npm/bin/npm-cli.js /usr/local/bin/npm
SHELL ["/bin/bash", "-o", "pipefail", "-c"]
# make builds the allocator, and Python the manual.
RUN apt-get update && apt-get install -y --no-install-recommends make=4.3-4.1 python3=3.11.2-1+b1 python3-markdown-it=2.1.0-5 \
    && rm -rf /var/lib/apt/lists/*
WORKDIR /src
COPY --from=code /src .
# Builds the dashboard first. Cargo only warns if it is missing, but an image must have it.
RUN npm --prefix coordinator/dashboard ci --no-audit --no-fund \
    && cp coordinator/dashboard/package-lock.json coordinator/dashboard/node_modules/installed-lock.json \
    && npm --prefix coordinator/dashboard run generate \
    && npm --prefix coordinator/dashboard run check
ENV CARGO_INCREMENTAL=0 \
    TIDEMARK_PACKAGED=1 \
    RUSTFLAGS="--remap-path-prefix=/src=. --remap-path-prefix=/usr/local/cargo=cargo"
RUN cargo build --locked --profile dist -p tidemark \
    && cat target/dist/build/tidemark-dashboard/*/run/stdout > /tmp/dashboard \
    && ! grep "without its dashboard" /tmp/dashboard
# Adds the manual, man pages, completions, licence notices and the bill of materials.
COPY . .
RUN deploy/package --program target/dist/tidemark --install /prefix-of-image
# Collects the libraries that the program loads and their licences, in folders of the same names, and creates the folder that it writes to.
RUN mkdir -p /root-of-image/usr/local /root-of-image/etc/ssl/certs /state-of-image/tidemark \
    && cp -r /prefix-of-image/. /root-of-image/usr/local \
    && ldd /prefix-of-image/bin/tidemark | grep -oE '/[^ ]+' | sort -u | xargs -I '{}' cp -L --parents '{}' /root-of-image \
    && cp LICENSE NOTICE /root-of-image/ \
    && printf '/usr/share/doc/%s/copyright\n' libc6 libgcc-s1 ca-certificates | xargs cp -L --parents -t /root-of-image \
    && cp -rL --parents /usr/share/common-licenses /root-of-image \
    && printf 'root:x:0:0:root:/:/nonexistent\ntidemark:x:65532:65532:tidemark:/var/lib/tidemark:/nonexistent\n' > /root-of-image/etc/passwd \
    && printf 'root:x:0:\ntidemark:x:65532:\n' > /root-of-image/etc/group \
    && printf 'hosts: files dns\n' > /root-of-image/etc/nsswitch.conf \
    && cp -L /etc/ssl/certs/ca-certificates.crt /root-of-image/etc/ssl/certs/ca-certificates.crt

# The program with a shell, for scripts that create secrets and set their owners. Not for members.
FROM ${DEBIAN} AS secrets
COPY --from=build /root-of-image/usr/local/bin/tidemark /usr/local/bin/tidemark
COPY --from=build /root-of-image/usr/local/share/tidemark/THIRD-PARTY-NOTICES* /usr/local/share/tidemark/
COPY deploy/make-secrets /usr/local/bin/make-secrets
USER 65532:65532
ENTRYPOINT ["/usr/local/bin/make-secrets"]

# Default target: the image for members.
FROM scratch AS tidemark
LABEL org.opencontainers.image.title="Tidemark" \
      org.opencontainers.image.description="Real-time web analytics in memory" \
      org.opencontainers.image.licenses="Apache-2.0"
COPY --from=build /root-of-image /
# Sets the owner of the copied folder. An existing folder would keep its own.
COPY --from=build --chown=65532:65532 /state-of-image /var/lib/
# The demo stores its files here, because the image's user can write to no other folder.
ENV PATH=/usr/local/bin \
    TIDEMARK_DATA=/var/lib/tidemark \
    TMPDIR=/var/lib/tidemark
WORKDIR /var/lib/tidemark
USER 65532:65532
# gRPC and gossip of a node, HTTP and gRPC of a coordinator, HTTP of an edge.
EXPOSE 7100/tcp 7100/udp 8100/tcp 8100/udp 8200/tcp
# On SIGTERM, a node hands over its uncommitted data.
STOPSIGNAL SIGTERM
ENTRYPOINT ["/usr/local/bin/tidemark"]
# One server, which shows numbers only to invited people. Members of a cluster name their own command.
CMD ["serve", "--http", "0.0.0.0:8100"]
