# Tenure on one machine, with one copy of the log. The guide is start/containers.md in the book.
name: tenure

x-tenure: &tenure
  image: ${TENURE_IMAGE:-localhost/tenure:latest}
  read_only: true
  cap_drop: [ALL]
  security_opt: [no-new-privileges]
  restart: unless-stopped
  stop_grace_period: 1m
  depends_on:
    secrets: { condition: service_completed_successfully }

services:
  # Runs first, and changes nothing after the first time.
  secrets:
    <<: *tenure
    command: server secrets /etc/tenure/secrets --copy-join-token /etc/tenure/join/join.token
    restart: "no"
    depends_on: {}
    volumes:
      - { type: volume, source: secrets, target: /etc/tenure/secrets }
      - { type: volume, source: join, target: /etc/tenure/join }

  control:
    <<: *tenure
    command: server control
    environment:
      TENURE__HOSTS: control,${TENURE_HOST:-localhost}
      TENURE__CLIENTS__HOST: ${TENURE_HOST:-localhost}
      TENURE__CLIENTS__PORTS: 20000-20019
      TENURE__SNAPSHOTS__FOLDER: /var/lib/tenure-snapshots
    ports: ["${TENURE_LISTEN:-127.0.0.1}:7400:7400"]
    healthcheck: { test: [CMD, tenure, whoami], interval: 5s, start_period: 1m }
    volumes:
      - { type: volume, source: control, target: /var/lib/tenure }
      - { type: volume, source: secrets, target: /etc/tenure/secrets, read_only: true }
      - { type: volume, source: snapshots, target: /var/lib/tenure-snapshots }

  log:
    <<: *tenure
    command: server log
    environment:
      TENURE__CONTROL__ADDRESSES: control:7401
      TENURE__ADDRESS: log:7411
    volumes:
      - { type: volume, source: log, target: /var/lib/tenure }
      - { type: volume, source: join, target: /etc/tenure/join, read_only: true }

  snapshot:
    <<: *tenure
    command: server snapshot
    environment:
      TENURE__CONTROL__ADDRESSES: control:7401
    volumes:
      - { type: volume, source: snapshot, target: /var/lib/tenure }
      - { type: volume, source: join, target: /etc/tenure/join, read_only: true }
      - { type: volume, source: snapshots, target: /var/lib/tenure-snapshots }

  # Offers three quarters of the machine's memory, or of a mem_limit.
  data:
    <<: *tenure
    command: server data
    environment:
      TENURE__CONTROL__ADDRESSES: control:7401
      TENURE__CONTROL__HOST: data
    ports: ["${TENURE_LISTEN:-127.0.0.1}:20000-20019:20000-20019"]
    healthcheck: { test: [CMD, tenure, health-check, "127.0.0.1:7430"], interval: 5s, start_period: 1m }
    # So it stops before the log, and releases its shards.
    depends_on:
      log: { condition: service_started }
    volumes:
      - { type: volume, source: data, target: /var/lib/tenure }
      - { type: volume, source: join, target: /etc/tenure/join, read_only: true }
      - { type: volume, source: snapshots, target: /var/lib/tenure-snapshots, read_only: true }

volumes:
  secrets:
  join:
  control:
  log:
  snapshot:
  data:
  snapshots:
