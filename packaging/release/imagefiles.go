package main

import (
	"fmt"
	"slices"
	"strings"
)

// appUID is the user of Apache's and Confluent's images. It owns their files, which group 0 can also change.
const appUID = 1000

// applets are the programs of BusyBox that get a link.
const applets = `[ awk base64 basename bc cat chgrp chmod chown cmp cp cut date dd df diff dirname dos2unix du echo egrep expr false fgrep find
	free grep gunzip gzip head hexdump hostname id ip kill killall less ln ls md5sum mkdir mkfifo mktemp mv netstat nl nproc nslookup od paste
	pidof ping printf ps pwd readlink realpath rev rm rmdir sed seq sha1sum sha256sum shuf sleep sort stat sync tac tail tar tee telnet test
	top touch tr true uname uniq unzip vi watch wc wget which whoami xxd yes zcat`

// kafkaScripts are the names under which skiff runs one of Kafka's scripts (cmd/scripts), without kafka- and .sh.
const kafkaScripts = `acls broker-api-versions cluster configs console-consumer console-producer consumer-groups delegation-tokens delete-records
	dump-log features get-offsets leader-election log-dirs metadata-quorum metadata-shell reassign-partitions server-start storage topics transactions`

// foreignFiles maps files of packaging/image to their paths in other Kafka images. Start commands edit them with sed -i and >>.
var foreignFiles = [][2]string{
	{"apache-run", "etc/kafka/docker/run"},
	{"confluent-run", "etc/confluent/docker/run"},
	{"step", `etc/kafka/docker/bash-config etc/kafka/docker/configureDefaults etc/kafka/docker/configure opt/bitnami/scripts/kafka/setup.sh
		etc/confluent/docker/bash-config etc/confluent/docker/configureDefaults etc/confluent/docker/configure etc/confluent/docker/ensure`},
	{"launch", "etc/kafka/docker/launch etc/confluent/docker/launch"},
	{"entrypoint", "__cacert_entrypoint.sh"},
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
	opt/kafka/config/kraft opt/bitnami/scripts/kafka opt/bitnami/kafka opt/bitnami/kafka/config`

var ownFiles = []entry{
	{name: "etc/passwd", mode: 0o644, data: fmt.Appendf(nil,
		"root:x:0:0::/:/bin/sh\nskiff:x:%[1]d:0::/tmp:/bin/sh\nkafka:x:%[1]d:0::/tmp:/bin/sh\nappuser:x:%[2]d:%[2]d::/home/appuser:/bin/sh\n", imageUID, appUID)},
	{name: "etc/group", mode: 0o644, data: fmt.Appendf(nil, "root:x:0:\nappuser:x:%d:\n", appUID)},
	{name: "etc/ssl/certs/ca-certificates.crt", mode: 0o644, data: publicRoots()},
	{name: "usr/share/doc/skiff/LICENSE", mode: 0o644, source: "../LICENSE"},
	{name: "usr/sbin/", mode: 0o755},
	{name: "tmp/", mode: 0o1777},
	// A new volume inherits the mode of the directory that it is mounted on. Any user may create the private subdirectories.
	{name: "var/lib/skiff/", mode: 0o1777, uid: imageUID},
	{name: "var/lib/kafka/", mode: 0o1777, uid: imageUID},
	{name: "var/lib/kafka/data/", mode: 0o1777, uid: imageUID},
	{name: "var/log/kafka/", mode: 0o1777, uid: imageUID},
	{name: "bitnami/kafka/", mode: 0o1777, uid: imageUID},
	{name: "bitnami/kafka/data/", mode: 0o1777, uid: imageUID},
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
		files = append(files, entry{name: dir + "/", mode: 0o775, uid: appUID})
	}
	for _, file := range foreignFiles {
		for name := range strings.FieldsSeq(file[1]) {
			files = append(files, entry{name: name, mode: 0o775, uid: appUID, source: "image/" + file[0]})
		}
	}
	// Strimzi's image starts in /opt/kafka, and the others in /. With these links, bin/ and config/ work from both.
	link("usr/bin", "bin")
	link("opt/kafka/config", "config")
	link("bash", "usr/bin/sh")
	link("skiff", "usr/bin/nc", "usr/bin/cub", "usr/bin/dub", "usr/bin/ub")
	for applet := range strings.FieldsSeq(applets) {
		link("busybox", "usr/bin/"+applet)
	}
	for _, name := range []string{"env", "timeout", "xargs"} {
		script("launcher", name)
	}
	shellScripts := []string{"run-class", "server-stop"}
	for _, name := range slices.Concat(strings.Fields(kafkaScripts), shellScripts) {
		program := "kafka-" + name
		if slices.Contains(shellScripts, name) {
			script(program, program)
		} else {
			link("skiff", "usr/bin/"+program)
		}
		link("/usr/bin/"+program, "usr/bin/"+program+".sh", "opt/kafka/bin/"+program+".sh", "opt/bitnami/kafka/bin/"+program+".sh")
	}
	script("pgrep", "pgrep")
	return files
}
