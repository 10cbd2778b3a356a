//go:build deploy

package packaging

import "testing"

// TestDocker follows "Containers" in the installation guide, and the Compose and Testcontainers guides.
func TestDocker(t *testing.T) {
	h := newHost(t)
	h.write(t, "kafka-compose.yaml", guideExample(t, "docs/guide/test-environments.md", "Existing Compose files"))
	g := newGuest(t, h, `cp "$NEW"/*_image_amd64.tar image.tar
		cp ../kafka-compose.yaml "$TOOLS/bin/testcontainers" "$REPO/integration/test/packaging/testdata/base-images.sh" .
		cp -r "$REPO/tools/dist/testcontainers" testcontainers-image
		mkdir src; cp "$REPO"/{Dockerfile,compose.yaml,go.mod,go.sum} src
		tar -xzf "$NEW"/*_linux_amd64.tar.gz --strip-components=1 -C src`)
	g.run(t, `docker tag "$(docker load --quiet --input /mnt/image.tar | sed 's/.* //')" barnabas`)
	g.run(t, "bash /mnt/base-images.sh")
	stage := func(name string, test func(*testing.T, *guest)) {
		t.Run(name, func(t *testing.T) {
			t.Cleanup(func() { g.run(t, "docker ps -aq | xargs -r docker rm --force") })
			g.onFailure(t, "docker ps -a; docker ps -aq | xargs -rn1 docker logs --tail 20")
			test(t, g)
		})
	}
	stage("Image", testImage)
	stage("Dockerfile", testDockerfile)
	stage("KafkaCompose", testKafkaCompose)
	stage("Compose", testCompose)
	stage("Testcontainers", testTestcontainers)
}

const (
	produceOrders = "kcat -b 127.0.0.1 -P -t orders"
	consumeOrders = "timeout 60 kcat -b 127.0.0.1 -C -t orders -e -q"
)

// runHealthy starts a container and waits for its health check.
func runHealthy(t *testing.T, g *guest, name, arguments string) {
	t.Helper()
	g.run(t, "docker run --detach --name "+name+" "+arguments)
	inspect := "curl -sS --unix-socket /run/docker.sock localhost/containers/" + name + "/json" // cheaper than the docker command
	g.await(t, inspect+` | grep -E '"Status":"(healthy|exited)"'`)
	g.run(t, inspect+` | grep '"Status":"healthy"'`)
}

func testImage(t *testing.T, g *guest) {
	const options = "--volume barnabas:/var/lib/barnabas --publish 9092:9092 --publish 2181:2181 --publish 127.0.0.1:8080:8080 " +
		"--env BARNABAS_CONSOLE_ANONYMOUS=true barnabas"
	runHealthy(t, g, "first", options)
	g.run(t, "curl -sSf localhost:8080/topics")
	g.run(t, "echo one | "+produceOrders)
	g.mentions(t, "docker exec first barnabas topic list", "orders")
	g.prints(t, "docker stop first >/dev/null; docker wait first", "0")

	runHealthy(t, g, "restricted", "--read-only --cap-drop ALL --memory 256m "+options)
	g.prints(t, consumeOrders, "one")
	runHealthy(t, g, "arbitrary-uid", "--user 1000680000 barnabas")
}

func testDockerfile(t *testing.T, g *guest) {
	g.run(t, "docker build --network none --tag built /mnt/src")
	runHealthy(t, g, "built", "-v v1:/var/lib/barnabas -v v2:/var/lib/kafka/data -v v3:/bitnami -v v4:/kafka built")
	g.prints(t, "stat -c '%u:%g %a' /var/lib/docker/volumes/v[1-4]/_data | uniq", "7946:0 770")
}

func testKafkaCompose(t *testing.T, g *guest) {
	const compose = "docker compose --file /mnt/kafka-compose.yaml "
	g.run(t, compose+"up --detach --wait; echo kept | "+produceOrders)
	g.run(t, compose+"down; "+compose+"up --detach --wait")
	g.prints(t, consumeOrders, "kept")
}

func testCompose(t *testing.T, g *guest) {
	const compose = "docker compose --file /mnt/src/compose.yaml "
	g.run(t, "for i in 1 2 3; do docker tag barnabas src-barnabas-$i; done") // instead of building
	g.run(t, compose+"up --detach --wait")
	g.run(t, "/mnt/src/barnabas topic create orders -p 3 -r 3; for p in 0 1 2; do seq 10 | "+produceOrders+" -p $p; done")
	g.prints(t, "timeout 60 docker exec src-barnabas-2-1 barnabas consume --topic orders --offset earliest --exit-at-end | wc -l", "30")

	g.run(t, "docker rm --force src-barnabas-3-1; docker volume rm src_data-3")
	g.run(t, "BARNABAS_REPLACE=true "+compose+"up --detach --wait barnabas-3")
	g.await(t, "curl -sSf 'localhost:8082/readyz?insync'")

	g.run(t, compose+"down; "+compose+"up --detach --wait")
	g.prints(t, consumeOrders+" | wc -l", "30")
}

func testTestcontainers(t *testing.T, g *guest) {
	const image, clusterID = "barnabas-testcontainers:7.9.0", "testcontainers-0000001"
	g.run(t, "docker build --network none --tag "+image+" /mnt/testcontainers-image")
	// Ryuk, which removes leftover containers, would have to be pulled from a registry.
	g.prints(t, "TESTCONTAINERS_RYUK_DISABLED=true /mnt/testcontainers "+image+" "+clusterID+` '
		echo hello | kcat -b $BROKERS -P -t orders
		timeout 60 kcat -b $BROKERS -G readers -X auto.offset.reset=earliest -c 1 -q orders
		/mnt/src/barnabas cluster status -b $BROKERS | grep -o `+clusterID+"'", "hello\n"+clusterID)
}
