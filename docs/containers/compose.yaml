# Three dmalloc nodes on one machine. See ../containers.md.
name: dmalloc

x-node: &node
  image: dmalloc
  pull_policy: never
  restart: unless-stopped
  stop_grace_period: 30s
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  healthcheck:
    test: [CMD, curl, -fsS, "http://localhost:7000/readyz"] # the message port answers this without a certificate
    interval: 5s
    timeout: 5s
    start_period: 1m

x-environment: &environment
  DMALLOC_PEERS: node0:7000,node1:7000,node2:7000
  DMALLOC_CERTS: /etc/dmalloc/certs
  DMALLOC_MEMORY: 1GiB

services:
  node0:
    <<: *node
    environment: {<<: *environment, DMALLOC_ADVERTISE: "node0:7000"}
    ports: ["127.0.0.1:8000:8000"]
    volumes: ["data0:/var/lib/dmalloc", "backups:/var/backups/dmalloc", "./node-certs:/etc/dmalloc/certs:ro"]
  node1:
    <<: *node
    environment: {<<: *environment, DMALLOC_ADVERTISE: "node1:7000"}
    ports: ["127.0.0.1:8001:8000"]
    volumes: ["data1:/var/lib/dmalloc", "backups:/var/backups/dmalloc", "./node-certs:/etc/dmalloc/certs:ro"]
  node2:
    <<: *node
    environment: {<<: *environment, DMALLOC_ADVERTISE: "node2:7000"}
    ports: ["127.0.0.1:8002:8000"]
    volumes: ["data2:/var/lib/dmalloc", "backups:/var/backups/dmalloc", "./node-certs:/etc/dmalloc/certs:ro"]

volumes:
  data0:
  data1:
  data2:
  backups:
