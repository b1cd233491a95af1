# In the place of the official haproxy: it is not root, and stays in the foreground.
FROM debian:bookworm-slim
USER haproxy
STOPSIGNAL SIGUSR1
CMD ["haproxy", "-W", "-db", "-f", "/usr/local/etc/haproxy/haproxy.cfg"]
