# Substitute for the official golang image: this machine's Go, the modules that quorate needs, and a
# warm build cache.
FROM debian:bookworm-slim
COPY go /usr/local/go
COPY modules /go/pkg/mod
COPY compiled /root/.cache/go-build
ENV PATH=/usr/local/go/bin:/usr/sbin:/usr/bin:/sbin:/bin GOPATH=/go GOPROXY=off GOTOOLCHAIN=local
