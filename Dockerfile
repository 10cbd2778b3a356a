# Builds the image from source: docker build --tag barnabas .
# `make dist` builds an equivalent image without a container engine (tools/dist/image.go).
FROM golang:1.26 AS build
WORKDIR /src
COPY go.mod go.sum ./
RUN go mod download
COPY . .
RUN CGO_ENABLED=0 go build -trimpath -pgo=cmd/barnabas/cpu.pprof -ldflags '-s -w' -o /image/usr/bin/barnabas ./cmd/barnabas
RUN install -D -m 644 /etc/ssl/certs/ca-certificates.crt /image/etc/ssl/certs/ca-certificates.crt \
 && install -D -m 644 LICENSE /image/usr/share/doc/barnabas/LICENSE \
 && install -d -m 1777 /image/tmp \
 && install -d /image/var/lib /data /bitnami/kafka/data \
 && echo 'barnabas:x:7946:7946:barnabas:/var/lib/barnabas:/sbin/nologin' > /image/etc/passwd \
 && echo 'barnabas:x:7946:' > /image/etc/group

FROM scratch
COPY --from=build /image /
COPY --from=build --chown=7946:7946 /data /var/lib/barnabas
# A new volume inherits the owner of its mount point. These are the ones of Kafka's images.
COPY --from=build --chown=7946:7946 /bitnami /bitnami
COPY --from=build --chown=7946:7946 /bitnami/kafka /var/lib/kafka
COPY --from=build --chown=7946:7946 /data /kafka
ENV PATH=/usr/bin
USER 7946
WORKDIR /var/lib/barnabas
VOLUME /var/lib/barnabas
EXPOSE 2181/tcp 7946/tcp 8080/tcp 9092/tcp
HEALTHCHECK --interval=5s --timeout=5s --start-period=5m0s CMD ["/usr/bin/barnabas","server","--health","--default-log-dir","/var/lib/barnabas"]
ENTRYPOINT ["/usr/bin/barnabas"]
CMD ["server","--init","--default-log-dir","/var/lib/barnabas"]
