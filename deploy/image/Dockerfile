# quorate as an image: two static binaries, and the directories that they use. The second one is for Services of Kubernetes. docs/docker.md says how to run it.
#
#   docker build -t quorate -f deploy/image/Dockerfile .
#
# It runs as root with these capabilities, and all others may be dropped:
#   NET_ADMIN  addresses by netlink, BPF programs on devices, multicast groups
#   NET_RAW    VRRP (protocol 112), ARP and NA frames
#   SYS_ADMIN  load the fence's programs and maps, and find those of an earlier life by id. The kernel would take BPF and
#              PERFMON for the first, but Docker before 23.0 does not know these words
FROM golang:1.26-alpine AS build
WORKDIR /src
COPY go.mod go.sum ./
RUN go mod download
COPY . .
# As deploy/version.sh prints it: --build-arg VERSION="$(deploy/version.sh)". Without, the program names the release that is being made.
ARG VERSION=
RUN CGO_ENABLED=0 go build -trimpath -buildvcs=false -ldflags "-s -w -X main.version=$VERSION" -o /image/usr/bin/quorate ./cmd/quorate \
 && cd cmd/quorate-services && CGO_ENABLED=0 go build -trimpath -buildvcs=false -ldflags "-s -w" -o /image/usr/bin/quorate-services .
# Users and groups are looked up by name, certificates are for checks by https, and programs of hooks expect a /tmp.
RUN cd /image && mkdir -p etc/quorate etc/ssl/certs run/quorate tmp var/lib/quorate var/lib/quorate-witness \
 && chmod 1777 tmp && chmod 700 var/lib/quorate* \
 && echo root:x:0:0:root:/:/sbin/nologin >etc/passwd && echo root:x:0: >etc/group \
 && cp /etc/ssl/certs/ca-certificates.crt etc/ssl/certs/

FROM scratch
COPY --from=build /image /
ARG VERSION=
LABEL org.opencontainers.image.title=quorate org.opencontainers.image.version=$VERSION org.opencontainers.image.licenses=Apache-2.0 \
      org.opencontainers.image.source=https://github.com/quorate/quorate
# A node that lost what it has confirmed is another node: this must outlive the container.
VOLUME /var/lib/quorate
# It fails while the daemon does not answer, and while it has no quorum.
HEALTHCHECK --interval=5s --timeout=10s --start-period=30s CMD ["/usr/bin/quorate", "status"]
ENTRYPOINT ["/usr/bin/quorate"]
CMD ["run"]
