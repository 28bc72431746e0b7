# The context is made by build.sh. The program is static, and has its page built in.
FROM scratch
COPY ca-certificates.crt /etc/ssl/certs/
COPY shop /
ARG VERSION
ENV SHOP_VERSION=$VERSION
USER 65534:65534
ENTRYPOINT ["/shop"]
