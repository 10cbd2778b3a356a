# Builds the image from source: docker build --tag barnabas .
# `make dist` builds an equivalent image without a container engine (tools/dist/image.go).
FROM golang:1.27 AS build
WORKDIR /src
COPY go.mod go.sum ./
RUN go mod download
COPY . .
RUN CGO_ENABLED=0 go build -trimpath -pgo=cmd/barnabas/cpu.pprof -ldflags '-s -w' -o /image/usr/bin/barnabas ./cmd/barnabas
RUN install -D -m 644 /etc/ssl/certs/ca-certificates.crt /image/etc/ssl/certs/ca-certificates.crt \
 && install -D -m 644 LICENSE /image/usr/share/doc/barnabas/LICENSE \
 && install -d -m 1777 /image/tmp \
 && install -d /image/var/lib \
 && echo 'barnabas:x:7946:7946:barnabas:/var/lib/barnabas:/sbin/nologin' > /image/etc/passwd \
 && echo 'barnabas:x:7946:' > /image/etc/group
RUN go -C tools/dist run . -notices /image/usr/share/doc/barnabas/NOTICES
# A new volume inherits the owner of its mount point. All but the first are those of Kafka's images.
# Group 0 may write, because container engines give it to an arbitrary UID.
RUN cd /image && install -d -o 7946 -g 0 -m 770 var/lib/barnabas \
    var/lib/kafka var/lib/kafka/data bitnami bitnami/kafka bitnami/kafka/data kafka

FROM scratch
COPY --from=build /image /
ENV PATH=/usr/bin
USER 7946
WORKDIR /var/lib/barnabas
VOLUME /var/lib/barnabas
EXPOSE 2181/tcp 7946/tcp 8080/tcp 9092/tcp
HEALTHCHECK --interval=5s --timeout=5s --start-period=5m0s CMD ["/usr/bin/barnabas","server","--health","--default-log-dir","/var/lib/barnabas"]
ENTRYPOINT ["/usr/bin/barnabas"]
CMD ["server","--init","--default-log-dir","/var/lib/barnabas"]
