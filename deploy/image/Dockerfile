# The quorate image contains two static binaries, their directories and their licences. The second
# binary is the controller for Kubernetes Services. See docs/docker.md for how to run it. archive.sh
# builds the same image without a container engine.
#
#   docker build -t quorate -f deploy/image/Dockerfile .
#
# It runs as root and needs only these capabilities:
#   NET_ADMIN  manage addresses, attach BPF programs to interfaces, join multicast groups
#   NET_RAW    send and receive VRRP (protocol 112), ARP and Neighbor Advertisements
#   SYS_ADMIN  load the fence's programs and maps, and find those of a previous run by ID. BPF and
#              PERFMON would suffice for loading, but Docker before 23.0 does not support them
#   IPC_LOCK   lock the daemon's memory, so that a slow disk cannot stall it
FROM golang:1.27-alpine AS build
WORKDIR /src
COPY go.mod go.sum ./
RUN go mod download
COPY . .
# Set with --build-arg VERSION="$(deploy/version.sh)". The default is the upcoming release.
ARG VERSION=
RUN CGO_ENABLED=0 go build -trimpath -buildvcs=false -ldflags "-s -w -X main.version=$VERSION" -o /image/usr/bin/quorate ./cmd/quorate \
 && cd cmd/quorate-services && CGO_ENABLED=0 go build -trimpath -buildvcs=false -ldflags "-s -w" -o /image/usr/bin/quorate-services .
# The licences of the linked code require that their text accompanies the binaries.
RUN mkdir -p /image/usr/share/doc/quorate \
 && CGO_ENABLED=0 go run -trimpath ./deploy/package/notices cmd/quorate cmd/quorate-services >/image/usr/share/doc/quorate/copyright
# passwd and group are for lookups by name, the certificates for https health checks, and /tmp for
# hooks.
RUN cd /image && mkdir -p etc/quorate etc/ssl/certs run/quorate tmp var/lib/quorate var/lib/quorate-witness \
 && chmod 1777 tmp && chmod 700 var/lib/quorate* \
 && echo root:x:0:0:root:/:/sbin/nologin >etc/passwd && echo root:x:0: >etc/group \
 && cp /etc/ssl/certs/ca-certificates.crt etc/ssl/certs/

FROM scratch
COPY --from=build /image /
ARG VERSION=
LABEL org.opencontainers.image.title=quorate org.opencontainers.image.version=$VERSION org.opencontainers.image.licenses=Apache-2.0 \
      org.opencontainers.image.source=https://github.com/quorate/quorate
# The data directory must outlive the container: without it, the node is a new instance.
VOLUME /var/lib/quorate
# Fails while the daemon is unresponsive or has no quorum.
HEALTHCHECK --interval=5s --timeout=10s --start-period=30s CMD ["/usr/bin/quorate", "status"]
ENTRYPOINT ["/usr/bin/quorate"]
CMD ["run"]
