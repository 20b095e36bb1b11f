#!/bin/sh
# The argument is "remove" (deb) or 0 (rpm) when the package is removed. An upgrade leaves the nodes running.
set -e
if [ "$1" = remove ] || [ "$1" = 0 ]; then
	if [ -d /run/systemd/system ]; then
		systemctl disable --now skiff-brokerd.service
		systemctl disable --now skiff-quorumd.service
	fi
fi
