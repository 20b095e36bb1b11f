package test_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"
)

func TestOneRunLineServesKcat(t *testing.T) {
	begin := time.Now()
	setUp(t)
	name := start(t, "-p", "127.0.0.1:9092:9092", image)
	awaitHealthy(t, name)
	client := kcatOnHost("localhost:9092")
	client.produce(t, "hello")
	client.expect(t, "hello")
	t.Logf("from loading the image to the first record: %v", time.Since(begin))
	// One broker is enough for a transaction. kcat reads only committed records.
	kcat(client.with("-X", "transactional.id=first")).produce(t, "committed")
	client.expect(t, "hello", "committed")

	uid := run(t, "podman", "exec", name, "sh", "-c", "id -u; id -G | xargs -n 1 | sort")
	if uid != "1000\n0\n1000\n1001" {
		t.Errorf("user and groups %q, want user 1000 in the groups 0, 1000 and 1001", uid)
	}
	run(t, "podman", "exec", name, "skiff", "topic", "describe", "first")
	log := logs(t, name)
	if strings.Count(log, "check the configuration") != 1 || !strings.Contains(log, "are not authenticated") {
		t.Error("want exactly one warning about the default configuration: that clients are not authenticated")
	}
	info, err := os.Stat(dist + "/skiff-image.tar")
	must(t, err)
	if info.Size() > 40e6 {
		t.Errorf("the image has %d bytes, want at most 40 MB", info.Size())
	}
	run(t, "podman", "stop", name)
	expectExit(t, name, "0", "container ready")
}

func TestVolumeKeepsDataAndClusterID(t *testing.T) {
	setUp(t)
	network, volume := create(t, "network"), create(t, "volume")
	node := func(args ...string) string {
		return start(t, append(args, "--network", network, "--network-alias",
			"kafka", "--user", "54321:0", "--read-only", "-v", volume+":/var/lib/skiff", image)...)
	}
	client := kcatInNetwork(t, network, "kafka:19092")
	first := node()
	awaitHealthy(t, first)
	client.produce(t, "kept")
	run(t, "podman", "kill", first)
	expectExit(t, node("-e", "CLUSTER_ID="+clusterID), "78", "the quorum belongs to cluster")
	awaitHealthy(t, node())
	client.expect(t, "kept")
}

// With a fixed CLUSTER_ID, a new quorum would look like the old one.
func TestLostQuorumIsNotReinitialised(t *testing.T) {
	setUp(t)
	volume := create(t, "volume") + ":/var/lib/skiff"
	name := start(t, "-v", volume, "-e", "CLUSTER_ID="+clusterID, image)
	awaitHealthy(t, name)
	run(t, "podman", "stop", name)
	run(t, "podman", "run", "--rm", "-v", volume, image, "rm", "-r", "/var/lib/skiff/quorum")
	run(t, "podman", "start", name)
	eventually(t, "sh", "-c", "podman logs "+name+" 2>&1 | grep 'brokers of the existing cluster "+clusterID+"'")
}

func TestContainerReapsOrphansAndExitsWithItsChild(t *testing.T) {
	setUp(t)
	name := start(t, image)
	awaitHealthy(t, name)
	run(t, "podman", "exec", name, "sh", "-c", "sleep 0.1 &")
	eventually(t, "podman", "exec", name, "sh", "-c", "! ps | grep '[s]leep'")
	run(t, "podman", "exec", "-d", name, "sh", "-c", "kill -9 $(ps | awk '/[b]rokerd/ {print $1}')")
	expectExit(t, name, "137", "brokerd exited on signal 9")
}

func TestComposeSurvivesKilledContainers(t *testing.T) {
	setUp(t)
	serveDockerAPI(t)
	var servers []string
	for _, variable := range []string{"B1_PORT", "B2_PORT", "B3_PORT"} {
		t.Setenv(variable, freePort(t))
		servers = append(servers, "127.0.0.1:"+os.Getenv(variable))
	}
	project := uniqueName()
	compose := func(args ...string) string {
		return run(t, append([]string{"docker-compose", "-f", "../compose.yaml", "-p", project}, args...)...)
	}
	container := func(service string) string { return project + "-" + service + "-1" }
	t.Cleanup(func() {
		if t.Failed() {
			t.Log(compose("logs", "--tail", "20"))
		}
		compose("down", "-v", "-t", "0")
	})
	compose("up", "-d")
	awaitHealthy(t, container("b1"), container("b2"), container("b3"))
	client := kcatOnHost(strings.Join(servers, ","))
	client.produce(t, "before")

	_, leader, _ := strings.Cut(run(t, client.with("-L", "-t", "first")...), "leader ")
	killed, survivor := container("b"+
		leader[:1]), container(map[string]string{"1": "b2", "2": "b3", "3": "b1"}[leader[:1]])
	run(t, "podman", "kill", killed, container("c1"))
	client.produce(t, "during")
	client.expect(t, "before", "during")

	run(t, "podman", "kill", container("c2"))
	eventually(t, "podman", "exec", survivor, "sh", "-c", "skiff health; [ $? = 10 ]")
	run(t, "podman", "start", container("c2"), container("c1"), killed)
	awaitHealthy(t, container("c1"), container("c2"), killed, survivor)
	client.expect(t, "before", "during")
}

func TestTestcontainersKafkaModule(t *testing.T) {
	setUp(t)
	serveDockerAPI(t)
	// Both features would pull other images.
	t.Setenv("TESTCONTAINERS_RYUK_DISABLED", "true")
	t.Setenv("TESTCONTAINERS_CHECKS_DISABLE", "true")
	t.Setenv("TESTCONTAINERS_HOST_OVERRIDE", "127.0.0.1")
	libraries := t.TempDir()
	run(t, "mvn", "-q", "-B", "-f", "testdata/pom.xml", "dependency:copy-dependencies", "-DoutputDirectory="+libraries)
	t.Log(run(t, "java", "-XX:TieredStopAtLevel=1", "-cp", libraries+"/*", "testdata/FirstRecord.java"))
}

func TestLargestMessagesIn128MB(t *testing.T) {
	const clients, messagesEach, messageBytes = 16, 20, 1_048_500 // with its batch header, just below message.max.bytes
	setUp(t)
	address := "127.0.0.1:" + freePort(t)
	name := start(t, "--memory", "128m", "--memory-swap", "128m", "-p", address+":9092",
		"-e", "KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://"+address, image)
	awaitHealthy(t, name)
	run(t, "podman", "exec", name, "skiff", "topic", "create", "large", "--partitions", fmt.Sprint(clients))
	message := filepath.Join(t.TempDir(), "message")
	must(t, os.WriteFile(message, make([]byte, messageBytes), 0o600))

	client := kcat(kcatOnHost(address).with("-t", "large", "-X", "message.max.bytes=1048588"))
	var all sync.WaitGroup
	defer all.Wait()
	for i := range clients {
		all.Go(func() {
			line := client.with("-P", "-p", fmt.Sprint(i))
			for range messagesEach {
				line = append(line, message)
			}
			if _, err := try("", line...); err != nil {
				t.Error(err)
			}
		})
		all.Go(func() {
			sizes, err := try("", client.with("-C", "-c", fmt.Sprint(clients*messagesEach), "-f", `%S\n`)...)
			if n := strings.Count(sizes, fmt.Sprint(messageBytes)); err != nil || n != clients*messagesEach {
				t.Errorf("consumer %d read %d messages: %v", i, n, err)
			}
		})
	}
	awaitHealthy(t, name) // health checks need memory too
	all.Wait()
	t.Log(run(t, "podman", "exec", name, "sh", "-c", "grep -E 'VmHWM|RssAnon' /proc/[0-9]*/status"))
	run(t, "podman", "stop", "-t", "60", name)
	expectExit(t, name, "0", "container ready")
}

func TestUnreachableAdvertisedAddressIsLogged(t *testing.T) {
	setUp(t)
	network := create(t, "network")
	name := start(t, "--network", network, "-p", "127.0.0.1:9092:9092", image)
	awaitHealthy(t, name)
	kcatOnHost("localhost:9092").produce(t, "reachable")
	_, err := try("unreachable\n",
		kcatInNetwork(t, network, name+":9092").with("-P", "-t", "first", "-X", "message.timeout.ms=2000")...)
	if err == nil {
		t.Fatal("a client in another container reached localhost:9092")
	}
	eventually(t, "sh", "-c", "podman logs "+name+" 2>&1 | grep KAFKA_ADVERTISED_LISTENERS")
	gateway := run(t, "podman", "network", "inspect", "--format", "{{range .Subnets}}{{.Gateway}}{{end}}", network)
	if strings.Contains(logs(t, name), "client="+gateway+" ") {
		t.Error("the hint names the client on the host, which reached the broker")
	}
}
