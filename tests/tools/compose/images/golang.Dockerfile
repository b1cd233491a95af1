# In the place of the official golang: this machine's Go, with the modules that quorate needs and what was compiled of them before.
FROM debian:bookworm-slim
COPY go /usr/local/go
COPY modules /go/pkg/mod
COPY compiled /root/.cache/go-build
ENV PATH=/usr/local/go/bin:/usr/sbin:/usr/bin:/sbin:/bin GOPATH=/go GOPROXY=off GOTOOLCHAIN=local
