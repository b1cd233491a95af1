# Substitute for the official nginx image: reads /etc/nginx/conf.d and runs in the foreground.
FROM debian:bookworm-slim
RUN rm -f /etc/nginx/sites-enabled/default && ln -sf /dev/stdout /var/log/nginx/access.log && ln -sf /dev/stderr /var/log/nginx/error.log
STOPSIGNAL SIGQUIT
CMD ["nginx", "-g", "daemon off;"]
