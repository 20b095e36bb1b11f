#!/bin/sh
set -e
if [ -d /run/systemd/system ]; then
	systemctl daemon-reload
fi
if [ "$1" = purge ] || [ "$1" = 0 ]; then
	echo 'skiff: the data in /var/lib/skiff and the user skiff were kept'
fi
