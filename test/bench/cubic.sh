#!/usr/bin/env bash
# Runs a command in a network namespace whose loopback uses CUBIC, as most Linux hosts do. BBR paces a large send buffer with
# timers, so a benchmark would compare socket settings. Nothing outside the namespace changes.
set -euo pipefail

setup='ip link set lo up && ip route replace local 127.0.0.1 dev lo table local congctl cubic'
if unshare --net sh -c "$setup"; then
	BENCH_CONGESTION=CUBIC exec unshare --net sh -c "$setup"' && exec "$@"' sh "$@"
fi
echo "cannot create a network namespace with CUBIC, so this run uses the machine's congestion control; run it as root, with iproute2" >&2
exec "$@"
