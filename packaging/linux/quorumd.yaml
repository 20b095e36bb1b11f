# Configuration of skiff-quorumd.service. These values run a cluster on one machine.
# For several machines, give each node its own id, listen on CONTROLLER://:9093 and list all quorum nodes.
# The port then needs certificates (skiff pki create), or controller.tls: "off" on a network that you trust.
# Check the file with: skiff config check quorumd --config /etc/skiff/quorumd.yaml
node.id: 101
listeners: CONTROLLER://127.0.0.1:9093
controller.quorum.bootstrap.servers: 127.0.0.1:9093
metadata.log.dir: /var/lib/skiff/quorum
