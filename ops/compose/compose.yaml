# Three nodes on one machine, reachable from it alone and without TLS. docs/operating/containers.md has the commands.
# gRPC is on the ports 5000 to 5002 of 127.0.0.1, and the HTTP API on 8080 to 8082. So that agents can start while a node is
# down, create credentials with --url http://127.0.0.1:8080,http://127.0.0.1:8081,http://127.0.0.1:8082.
# `up --build` builds the image from source, and POSTHOUSE_IMAGE names another image. With podman, the command is
# `podman-compose --in-pod=false`.
name: posthouse

x-container: &container
  image: ${POSTHOUSE_IMAGE:-posthouse}
  pull_policy: never
  user: "10001:10001"
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]

x-node: &node
  <<: *container
  command:
    - --cluster=0.0.0.0:7000
    - --cluster-advertise={node}:7000
    - --seeds=nodes:7000
    - --expect=3
    - --cert-dir=/etc/posthouse/cluster
    - --grpc=0.0.0.0:5000
    - --http=0.0.0.0:8080
    - --insecure
    - --admin-loopback=token
  networks:
    default:
      aliases: [nodes]
  depends_on:
    certificates:
      condition: service_completed_successfully
  healthcheck:
    test: [CMD, posthouse, status, --timeout, 5s]
    interval: 5s
    start_period: 60s
  restart: unless-stopped
  stop_grace_period: 20s

services:
  # Runs at each `up`, and renews the certificates that are due.
  certificates:
    <<: *container
    build:
      context: ../..
      dockerfile: ops/package/Containerfile
    entrypoint: [posthouse]
    command: [tls, cluster, --dir=/var/lib/posthouse, "--nodes=n1,n2,n3", --out=/etc/posthouse/cluster]
    healthcheck:
      disable: true
    volumes: ["ca:/var/lib/posthouse", "certificates:/etc/posthouse/cluster"]
  n1:
    <<: *node
    hostname: n1
    ports: ["127.0.0.1:5000:5000", "127.0.0.1:8080:8080"]
    environment: {POSTHOUSE_PUBLIC_GRPC: "127.0.0.1:5000", POSTHOUSE_PUBLIC_HTTP: "127.0.0.1:8080"}
    volumes: ["n1:/var/lib/posthouse", "n1-backups:/var/backups/posthouse", "certificates:/etc/posthouse/cluster:ro"]
  n2:
    <<: *node
    hostname: n2
    ports: ["127.0.0.1:5001:5000", "127.0.0.1:8081:8080"]
    environment: {POSTHOUSE_PUBLIC_GRPC: "127.0.0.1:5001", POSTHOUSE_PUBLIC_HTTP: "127.0.0.1:8081"}
    volumes: ["n2:/var/lib/posthouse", "n2-backups:/var/backups/posthouse", "certificates:/etc/posthouse/cluster:ro"]
  n3:
    <<: *node
    hostname: n3
    ports: ["127.0.0.1:5002:5000", "127.0.0.1:8082:8080"]
    environment: {POSTHOUSE_PUBLIC_GRPC: "127.0.0.1:5002", POSTHOUSE_PUBLIC_HTTP: "127.0.0.1:8082"}
    volumes: ["n3:/var/lib/posthouse", "n3-backups:/var/backups/posthouse", "certificates:/etc/posthouse/cluster:ro"]

volumes:
  ca:
  certificates:
  n1:
  n2:
  n3:
  n1-backups:
  n2-backups:
  n3-backups:
