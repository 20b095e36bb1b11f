# Configuration of skiff-brokerd.service. These values run a cluster on one machine.
# For several machines, give each broker its own id, listen on PLAINTEXT://:9092 and list all quorum nodes.
# Check the file with: skiff config check brokerd --config /etc/skiff/brokerd.yaml
node.id: 1
listeners: PLAINTEXT://127.0.0.1:9092
controller.quorum.bootstrap.servers: 127.0.0.1:9093
log.dirs: /var/lib/skiff/broker
