# One image for the three services of postgres-ha.yml.
ARG BASE_IMAGE=debian:12-slim
FROM ${BASE_IMAGE}
ARG PACKAGES="postgresql-15 patroni python3-etcd etcd-server etcd-client haproxy busybox"
# With a base image that has the packages, the build needs no network.
# The user's id is fixed, because the volumes outlive the image.
RUN command -v patroni || { \
      groupadd --gid 999 postgres && useradd --system --uid 999 --gid 999 --home /var/lib/postgresql postgres && \
      apt-get update && DEBIAN_FRONTEND=noninteractive apt-get install --yes --no-install-recommends $PACKAGES && \
      rm -rf /var/lib/apt/lists/* /var/lib/postgresql/15; }
COPY bin /usr/local/bin
COPY patroni.yml haproxy.cfg /etc/
RUN chmod -R 755 /usr/local/bin && chmod 644 /etc/patroni.yml /etc/haproxy.cfg && \
    install -d -o postgres -g postgres -m 700 /var/lib/postgresql/data /var/lib/etcd
ENV PATH=/usr/lib/postgresql/15/bin:/usr/local/bin:/usr/sbin:/usr/bin:/bin \
    LANG=C.UTF-8 PGHOST=/tmp PATRONICTL_CONFIG_FILE=/etc/patroni.yml
USER postgres
