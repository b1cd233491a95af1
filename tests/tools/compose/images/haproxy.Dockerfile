# Substitute for the official haproxy image: runs in the foreground as an unprivileged user.
FROM debian:bookworm-slim
USER haproxy
STOPSIGNAL SIGUSR1
CMD ["haproxy", "-W", "-db", "-f", "/usr/local/etc/haproxy/haproxy.cfg"]
