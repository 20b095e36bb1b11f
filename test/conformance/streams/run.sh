#!/usr/bin/env bash
# Runs a Kafka Streams word count against a temporary Skiff cluster. Needs a JDK (17 or later) and mvn.
# Usage: run.sh PATH_TO_SKIFF
set -euo pipefail
skiff=$1
here=$(dirname "$0")
work=$(mktemp -d)

"$skiff" up --controllers 1 --brokers 3 --port 0 --data "$work/data" --ready-file "$work/ready.json" >/dev/null &
cluster=$!
trap 'kill $cluster 2>/dev/null || true; wait; rm -rf "$work"' EXIT

mvn -q -B -f "$here/pom.xml" dependency:copy-dependencies -DincludeScope=runtime -DoutputDirectory="$work/libs"
until [[ -s $work/ready.json ]]; do
	kill -0 $cluster # fails the script if the cluster did not start
	sleep 0.2
done
broker=$(tr -d ' \t\n' <"$work/ready.json" | sed -E 's/.*"bootstrap_servers":\["([^"]+)".*/\1/')
java -XX:TieredStopAtLevel=1 -cp "$work/libs/*" "$here/WordCount.java" "$broker" "$work/state"
