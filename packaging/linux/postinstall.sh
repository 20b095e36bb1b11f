#!/bin/sh
# Neither an install nor an upgrade starts or restarts a node: the operator restarts a cluster one node at a time.
set -e
getent group skiff >/dev/null || groupadd --system skiff
getent passwd skiff >/dev/null || useradd --system --gid skiff --home-dir /var/lib/skiff --shell /usr/sbin/nologin skiff
# The package does not own this directory, so removing the package never deletes it.
install -d -o skiff -g skiff -m 0750 /var/lib/skiff
if [ -d /run/systemd/system ]; then
	systemctl daemon-reload
fi
