# The image for the Kafka modules of Testcontainers (docs/guide/test-environments.md). They run a shell script that
# expects the files of Confluent's or Apache's image, and wait for one of Kafka's log lines.
#
#   docker build --tag barnabas .
#   docker build --tag barnabas-testcontainers:7.9.0 tools/dist/testcontainers
ARG IMAGE=barnabas
FROM ${IMAGE} AS broker

FROM busybox:1.37
COPY --from=broker /usr/bin/barnabas /usr/bin/
COPY --from=broker /etc/ssl/certs /etc/ssl/certs
COPY --from=broker /usr/share/doc/barnabas /usr/share/doc/barnabas
COPY install.sh launch.sh /usr/share/barnabas/
RUN sh /usr/share/barnabas/install.sh
USER 7946
# The modules write zookeeper.properties to the working directory.
WORKDIR /tmp
EXPOSE 9092/tcp
CMD ["/etc/confluent/docker/run"]
