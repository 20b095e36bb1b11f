package test_test

import (
	"strings"
	"testing"
)

// The container must initialise its quorum and pass its health check although every port needs a certificate.
func TestSecuredContainerBecomesHealthy(t *testing.T) {
	setUp(t)
	dir, port := t.TempDir(), freePort(t)
	run(t, "chown", "1000", dir)
	run(t, "podman", "run", "--rm", "-v", dir+":"+dir, image,
		"skiff", "pki", "create", "--out", dir, "--name", "test", "--combined", "1@localhost+127.0.0.1")
	mounts := []string{"-v", dir + "/combined-1:/etc/kafka/secrets:ro", "-p", "127.0.0.1:" + port + ":" + port}
	name := start(t, append(mounts, nodeArgs(1, `KAFKA_ADVERTISED_LISTENERS=SSL://localhost:`+
		port+` KAFKA_LISTENER_SECURITY_PROTOCOL_MAP=SSL:SSL,CONTROLLER:SSL
		KAFKA_SSL_KEYSTORE_FILENAME=keystore.pem KAFKA_SSL_TRUSTSTORE_FILENAME=ca.crt KAFKA_SSL_CLIENT_AUTH=required
		KAFKA_SUPER_USERS=User:CN=admin SKIFF_ADMIN_LISTENERS=:9644,:9645 SKIFF_ADMIN_TLS=true`)...)...)
	awaitHealthy(t, name)
	client := kcat(kcatOnHost("localhost:"+port).with("-F", dir+"/admin/kcat.conf", "-X", "broker.address.family=v4"))
	client.produce(t, "hello")
	client.expect(t, "hello")
	roots := run(t, "podman", "exec", name, "cat", "/etc/ssl/certs/ca-certificates.crt")
	if strings.Count(roots, "BEGIN CERTIFICATE") < 50 {
		t.Error("the image lacks the public CAs")
	}
}
