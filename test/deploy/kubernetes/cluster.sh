#!/usr/bin/env bash
# Runs a command beside a real Kubernetes cluster of one node, and removes the cluster when the command ends.
#
#   test/deploy/kubernetes/cluster.sh IMAGE.tar COMMAND...     for example: cluster.sh dist/skiff-image.tar bash
#
# The command gets KUBECONFIG and the node's address in SKIFF_TEST_NODE, resolves the names of Services, and reaches
# every pod. The cluster has its own network, mounts, processes and cgroups.
# docs/internals/testing.md lists the programs that it needs.
set -euo pipefail

node=10.244.0.1

# own_cgroups creates a cgroup in each hierarchy, and prints its mount point and directory.
own_cgroups() {
	local mount type options parent
	findmnt -rn -t cgroup,cgroup2 -o TARGET,FSTYPE,FS-OPTIONS | while read -r mount type options; do
		# Version 2 has no controllers below a cgroup with processes, so there the parent is the root.
		parent=
		[[ $type == cgroup2 ]] || parent=$(awk -F: -v o=",$options," '$2 && index(o, "," $2 ",") { print $3 }' /proc/self/cgroup)
		parent=$mount${parent%/}
		mkdir "$parent/${work##*/}"
		[[ $type$options != cgroup[!2]*cpuset* ]] || cp "$parent"/cpuset.{cpus,mems} "$parent/${work##*/}"
		echo "$mount $parent/${work##*/}"
	done
}

remove_cluster() {
	local dir
	[[ -z ${child:-} ]] || kill -KILL "$child" 2>/dev/null || true
	while read -r _ dir; do
		for _ in {1..100}; do
			find "$dir" -depth -type d -delete 2>/dev/null && break
			sleep 0.1
		done
	done <"$work/cgroups"
	rm -rf "$work"
}

# isolate hides everything of the machine that the kubelet and containerd would change.
isolate() {
	local mount dir setting
	while read -r mount dir; do mount --bind "$dir" "$mount"; done <"$work/cgroups"
	if [[ -e /sys/fs/cgroup/cgroup.controllers ]]; then
		mkdir /sys/fs/cgroup/node && echo $$ >/sys/fs/cgroup/node/cgroup.procs
	fi
	# The kubelet writes these settings of the whole machine, unless they already have its values.
	for dir in /proc/sys/{vm,kernel,fs} /sys/module; do mount --bind -o ro "$dir" "$dir"; done
	for setting in vm/overcommit_memory=1 vm/panic_on_oom=0 kernel/panic=10 kernel/panic_on_oops=1 \
		kernel/keys/root_maxkeys=1000000 kernel/keys/root_maxbytes=25000000; do
		echo "${setting#*=}" >"$work/${setting##*/}"
		mount --bind "$work/${setting##*/}" "/proc/sys/${setting%=*}"
	done
	printf 'nameserver %s\n' "$node" >"$work/resolv.conf"
	mount --bind "$work/resolv.conf" /etc/resolv.conf
	for dir in /run /var/lib /var/log; do mkdir -p "$work$dir" && mount --bind "$work$dir" "$dir"; done
	mount --make-rshared /
	hostname node
	ip link set lo up
	ip link add cni0 address 02:00:00:00:00:01 type bridge
	ip address add "$node/24" dev cni0
	ip link set cni0 up
	ip route add 10.96.0.0/24 dev cni0
}

daemon() { "$@" >"/var/log/${1##*/}.log" 2>&1 </dev/null & }

await() {
	for _ in {1..600}; do
		"$@" >/var/log/await.log 2>&1 && return
		sleep 0.3
	done
	echo "the cluster did not start: $* still fails" >&2
	tail -n 8 /var/log/*.log >&2
	exit 1
}

start_control_plane() {
	local token certificate=$work/certs/apiserver.crt
	token=$(openssl rand -hex 16)
	echo "$token,admin,admin,system:masters" >tokens.csv
	openssl genrsa -out accounts.key 2048 2>/dev/null
	cat >"$KUBECONFIG" <<-END
		{apiVersion: v1, kind: Config, current-context: test,
		 clusters: [{name: test, cluster: {server: "https://$node:6443", certificate-authority: "$certificate"}}],
		 users: [{name: admin, user: {token: "$token"}}],
		 contexts: [{name: test, context: {cluster: test, user: admin}}]}
	END
	daemon etcd --data-dir /var/lib/etcd
	daemon kube-apiserver --etcd-servers http://127.0.0.1:2379 --advertise-address "$node" --cert-dir certs \
		--service-cluster-ip-range 10.96.0.0/24 --token-auth-file tokens.csv --authorization-mode RBAC \
		--service-account-key-file accounts.key --service-account-signing-key-file accounts.key \
		--service-account-issuer https://kubernetes.default.svc --kubelet-preferred-address-types InternalIP
	await kubectl get --raw /readyz
	daemon kube-controller-manager --kubeconfig "$KUBECONFIG" --leader-elect=false --secure-port 0 \
		--service-account-private-key-file accounts.key --root-ca-file "$certificate" --node-monitor-grace-period 10m
	daemon kube-scheduler --kubeconfig "$KUBECONFIG" --leader-elect=false --secure-port 0
}

start_containerd() {
	mkdir cni
	cat >cni/bridge.conflist <<-END
		{"cniVersion": "0.4.0", "name": "pods", "plugins": [{"type": "bridge", "bridge": "cni0", "isGateway": true, "hairpinMode": true,
		 "ipam": {"type": "host-local", "subnet": "${node%.1}.0/24", "routes": [{"dst": "0.0.0.0/0"}]}}]}
	END
	cat >containerd.toml <<-END
		version = 2
		disabled_plugins = ["io.containerd.internal.v1.opt"]
		[plugins."io.containerd.grpc.v1.cri"]
		sandbox_image = "localhost/pause:latest"
		restrict_oom_score_adj = true
		disable_apparmor = true
		cni = {bin_dir = "/usr/lib/cni", conf_dir = "$work/cni"}
	END
	daemon containerd --config containerd.toml
	# Each pod needs a container that only sleeps.
	mkdir pause
	tar -cf pause/layer.tar -C "$(dirname "$(command -v busybox)")" busybox
	cat >pause/config.json <<-END
		{"os": "linux", "architecture": "$(dpkg --print-architecture)", "config": {"Entrypoint": ["/busybox", "sleep", "365d"]},
		 "rootfs": {"type": "layers", "diff_ids": ["sha256:$(sha256sum pause/layer.tar | cut -c-64)"]}}
	END
	echo '[{"Config": "config.json", "RepoTags": ["localhost/pause:latest"], "Layers": ["layer.tar"]}]' >pause/manifest.json
	tar -cf pause.tar -C pause config.json layer.tar manifest.json
	await ctr -n k8s.io images import pause.tar
	await ctr -n k8s.io images import "$image"
}

start_node() {
	cat >kubelet.yaml <<-END
		apiVersion: kubelet.config.k8s.io/v1beta1
		kind: KubeletConfiguration
		authentication: {anonymous: {enabled: true}, webhook: {enabled: false}}
		authorization: {mode: AlwaysAllow}
		cgroupDriver: cgroupfs
		cgroupsPerQOS: false
		enforceNodeAllocatable: []
		failSwapOn: false
		oomScoreAdj: 0
		evictionHard: {memory.available: 1Mi}
		imageGCHighThresholdPercent: 100
		localStorageCapacityIsolation: false
		makeIPTablesUtilChains: false
		resolvConf: ""
		clusterDomain: cluster.local
		clusterDNS: [$node]
	END
	daemon kubelet --config kubelet.yaml --kubeconfig "$KUBECONFIG" --node-ip "$node" --node-labels topology.kubernetes.io/zone=zone-a
	# The conntrack flags keep kube-proxy from changing the limits of the machine.
	daemon kube-proxy --kubeconfig "$KUBECONFIG" --masquerade-all --oom-score-adj 0 --conntrack-max-per-core 0
}

# The Corefile has the cache of a default cluster, which also keeps the answer that a name does not exist.
start_dns() {
	printf '. {\nbind %s\ncache 30\nkubernetes cluster.local {\nkubeconfig %s test\nttl 30\n}\n}\n' "$node" "$KUBECONFIG" >Corefile
	daemon coredns -conf Corefile
}

# create_volumes offers empty directories. A released volume is never used again, so a deleted claim is a lost disk.
create_volumes() {
	cat <<-END
		apiVersion: storage.k8s.io/v1
		kind: StorageClass
		metadata: {name: local, annotations: {storageclass.kubernetes.io/is-default-class: "true"}}
		provisioner: kubernetes.io/no-provisioner
		allowVolumeExpansion: true
	END
	for i in {1..60}; do
		mkdir -p "volumes/$i"
		mount -t tmpfs -o size=4g volume "volumes/$i" # the balancer must not see how full the disk of this machine is
		cat <<-END
			---
			{apiVersion: v1, kind: PersistentVolume, metadata: {name: volume-$i}, spec: {storageClassName: local,
			 capacity: {storage: 1Ti}, accessModes: [ReadWriteOnce], local: {path: "$work/volumes/$i"},
			 nodeAffinity: {required: {nodeSelectorTerms: [{matchExpressions: [{key: kubernetes.io/hostname, operator: Exists}]}]}}}}
		END
	done
}

case ${1:-} in
--enter)
	while read -r _ dir; do echo $$ >"$dir/cgroup.procs"; done <"$work/cgroups"
	exec unshare --net --mount --pid --uts --ipc --cgroup --fork --kill-child --mount-proc "$0" --inside "${@:2}"
	;;
--inside)
	export KUBECONFIG=$work/kubeconfig KUBECACHEDIR=$work/cache SKIFF_TEST_NODE=$node
	pushd "$work" >/dev/null
	isolate
	start_containerd
	start_control_plane
	start_node
	start_dns
	create_volumes | kubectl create -f - >/dev/null
	await kubectl wait --for condition=Ready node/node
	await kubectl get serviceaccount default
	popd >/dev/null
	"${@:2}"
	;;
*)
	[[ $# -ge 2 && -f $1 ]] || { echo "usage: $0 IMAGE.tar COMMAND..." >&2 && exit 2; }
	[[ $(id -u) == 0 ]] || { echo "$0 needs root, to create namespaces and cgroups" >&2 && exit 2; }
	for program in etcd kube-apiserver kube-controller-manager kube-scheduler kube-proxy kubelet kubectl helm \
		containerd ctr runc /usr/lib/cni/bridge coredns busybox iptables ip openssl; do
		command -v "$program" >/dev/null || { echo "$program is missing: see docs/internals/testing.md" >&2 && exit 2; }
	done
	image=$(realpath "$1") work=$(mktemp -d -t skiff-kubernetes-XXXXXX)
	export image work
	trap remove_cluster EXIT
	own_cgroups >"$work/cgroups"
	"$0" --enter "${@:2}" <&0 &
	child=$!
	status=0
	wait "$child" || status=$?
	child=
	exit "$status"
	;;
esac
