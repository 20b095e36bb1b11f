package main

import (
	"encoding/pem"
	"fmt"
	"slices"
	"strings"

	"golang.org/x/crypto/x509roots/fallback/bundle"
)

// bitnamiUID is the user of Bitnami's and Strimzi's images, and of the Helm chart.
const bitnamiUID = 1001

// applets are the programs of BusyBox that get a link.
const applets = `[ awk base64 basename bc cat chgrp chmod chown clear cmp cp cut date dd df diff dirname dos2unix du echo egrep expr false fgrep find
	fold free getopt groups gunzip gzip head hexdump hostname id ifconfig ip kill killall less ln ls md5sum mkdir mkfifo mktemp mv netstat nl nproc
	nslookup od paste pidof ping printf pwd readlink realpath rev rm rmdir sed seq setsid sha1sum sha256sum sha512sum shuf sleep sort stat strings
	su sync tac tail tar tee telnet test top touch tr true truncate tty uname uniq unzip uptime usleep vi watch wc wget which whoami xxd yes zcat`

// ownScripts maps files of packaging/image to their names in /usr/bin.
var ownScripts = [][2]string{
	{"launcher", "env timeout xargs"}, {"pgrep", "pgrep pkill jps"},
	{"ps", "ps"}, {"grep", "grep"}, {"nohup", "nohup"}, {"getent", "getent"},
}

// kafkaScripts are the names under which skiff runs one of Kafka's scripts (cmd/app/image/scripts), without kafka- and
// .sh.
const kafkaScripts = `acls broker-api-versions cluster configs console-consumer console-producer consumer-groups delegation-tokens delete-records
	dump-log features get-offsets leader-election log-dirs metadata-quorum metadata-shell reassign-partitions server-start storage topics transactions`

// foreignFiles maps files of packaging/image to their paths in other Kafka images.
// Start commands edit them with sed -i and >>.
var foreignFiles = [][2]string{
	{"apache-run", "etc/kafka/docker/run"},
	{"confluent-run", "etc/confluent/docker/run"},
	{"step", `etc/kafka/docker/bash-config etc/kafka/docker/configureDefaults etc/kafka/docker/configure opt/bitnami/scripts/kafka/setup.sh
		etc/confluent/docker/bash-config etc/confluent/docker/configureDefaults etc/confluent/docker/configure etc/confluent/docker/ensure`},
	{"launch", "etc/kafka/docker/launch etc/confluent/docker/launch"},
	{"entrypoint", "__cacert_entrypoint.sh"},
	{"bitnami-lib", "opt/bitnami/scripts/liblog.sh opt/bitnami/scripts/libos.sh opt/bitnami/scripts/libbitnami.sh opt/bitnami/scripts/libkafka.sh"},
	{"bitnami-env", "opt/bitnami/scripts/kafka-env.sh"},
	{"bitnami-entrypoint", "opt/bitnami/scripts/kafka/entrypoint.sh entrypoint.sh"},
	{"bitnami-run", "opt/bitnami/scripts/kafka/run.sh run.sh"},
	{"server.properties", "opt/kafka/config/server.properties opt/kafka/config/kraft/server.properties etc/kafka/server.properties etc/kafka/kraft/server.properties"},
	{"empty.properties", `etc/kafka/kafka.properties opt/bitnami/kafka/config/server.properties etc/kafka/producer.properties etc/kafka/consumer.properties
		opt/kafka/config/producer.properties opt/kafka/config/consumer.properties
		opt/bitnami/kafka/config/producer.properties opt/bitnami/kafka/config/consumer.properties`},
}

// foreignDirectories are the directories of other Kafka images that their users write to. Parents come first.
const foreignDirectories = `etc/kafka etc/kafka/docker etc/kafka/kraft etc/kafka/secrets etc/confluent/docker home/appuser opt/kafka opt/kafka/config
	opt/kafka/config/kraft opt/kafka/logs usr/logs var/log/confluent opt/bitnami/scripts/kafka opt/bitnami/kafka opt/bitnami/kafka/config
	opt/bitnami/kafka/logs`

var ownFiles = []entry{
	{name: "etc/passwd", mode: 0o644, data: fmt.Appendf(nil,
		"root:x:0:0::/:/bin/sh\nskiff:x:%[1]d:0::/tmp:/bin/sh\nkafka:x:%[1]d:0::/tmp:/bin/sh\nappuser:x:%[2]d:%[2]d::/home/appuser:/bin/sh\n", bitnamiUID, imageUID)},
	{name: "etc/group", mode: 0o644, data: fmt.Appendf(nil, "root:x:0:appuser\nappuser:x:%d:\nkafka:x:%d:appuser\n",
		imageUID, bitnamiUID)},
	{name: "etc/ssl/certs/ca-certificates.crt", mode: 0o644, data: publicRoots()},
	{name: "usr/share/doc/skiff/LICENSE", mode: 0o644, source: "../LICENSE"},
	{name: "usr/sbin/", mode: 0o755},
	{name: "tmp/", mode: 0o1777},
	// A new volume inherits the mode of the directory that it is mounted on.
	// Any user may create the private subdirectories.
	{name: "var/lib/skiff/", mode: 0o1777, uid: imageUID},
	{name: "var/lib/kafka/", mode: 0o1777, uid: imageUID},
	{name: "var/lib/kafka/data/", mode: 0o1777, uid: imageUID},
	{name: "var/log/kafka/", mode: 0o1777, uid: imageUID},
	{name: "bitnami/kafka/", mode: 0o1777, uid: imageUID},
	{name: "bitnami/kafka/data/", mode: 0o1777, uid: imageUID},
	{name: "kafka/data/", mode: 0o1777, uid: imageUID},
	{name: "tmp/kafka-logs/", mode: 0o1777, uid: imageUID},
	{name: "tmp/kraft-combined-logs/", mode: 0o1777, uid: imageUID},
}

// imageFiles returns the files of the image that are the same for all architectures.
func imageFiles() []entry {
	files := slices.Clone(ownFiles)
	link := func(target string, names ...string) {
		for _, name := range names {
			files = append(files, entry{name: name, mode: 0o777, link: target})
		}
	}
	script := func(source, name string) {
		files = append(files, entry{name: "usr/bin/" + name, mode: 0o755, source: "image/" + source})
	}
	for dir := range strings.FieldsSeq(foreignDirectories) {
		files = append(files, entry{name: dir + "/", mode: 0o775, uid: imageUID})
	}
	for _, file := range foreignFiles {
		for name := range strings.FieldsSeq(file[1]) {
			files = append(files, entry{name: name, mode: 0o775, uid: imageUID, source: "image/" + file[0]})
		}
	}
	// Strimzi's image starts in /opt/kafka, and the others in /. With these links, bin/ and config/ work from both.
	link("usr/bin", "bin")
	link("opt/kafka/config", "config")
	link("/opt/kafka/bin", "kafka/bin") // Debezium's image
	link("bash", "usr/bin/sh", "usr/bin/ash")
	link("skiff", "usr/bin/nc", "usr/bin/ncat", "usr/bin/wait-for-port",
		"usr/bin/perl-grep", "usr/bin/cub", "usr/bin/dub", "usr/bin/ub")
	for applet := range strings.FieldsSeq(applets) {
		link("busybox", "usr/bin/"+applet)
	}
	for _, own := range ownScripts {
		for name := range strings.FieldsSeq(own[1]) {
			script(own[0], name)
		}
	}
	shellScripts := []string{"run-class", "server-stop"}
	for _, name := range slices.Concat(strings.Fields(kafkaScripts), shellScripts) {
		program := "kafka-" + name
		if slices.Contains(shellScripts, name) {
			script(program, program)
		} else {
			link("skiff", "usr/bin/"+program)
		}
		link("/usr/bin/"+program, "usr/bin/"+program+".sh",
			"opt/kafka/bin/"+program+".sh", "opt/bitnami/kafka/bin/"+program+".sh")
	}
	return files
}

// publicRoots returns Mozilla's CA certificates, which a broker needs to fetch the keys of an OAuth provider. It omits
// CAs that are only partly trusted, because a PEM file cannot express that.
func publicRoots() []byte {
	text := []byte("# Mozilla's CA certificates (MPL-2.0), from golang.org/x/crypto/x509roots.\n")
	for root := range bundle.Roots() {
		if root.Constraint == nil {
			text = append(text, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: root.Certificate})...)
		}
	}
	return text
}
