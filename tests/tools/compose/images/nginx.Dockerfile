# In the place of the official nginx: it reads /etc/nginx/conf.d and stays in the foreground.
FROM debian:bookworm-slim
RUN rm -f /etc/nginx/sites-enabled/default && ln -sf /dev/stdout /var/log/nginx/access.log && ln -sf /dev/stderr /var/log/nginx/error.log
STOPSIGNAL SIGQUIT
CMD ["nginx", "-g", "daemon off;"]
