# Tests of alerts.yml: promtool test rules alerts.test.yml
# Each alert fires on its fault, and does not fire in the most similar healthy case. The first test is a healthy platform.
# A process that does not answer a scrape has `stale` series.

rule_files: [alerts.yml]
evaluation_interval: 15s

tests:
  - name: a healthy platform has no alert, through an upgrade of a data node, a missed scrape, and a restore
    interval: 15s
    input_series:
      # Two control planes on one database. The second one has just been started.
      - {series: 'up{component="control", instance="control-1"}', values: '1x240'}
      - {series: 'up{component="control", instance="control-2"}', values: '_x120 1x120'}
      - {series: 'tenure_control_clusters{component="control", instance="control-1", state="active"}', values: '3x240'}
      - {series: 'tenure_control_reconcile_failures_total{component="control", instance="control-1", reconciler="read"}', values: '0x60 1x180'}
      - {series: 'tenure_control_snapshotters{component="control", instance="control-1"}', values: '0 2x240'}
      - {series: 'tenure_control_snapshots_failing{component="control", instance="control-1"}', values: '0x60 1x20 0x180'}
      - {series: 'tenure_control_largest_new_shard_bytes{component="control", instance="control-1"}', values: '0x2 4e9x240'}
      - {series: 'tenure_tenant_info{component="control", instance="control-1", tenant="demo", tenant_id="1"}', values: '1x240'}
      - {series: 'tenure_tenant_info{component="control", instance="control-2", tenant="demo", tenant_id="1"}', values: '_x120 1x120'}
      - {series: 'tenure_cluster_condition{component="control", instance="control-1", tenant="demo", cluster="shop", condition="Available"}', values: '1x60 0x2 1x180'}
      - {series: 'tenure_cluster_condition{component="control", instance="control-1", tenant="demo", cluster="shop", condition="ReplicasReady"}', values: '1x60 0x30 1x150'}
      - {series: 'tenure_cluster_condition{component="control", instance="control-2", tenant="demo", cluster="shop", condition="Available"}', values: '_x120 1x120'}
      - {series: 'tenure_cluster_snapshot_timestamp_seconds{component="control", instance="control-1", tenant="demo", cluster="shop"}', values: '0+15x240'}
      - {series: 'tenure_cluster_certificate_expires_at_seconds{component="control", instance="control-1", tenant="demo", cluster="shop"}', values: '31536000x240'}
      # demo/shop moves from data-1 to data-2 while data-1 is upgraded.
      - {series: 'up{component="data", instance="data-1", zone="a"}', values: '1x60 0x2 1x180'}
      - {series: 'up{component="data", instance="data-2", zone="b"}', values: '1x100 0 1x140'}
      - {series: 'tenure_standing{component="data", instance="data-1", zone="a", tenant="demo", cluster="shop", shard="0001", standing="primary"}', values: '1x60 stale _ 0x180'}
      - {series: 'tenure_standing{component="data", instance="data-2", zone="b", tenant="demo", cluster="shop", shard="0001", standing="primary"}', values: '0x61 1x38 stale 1x140'}
      - {series: 'tenure_standing{component="data", instance="data-1", zone="a", tenant="demo", cluster="shop", shard="0001", standing="broken"}', values: '0x60 stale _ 0x180'}
      - {series: 'tenure_standing{component="data", instance="data-2", zone="b", tenant="games", cluster="shop", shard="0001", standing="primary"}', values: '1x100 stale 1x140'}
      - {series: 'tenure_epoch_changes_total{component="data", instance="data-1", zone="a", tenant="demo", cluster="shop", shard="0001"}', values: '1x60 stale _ 0 1x180'}
      - {series: 'tenure_epoch_changes_total{component="data", instance="data-2", zone="b", tenant="demo", cluster="shop", shard="0001"}', values: '1x61 2x38 stale 2x140'}
      - {series: 'redis_up{component="data", instance="data-1", zone="a", tenant="demo", cluster="shop", shard="0001"}', values: '1x60 stale _ 0x20 1x180'}
      - {series: 'tenure_lease_remaining_seconds{component="data", instance="data-1", zone="a", tenant="demo", cluster="shop", shard="0001"}', values: '1.1x60 stale'}
      - {series: 'tenure_lease_length_seconds{component="data", instance="data-1", zone="a", tenant="demo", cluster="shop", shard="0001"}', values: '1.2x60 stale _ 1.2x180'}
      # A cache at its limit.
      - {series: 'redis_memory_used_bytes{component="data", instance="data-2", zone="b", tenant="games", cluster="shop", shard="0001"}', values: '1e9x240'}
      - {series: 'redis_memory_max_bytes{component="data", instance="data-2", zone="b", tenant="games", cluster="shop", shard="0001"}', values: '1e9x240'}
      - {series: 'redis_instance_info{component="data", instance="data-2", zone="b", tenant="games", cluster="shop", shard="0001", role="master", maxmemory_policy="allkeys-lru"}', values: '1x240'}
      - {series: 'redis_errors_total{component="data", instance="data-2", zone="b", tenant="games", cluster="shop", shard="0001", err="MOVED"}', values: '0+9x240'}
      - {series: 'redis_connected_clients{component="data", instance="data-2", zone="b", tenant="games", cluster="shop", shard="0001"}', values: '50x240'}
      - {series: 'redis_config_maxclients{component="data", instance="data-2", zone="b", tenant="games", cluster="shop", shard="0001"}', values: '10000x240'}
      - {series: 'redis_rejected_connections_total{component="data", instance="data-2", zone="b", tenant="games", cluster="shop", shard="0001"}', values: '7x240'}
      # games/trial is being restored for 40 minutes.
      - {series: 'tenure_standing{component="data", instance="data-2", zone="b", tenant="games", cluster="trial", shard="0001", standing="primary"}', values: '0x160 stale'}
      - {series: 'redis_up{component="data", instance="data-2", zone="b", tenant="games", cluster="trial", shard="0001"}', values: '0x160 stale'}
      - {series: 'tenure_control_session_up{component="data", instance="data-2", zone="b"}', values: '0 1x240'}
      - {series: 'tenure_refusals{component="data", instance="data-2", zone="b"}', values: '0x240'}
      - {series: 'tenure_plugin_quarantined{component="data", instance="data-2", zone="b", tenant="games", cluster="shop", plugin="ratelimit", version="1.0.0"}', values: '0x60 1x4 0x180'}
      # Two log groups. log-1 restarts; its successor is found between two scrapes.
      - {series: 'up{component="log", instance="log-1", zone="a"}', values: '1x150 0x4 1x90'}
      - {series: 'up{component="log", instance="log-2", zone="b"}', values: '1x240'}
      - {series: 'tenure_raft_has_leader{component="log", instance="log-1", zone="a", group="0"}', values: '1x150 stale _x3 0x8 1x90'}
      - {series: 'tenure_raft_has_leader{component="log", instance="log-1", zone="a", group="1"}', values: '1x150 stale _x3 0x8 1x90'}
      - {series: 'tenure_raft_has_leader{component="log", instance="log-2", zone="b", group="0"}', values: '1x150 0 1x90'}
      - {series: 'tenure_raft_has_leader{component="log", instance="log-2", zone="b", group="1"}', values: '1x240'}
      - {series: 'tenure_log_damaged_reads_total{component="log", instance="log-1", zone="a", group="0"}', values: '0x240'}
      - {series: 'tenure_log_damaged_places{component="log", instance="log-1", zone="a"}', values: '0x240'}
      - {series: 'tenure_log_disk_used_bytes{component="log", instance="log-1", zone="a"}', values: '3e9x240'}
      - {series: 'tenure_log_disk_limit_bytes{component="log", instance="log-1", zone="a"}', values: '8e9x240'}
      - {series: 'tenure_log_stalled{component="log", instance="log-1", zone="a"}', values: '0x240'}
      - {series: 'tenure_log_retained_bytes{component="log", instance="log-1", zone="a", group="0"}', values: '1e9x240'}
      - {series: 'tenure_log_retained_bytes{component="log", instance="log-1", zone="a", group="1"}', values: '1e9x240'}
      - {series: 'tenure_log_tenant_retained_bytes{component="log", instance="log-1", zone="a", group="0", tenant_id="1"}', values: '1e9x240'}
      - {series: 'tenure_log_tenant_retained_limit_bytes{component="log", instance="log-1", zone="a"}', values: '2e9x240'}
      # The second snapshotter takes over if the first one fails.
      - {series: 'tenure_snapshot_works{component="snapshot", instance="snapshot-1"}', values: '0x2 1x240'}
      - {series: 'tenure_snapshot_works{component="snapshot", instance="snapshot-2"}', values: '0x240'}
      - {series: 'tenure_build_info{component="data", instance="data-1", zone="a", version="1.0.0"}', values: '1x60 stale'}
      - {series: 'tenure_build_info{component="data", instance="data-1", zone="a", version="1.1.0"}', values: '_x62 1x180'}
      - {series: 'tenure_build_info{component="data", instance="data-2", zone="b", version="1.0.0"}', values: '1x240'}
      - {series: 'tenure_certificate_expires_at_seconds{component="data", instance="data-1", zone="a"}', values: '31536000x240'}
      - {series: 'process_open_fds{component="data", instance="data-1", zone="a"}', values: '90x240'}
      - {series: 'process_max_fds{component="data", instance="data-1", zone="a"}', values: '1024x240'}
    promql_expr_test:
      # An empty result: nothing has fired in this hour.
      - {expr: 'count_over_time(ALERTS{alertstate="firing"}[1h])', eval_time: 1h}
      # Shows that the check above works: the restart of log-1 and the election on log-2 made alerts pending.
      - expr: count(count_over_time(ALERTS{alertname="TenureLogNodeDown", alertstate="pending"}[1h]))
        eval_time: 1h
        exp_samples: [{labels: '{}', value: 2}]

  - name: RedisDown
    interval: 15s
    input_series:
      - {series: 'tenure_control_clusters{instance="control-1", state="active"}', values: '3x60'}
      # A shard is down for five minutes. A second control plane, disconnected from the log, has no information.
      - {series: 'tenure_cluster_condition{instance="control-1", tenant="demo", cluster="shop", condition="Available"}', values: '1x8 0x20 1x30'}
      - {series: 'tenure_cluster_condition{instance="control-1", tenant="demo", cluster="shop", condition="Durable"}', values: '0x60'}
      # The cluster of another tenant has the same name, and fails over.
      - {series: 'tenure_cluster_condition{instance="control-1", tenant="games", cluster="shop", condition="Available"}', values: '1x8 0x1 1x50'}
      # Prometheus does not scrape the data node with the primary.
      - {series: 'tenure_cluster_condition{instance="control-1", tenant="games", cluster="quiet", condition="Available"}', values: '1x60'}
      - {series: 'tenure_standing{instance="data-1", tenant="games", cluster="quiet", shard="0001", standing="primary"}', values: '0x60'}
    alert_rule_test:
      - {eval_time: 45s, alertname: RedisDown}
      - eval_time: 3m30s
        alertname: RedisDown
        exp_alerts:
          - exp_labels: {severity: critical, tenant: demo, cluster: shop}
            exp_annotations:
              summary: "Cluster demo/shop is down: a shard has no working primary."
              description: "Clients get no replies for the keys of this shard. Find it with `tenure cluster show shop --tenant demo`."
              runbook: ops/docs/operate/alerts.md#redisdown
      - {eval_time: 8m, alertname: RedisDown}

  - name: RedisDown without a control plane
    interval: 15s
    input_series:
      - {series: 'tenure_standing{instance="data-1", tenant="demo", cluster="shop", shard="0001", standing="primary"}', values: '0x20'}
      - {series: 'tenure_standing{instance="data-2", tenant="demo", cluster="shop", shard="0001", standing="primary"}', values: '0x20'}
      - {series: 'tenure_standing{instance="data-1", tenant="games", cluster="shop", shard="0001", standing="primary"}', values: '0x20'}
      - {series: 'tenure_standing{instance="data-2", tenant="games", cluster="shop", shard="0001", standing="primary"}', values: '1x20'}
      - {series: 'tenure_standing{instance="data-1", tenant="games", cluster="idle", shard="0001", standing="primary"}', values: '0x20'}
      - {series: 'tenure_standing{instance="data-1", tenant="games", cluster="idle", shard="0001", standing="asleep"}', values: '1x20'}
    alert_rule_test:
      - eval_time: 2m
        alertname: RedisDown
        exp_alerts:
          - exp_labels: {severity: critical, tenant: demo, cluster: shop}
            exp_annotations:
              summary: "Cluster demo/shop is down: a shard has no working primary."
              description: "Clients get no replies for the keys of this shard. Find it with `tenure cluster show shop --tenant demo`."
              runbook: ops/docs/operate/alerts.md#redisdown

  - name: RedisOutOfMemory
    interval: 15s
    input_series:
      - {series: 'redis_memory_used_bytes{component="data", instance="data-1", tenant="demo", cluster="shop", shard="0001"}', values: '950x60'}
      - {series: 'redis_memory_max_bytes{component="data", instance="data-1", tenant="demo", cluster="shop", shard="0001"}', values: '1000x60'}
      - {series: 'redis_instance_info{component="data", instance="data-1", tenant="demo", cluster="shop", shard="0001", maxmemory_policy="noeviction"}', values: '1x60'}
      - {series: 'redis_memory_used_bytes{component="data", instance="data-2", tenant="demo", cluster="shop", shard="0002"}', values: '850x60'}
      - {series: 'redis_memory_max_bytes{component="data", instance="data-2", tenant="demo", cluster="shop", shard="0002"}', values: '1000x60'}
      - {series: 'redis_instance_info{component="data", instance="data-2", tenant="demo", cluster="shop", shard="0002", maxmemory_policy="noeviction"}', values: '1x60'}
      # Writes are refused from 6m on.
      - {series: 'redis_errors_total{component="data", instance="data-1", tenant="demo", cluster="shop", shard="0001", err="OOM"}', values: '_x24 3+3x40'}
      - {series: 'redis_errors_total{component="data", instance="data-2", tenant="demo", cluster="shop", shard="0002", err="OOM"}', values: '_x24 1+1x40'}
      - {series: 'redis_memory_used_bytes{component="data", instance="data-2", tenant="demo", cluster="calm", shard="0001"}', values: '850x60'}
      - {series: 'redis_memory_max_bytes{component="data", instance="data-2", tenant="demo", cluster="calm", shard="0001"}', values: '1000x60'}
      - {series: 'redis_instance_info{component="data", instance="data-2", tenant="demo", cluster="calm", shard="0001", maxmemory_policy="noeviction"}', values: '1x60'}
      # A cache at its limit, where one write was too large.
      - {series: 'redis_memory_used_bytes{component="data", instance="data-1", tenant="demo", cluster="cache", shard="0001"}', values: '1000x60'}
      - {series: 'redis_memory_max_bytes{component="data", instance="data-1", tenant="demo", cluster="cache", shard="0001"}', values: '1000x60'}
      - {series: 'redis_instance_info{component="data", instance="data-1", tenant="demo", cluster="cache", shard="0001", maxmemory_policy="allkeys-lru"}', values: '1x60'}
      - {series: 'redis_errors_total{component="data", instance="data-1", tenant="demo", cluster="cache", shard="0001", err="OOM"}', values: '4x30 5x30'}
      # Another Redis server, which redis_exporter watches.
      - {series: 'redis_memory_used_bytes{instance="10.0.0.9:6379"}', values: '99x60'}
      - {series: 'redis_memory_max_bytes{instance="10.0.0.9:6379"}', values: '100x60'}
      - {series: 'redis_instance_info{instance="10.0.0.9:6379", maxmemory_policy="noeviction"}', values: '1x60'}
      - {series: 'redis_errors_total{instance="10.0.0.9:6379", err="OOM"}', values: '0+3x60'}
    alert_rule_test:
      - {eval_time: 4m45s, alertname: RedisOutOfMemory}
      - eval_time: 7m
        alertname: RedisOutOfMemory
        exp_alerts:
          - exp_labels: {severity: warning, tenant: demo, cluster: shop}
            exp_annotations:
              summary: "Cluster demo/shop is nearly out of memory: a shard uses 95% of its limit."
              description: "The cluster evicts no keys, so writes will be refused with `-OOM`. Delete keys, or move to a cluster with more memory."
              runbook: ops/docs/operate/alerts.md#redisoutofmemory
      - eval_time: 9m30s
        alertname: RedisOutOfMemory
        exp_alerts:
          - exp_labels: {severity: critical, tenant: demo, cluster: shop}
            exp_annotations:
              summary: "Cluster demo/shop is out of memory: 32 writes were refused in 2 minutes."
              description: "Writes are answered with `-OOM`, reads go on. Delete keys, or move to a cluster with more memory."
              runbook: ops/docs/operate/alerts.md#redisoutofmemory
          - exp_labels: {severity: warning, tenant: demo, cluster: shop}
            exp_annotations:
              summary: "Cluster demo/shop is nearly out of memory: a shard uses 95% of its limit."
              description: "The cluster evicts no keys, so writes will be refused with `-OOM`. Delete keys, or move to a cluster with more memory."
              runbook: ops/docs/operate/alerts.md#redisoutofmemory

  - name: RedisWritesRefused
    interval: 15s
    input_series:
      - {series: 'redis_errors_total{component="data", instance="data-1", tenant="demo", cluster="shop", shard="0001", err="TRYAGAIN"}', values: '2x8 2+2x20'}
      - {series: 'redis_errors_total{component="data", instance="data-2", tenant="demo", cluster="shop", shard="0002", err="TRYAGAIN"}', values: '2x8 2+1x20'}
      - {series: 'redis_errors_total{component="data", instance="data-1", tenant="demo", cluster="once", shard="0001", err="TRYAGAIN"}', values: '2x8 3x20'}
      - {series: 'redis_errors_total{component="data", instance="data-1", tenant="demo", cluster="other", shard="0001", err="WRONGTYPE"}', values: '0+9x30'}
      # Another Redis server, which moves slots.
      - {series: 'redis_errors_total{instance="10.0.0.9:6379", err="TRYAGAIN"}', values: '0+3x30'}
    alert_rule_test:
      - {eval_time: 4m, alertname: RedisWritesRefused}
      - eval_time: 5m
        alertname: RedisWritesRefused
        exp_alerts:
          - exp_labels: {severity: critical, tenant: demo, cluster: shop}
            exp_annotations:
              summary: "The log has no free space for cluster demo/shop: 24 writes were refused in 2 minutes."
              description: "Writes are answered with `-TRYAGAIN`, reads go on. See whether snapshots are made: `tenure cluster show shop --tenant demo`, condition `SnapshotsFresh`."
              runbook: ops/docs/operate/alerts.md#rediswritesrefused

  - name: RedisRejectedConnections and RedisTooManyConnections
    interval: 15s
    input_series:
      - {series: 'redis_connected_clients{component="data", instance="data-1", tenant="demo", cluster="shop", shard="0001"}', values: '9500x40'}
      - {series: 'redis_config_maxclients{component="data", instance="data-1", tenant="demo", cluster="shop", shard="0001"}', values: '10000x40'}
      - {series: 'redis_connected_clients{component="data", instance="data-2", tenant="demo", cluster="shop", shard="0002"}', values: '10x40'}
      - {series: 'redis_config_maxclients{component="data", instance="data-2", tenant="demo", cluster="shop", shard="0002"}', values: '10000x40'}
      - {series: 'redis_connected_clients{component="data", instance="data-1", tenant="demo", cluster="busy", shard="0001"}', values: '8500x40'}
      - {series: 'redis_config_maxclients{component="data", instance="data-1", tenant="demo", cluster="busy", shard="0001"}', values: '10000x40'}
      - {series: 'redis_rejected_connections_total{component="data", instance="data-1", tenant="demo", cluster="shop", shard="0001"}', values: '0x8 1+1x30'}
      - {series: 'redis_rejected_connections_total{component="data", instance="data-2", tenant="demo", cluster="shop", shard="0002"}', values: '0x8 2+2x30'}
      - {series: 'redis_rejected_connections_total{component="data", instance="data-1", tenant="demo", cluster="busy", shard="0001"}', values: '0x8 1x30'}
      # Another Redis server, which redis_exporter watches.
      - {series: 'redis_connected_clients{instance="10.0.0.9:6379"}', values: '99x40'}
      - {series: 'redis_config_maxclients{instance="10.0.0.9:6379"}', values: '100x40'}
      - {series: 'redis_rejected_connections_total{instance="10.0.0.9:6379"}', values: '0+3x40'}
    alert_rule_test:
      - {eval_time: 4m, alertname: RedisRejectedConnections}
      - {eval_time: 4m45s, alertname: RedisTooManyConnections}
      - eval_time: 5m
        alertname: RedisRejectedConnections
        exp_alerts:
          - exp_labels: {severity: critical, tenant: demo, cluster: shop}
            exp_annotations:
              summary: "Cluster demo/shop rejected 24 connections in 2 minutes."
              description: "Some clients cannot connect: there are as many connections as allowed. Find the client that opens so many with `CLIENT LIST`."
              runbook: ops/docs/operate/alerts.md#redisrejectedconnections
      - eval_time: 5m
        alertname: RedisTooManyConnections
        exp_alerts:
          - exp_labels: {severity: warning, tenant: demo, cluster: shop}
            exp_annotations:
              summary: "Cluster demo/shop has too many connections: 95% of a shard's limit."
              description: "Connections over the limit will be rejected. Find the client that opens so many with `CLIENT LIST`."
              runbook: ops/docs/operate/alerts.md#redistoomanyconnections

  - name: RedisPubSubBroken
    interval: 1m
    input_series:
      - {series: 'tenure_pubsub_broken_links{instance="data-1", tenant="demo", cluster="shop", shard="0001"}', values: '1x10'}
      - {series: 'tenure_cluster_condition{instance="control", tenant="demo", cluster="shop", condition="ReplicasReady"}', values: '1x10'}
      # The other replica is down.
      - {series: 'tenure_pubsub_broken_links{instance="data-1", tenant="demo", cluster="chat", shard="0001"}', values: '1x10'}
      - {series: 'tenure_cluster_condition{instance="control", tenant="demo", cluster="chat", condition="ReplicasReady"}', values: '0x10'}
    alert_rule_test:
      - {eval_time: 4m, alertname: RedisPubSubBroken}
      - eval_time: 6m
        alertname: RedisPubSubBroken
        exp_alerts:
          - exp_labels: {severity: warning, tenant: demo, cluster: shop}
            exp_annotations:
              summary: "Subscribers of cluster demo/shop miss the messages of another node."
              description: "Two of its data nodes cannot connect to each other. The log of the node with the subscribers has the cause."
              runbook: ops/docs/operate/alerts.md#redispubsubbroken

  - name: RedisMissingReplica
    interval: 1m
    input_series:
      - {series: 'tenure_cluster_condition{instance="control", tenant="demo", cluster="shop", condition="ReplicasReady"}', values: '0x60'}
      # Loads its data for 20 minutes.
      - {series: 'tenure_cluster_condition{instance="control", tenant="demo", cluster="large", condition="ReplicasReady"}', values: '0x20 1x40'}
      # Is configured without replicas.
      - {series: 'tenure_cluster_condition{instance="control", tenant="demo", cluster="single", condition="ZoneRedundant"}', values: '0x60'}
    alert_rule_test:
      - {eval_time: 29m, alertname: RedisMissingReplica}
      - eval_time: 31m
        alertname: RedisMissingReplica
        exp_alerts:
          - exp_labels: {severity: warning, tenant: demo, cluster: shop}
            exp_annotations:
              summary: "Cluster demo/shop lacks a replica."
              description: "Clients notice nothing while the primaries live. `tenure cluster show shop --tenant demo` says at `ReplicasReady` which one, and why."
              runbook: ops/docs/operate/alerts.md#redismissingreplica

  - name: RedisClusterFlapping
    interval: 1m
    input_series:
      - {series: 'tenure_epoch_changes_total{instance="data-2", tenant="demo", cluster="shop", shard="0001"}', values: '3x8 4x8 5x8 6x8 7x8 8x8 9x90'}
      # Five changes, and a restart of the node after many.
      - {series: 'tenure_epoch_changes_total{instance="data-2", tenant="demo", cluster="upgraded", shard="0001"}', values: '3x8 4x8 5x8 6x8 7x8 8x90'}
      - {series: 'tenure_epoch_changes_total{instance="data-2", tenant="demo", cluster="restarted", shard="0001"}', values: '57x20 stale 0 1x90'}
    alert_rule_test:
      - {eval_time: 53m, alertname: RedisClusterFlapping}
      - eval_time: 54m
        alertname: RedisClusterFlapping
        exp_alerts:
          - exp_labels: {severity: warning, tenant: demo, cluster: shop}
            exp_annotations:
              summary: "Cluster demo/shop is flapping: a shard changed its primary 6 times in an hour."
              description: "With each change, writes wait for some seconds. Look for stalls of the data nodes that lose the shard: `tenure event list --cluster shop --tenant demo`."
              runbook: ops/docs/operate/alerts.md#redisclusterflapping
      - {eval_time: 75m, alertname: RedisClusterFlapping}

  - name: RedisMissingBackup
    interval: 1m
    input_series:
      # Six and five hours before the test begins.
      - {series: 'tenure_cluster_snapshot_timestamp_seconds{instance="control-1", tenant="demo", cluster="shop"}', values: '-21600x80'}
      # A control plane that was started later counts from its start.
      - {series: 'tenure_cluster_snapshot_timestamp_seconds{instance="control-2", tenant="demo", cluster="shop"}', values: '_x30 1800x50'}
      - {series: 'tenure_cluster_snapshot_timestamp_seconds{instance="control-1", tenant="demo", cluster="fresh"}', values: '-18000x80'}
    alert_rule_test:
      - {eval_time: 1h5m, alertname: RedisMissingBackup}
      - eval_time: 1h10m
        alertname: RedisMissingBackup
        exp_alerts:
          - exp_labels: {severity: warning, tenant: demo, cluster: shop}
            exp_annotations:
              summary: "Cluster demo/shop has had writes outside of snapshots for 7h 10m 0s."
              description: "Nothing is lost, but the log retains these writes until it is full. `tenure cluster show shop --tenant demo` has the reason at `SnapshotsFresh`."
              runbook: ops/docs/operate/alerts.md#redismissingbackup

  - name: RedisCertificateExpires
    interval: 1m
    input_series:
      # In 20, 6 and 22 days.
      - {series: 'tenure_cluster_certificate_expires_at_seconds{instance="control-1", tenant="demo", cluster="shop"}', values: '1728000x20'}
      - {series: 'tenure_cluster_certificate_expires_at_seconds{instance="control-1", tenant="demo", cluster="soon"}', values: '518400x20'}
      - {series: 'tenure_cluster_certificate_expires_at_seconds{instance="control-1", tenant="demo", cluster="fresh"}', values: '1900800x20'}
    alert_rule_test:
      - {eval_time: 45s, alertname: RedisCertificateExpires}
      - eval_time: 10m
        alertname: RedisCertificateExpires
        exp_alerts:
          - exp_labels: {severity: warning, tenant: demo, cluster: shop}
            exp_annotations:
              summary: "The certificate of cluster demo/shop was not renewed, and expires in 19d 23h 50m 0s."
              description: "Once it has expired, clients refuse to connect. If you supply it, replace its files; otherwise the log of the control plane has the reason."
              runbook: ops/docs/operate/alerts.md#rediscertificateexpires
          - exp_labels: {severity: critical, tenant: demo, cluster: soon}
            exp_annotations:
              summary: "The certificate of cluster demo/soon expires in 5d 23h 50m 0s."
              description: "Once it has expired, clients refuse to connect. If you supply it, replace its files; otherwise the log of the control plane has the reason."
              runbook: ops/docs/operate/alerts.md#rediscertificateexpires

  - name: RedisPluginQuarantined
    interval: 15s
    input_series:
      - {series: 'tenure_plugin_quarantined{instance="data-1", tenant="demo", cluster="shop", plugin="ratelimit", version="1.0.2"}', values: '0x8 1x30'}
      - {series: 'tenure_plugin_quarantined{instance="data-2", tenant="demo", cluster="shop", plugin="ratelimit", version="1.0.2"}', values: '0x40'}
      # Released after two minutes.
      - {series: 'tenure_plugin_quarantined{instance="data-1", tenant="demo", cluster="shop", plugin="queue", version="1.0.0"}', values: '0x8 1x8 0x30'}
    alert_rule_test:
      - {eval_time: 7m, alertname: RedisPluginQuarantined}
      - eval_time: 8m
        alertname: RedisPluginQuarantined
        exp_alerts:
          - exp_labels: {severity: warning, tenant: demo, cluster: shop, plugin: ratelimit, version: 1.0.2}
            exp_annotations:
              summary: "Plugin ratelimit@1.0.2 of cluster demo/shop is in quarantine, because it failed too often."
              description: "Its commands return an error; all other commands work. Report it to its author, or attach the previous version."
              runbook: ops/docs/operate/alerts.md#redispluginquarantined

  - name: TenureLogCannotCommit
    interval: 15s
    input_series:
      - {series: 'tenure_raft_has_leader{instance="log-1", group="0"}', values: '1x8 0x20 1x10'}
      - {series: 'tenure_raft_has_leader{instance="log-2", group="0"}', values: '1x8 stale'}
      # One node of this group is disconnected, and the others elect a leader.
      - {series: 'tenure_raft_has_leader{instance="log-1", group="1"}', values: '1x8 0x40'}
      - {series: 'tenure_raft_has_leader{instance="log-2", group="1"}', values: '1x8 0 1x40'}
    alert_rule_test:
      - {eval_time: 3m, alertname: TenureLogCannotCommit}
      - eval_time: 3m15s
        alertname: TenureLogCannotCommit
        exp_alerts:
          - exp_labels: {severity: critical, group: "0"}
            exp_annotations:
              summary: "Log group 0 cannot commit: it has no leader with a majority."
              description: "Without the log, clusters answer everything with `-CLUSTERDOWN`; nothing is lost. Start the log nodes that are down: `tenure log show`."
              runbook: ops/docs/operate/alerts.md#tenurelogcannotcommit
      - {eval_time: 8m, alertname: TenureLogCannotCommit}

  - name: TenureLogCannotCommit when no log node answers
    interval: 15s
    input_series:
      - {series: 'up{component="log", instance="log-1"}', values: '1x8 0x20'}
      - {series: 'up{component="log", instance="log-2"}', values: '1x8 0x20'}
      - {series: 'tenure_raft_has_leader{instance="log-1", group="0"}', values: '1x8 stale'}
      - {series: 'tenure_raft_has_leader{instance="log-2", group="0"}', values: '1x8 stale'}
    alert_rule_test:
      - {eval_time: 3m, alertname: TenureLogCannotCommit}
      - eval_time: 3m15s
        alertname: TenureLogCannotCommit
        exp_alerts:
          - exp_labels: {severity: critical}
            exp_annotations:
              summary: "No log node responds to Prometheus."
              description: "Without the log, clusters answer everything with `-CLUSTERDOWN`; nothing is lost. Start the log nodes that are down: `tenure log show`."
              runbook: ops/docs/operate/alerts.md#tenurelogcannotcommit

  - name: TenureLogNodeDown
    interval: 15s
    input_series:
      - {series: 'up{component="log", instance="log-1", zone="a"}', values: '0x40'}
      # Runs, but is disconnected from one of its two groups.
      - {series: 'up{component="log", instance="log-2"}', values: '1x40'}
      - {series: 'tenure_raft_has_leader{component="log", instance="log-2", group="0"}', values: '1x40'}
      - {series: 'tenure_raft_has_leader{component="log", instance="log-2", group="1"}', values: '0x40'}
      # Takes four minutes to read its journal.
      - {series: 'up{component="log", instance="log-3"}', values: '0 1x40'}
      - {series: 'tenure_raft_has_leader{component="log", instance="log-3", group="0"}', values: '_x16 1x30'}
    alert_rule_test:
      - {eval_time: 4m45s, alertname: TenureLogNodeDown}
      - eval_time: 5m
        alertname: TenureLogNodeDown
        exp_alerts:
          - exp_labels: {severity: warning, instance: log-1, zone: a}
            exp_annotations:
              summary: "Log node log-1 is down."
              description: "Users notice nothing, but of three log nodes no other may fail now. `tenure log show` names the node. Start it; if it ends again, its log says why."
              runbook: ops/docs/operate/alerts.md#tenurelognodedown
          - exp_labels: {severity: warning, instance: log-2}
            exp_annotations:
              summary: "Log node log-2 is running, but takes no part in the log."
              description: "Users notice nothing, but of three log nodes no other may fail now. `tenure log show` names the node. Start it; if it ends again, its log says why."
              runbook: ops/docs/operate/alerts.md#tenurelognodedown

  - name: TenureLogNodeDown, when the others were restarted meanwhile
    interval: 15s
    input_series:
      - {series: 'up{component="log", instance="log-1"}', values: '1x40'}
      - {series: 'tenure_raft_has_leader{instance="log-1", group="0"}', values: '1x40'}
      - {series: 'tenure_raft_silent_voters{instance="log-1", group="0"}', values: '1x40'}
    alert_rule_test:
      - {eval_time: 4m45s, alertname: TenureLogNodeDown}
      - eval_time: 5m
        alertname: TenureLogNodeDown
        exp_alerts:
          - exp_labels: {severity: warning, group: "0"}
            exp_annotations:
              summary: "Log nodes of group 0 that do not respond to the others: 1."
              description: "Users notice nothing, but of three log nodes no other may fail now. `tenure log show` names the node. Start it; if it ends again, its log says why."
              runbook: ops/docs/operate/alerts.md#tenurelognodedown

  - name: TenureLogDamaged
    interval: 15s
    input_series:
      - {series: 'up{component="log", instance="log-1"}', values: '1x26 stale'}
      - {series: 'up{component="log", instance="log-2"}', values: '1x26 stale'}
      - {series: 'up{component="log", instance="log-3"}', values: '1x60'}
      - {series: 'tenure_log_damaged_reads_total{instance="log-1", group="0"}', values: '0x4 2x20 stale'}
      - {series: 'tenure_log_damaged_reads_total{instance="log-1", group="1"}', values: '0x4 1x20 stale'}
      # Is restarted at 3m, and its disk stays as it is.
      - {series: 'tenure_log_damaged_places{instance="log-2"}', values: '0x4 5x6 0x10 stale'}
      - {series: 'tenure_log_damaged_reads_total{instance="log-2", group="0"}', values: '0x30'}
      - {series: 'tenure_log_damaged_places{instance="log-3"}', values: '0x30'}
    alert_rule_test:
      - {eval_time: 1m, alertname: TenureLogDamaged}
      - eval_time: 5m
        alertname: TenureLogDamaged
        exp_alerts:
          - exp_labels: {severity: critical, instance: log-1}
            exp_annotations:
              summary: "The disk of log node log-1 has lost data: damage was found 3 times."
              description: "Users notice nothing, because the other log nodes have the data. Replace the node before another disk fails."
              runbook: ops/docs/operate/alerts.md#tenurelogdamaged
          - exp_labels: {severity: critical, instance: log-2}
            exp_annotations:
              summary: "The disk of log node log-2 has lost data: damage was found 5 times."
              description: "Users notice nothing, because the other log nodes have the data. Replace the node before another disk fails."
              runbook: ops/docs/operate/alerts.md#tenurelogdamaged
      # Both nodes were replaced.
      - {eval_time: 7m, alertname: TenureLogDamaged}

  - name: TenureLogDiskFull
    interval: 15s
    input_series:
      - {series: 'tenure_log_disk_used_bytes{instance="log-1"}', values: '500x60'}
      - {series: 'tenure_log_disk_limit_bytes{instance="log-1"}', values: '1000x60'}
      - {series: 'tenure_log_retained_bytes{instance="log-1", group="0"}', values: '200x60'}
      - {series: 'tenure_log_retained_bytes{instance="log-1", group="1"}', values: '150x60'}
      # Makes a group snapshot for five minutes, and has its file system full for 30 s.
      - {series: 'tenure_log_disk_used_bytes{instance="log-2"}', values: '700x20 400x40'}
      - {series: 'tenure_log_disk_limit_bytes{instance="log-2"}', values: '1000x60'}
      - {series: 'tenure_log_retained_bytes{instance="log-2", group="0"}', values: '200x60'}
      - {series: 'tenure_log_stalled{instance="log-2"}', values: '0x20 1x1 0x40'}
      - {series: 'tenure_log_disk_full{instance="log-3"}', values: '0x35 1x20'}
    alert_rule_test:
      - {eval_time: 9m45s, alertname: TenureLogDiskFull}
      - eval_time: 10m
        alertname: TenureLogDiskFull
        exp_alerts:
          - exp_labels: {severity: warning, instance: log-1}
            exp_annotations:
              summary: "The log on log-1 is nearly full: 85% of `cap_bytes` is used, and writes are refused at 87.5%."
              description: "Check that snapshots are made: only writes in snapshots can be removed. If they are, raise `cap_bytes`."
              runbook: ops/docs/operate/alerts.md#tenurelogdiskfull
          - exp_labels: {severity: critical, instance: log-3}
            exp_annotations:
              summary: "The disk of log node log-3 is full."
              description: "Without a majority of other disks, writes are refused. Enlarge the file system, or remove other files from it."
              runbook: ops/docs/operate/alerts.md#tenurelogdiskfull

  - name: TenureProbeFailing
    interval: 15s
    input_series:
      - {series: 'tenure_control_problems{instance="control-1", part="probes", reason="LogProbeFails", health="down"}', values: '3x10'}
      - {series: 'tenure_control_problems{instance="control-1", part="probes", reason="StoreDiffers", health="degraded"}', values: '1x10'}
      - {series: 'tenure_control_problems{instance="control-1", part="log", reason="LogDiskFull", health="down"}', values: '3x10'}
    alert_rule_test:
      - {eval_time: 15s, alertname: TenureProbeFailing}
      - eval_time: 2m
        alertname: TenureProbeFailing
        exp_alerts:
          - exp_labels: {severity: critical, reason: LogProbeFails}
            exp_annotations:
              summary: "Clients fail as the platform's own probes do: LogProbeFails."
              description: "`tenure status` names the nodes, the step that fails, and its error."
              runbook: ops/docs/operate/alerts.md#tenureprobefailing
          - exp_labels: {severity: warning, reason: StoreDiffers}
            exp_annotations:
              summary: "A part of the clients' path fails on some nodes: StoreDiffers."
              description: "`tenure status` names the nodes, the step that fails, and its error."
              runbook: ops/docs/operate/alerts.md#tenureprobefailing

  - name: TenureLogSlow
    interval: 15s
    input_series:
      - {series: 'tenure_control_problems{instance="control-1", part="log", reason="LogNodeBehind", health="degraded"}', values: '1x40'}
      - {series: 'tenure_control_problems{instance="control-1", part="log", reason="LogNodeSilent", health="degraded"}', values: '1x40'}
    alert_rule_test:
      - {eval_time: 9m45s, alertname: TenureLogSlow}
      - eval_time: 10m
        alertname: TenureLogSlow
        exp_alerts:
          - exp_labels: {severity: warning, reason: LogNodeBehind}
            exp_annotations:
              summary: "A log node answers, but too slowly: LogNodeBehind."
              description: "Writes are slow, or would be after the loss of another node. `tenure status` says more."
              runbook: ops/docs/operate/alerts.md#tenurelogslow

  - name: TenureTenantLogFull
    interval: 15s
    input_series:
      - {series: 'tenure_log_tenant_retained_limit_bytes{instance="log-1"}', values: '2147483648x40'}
      - {series: 'tenure_log_tenant_retained_limit_bytes{instance="log-2"}', values: '2147483648x40'}
      # Only both groups together are near the limit.
      - {series: 'tenure_log_tenant_retained_bytes{instance="log-1", group="0", tenant_id="7"}', values: '1073741824x40'}
      - {series: 'tenure_log_tenant_retained_bytes{instance="log-1", group="1", tenant_id="7"}', values: '1073741824x40'}
      - {series: 'tenure_log_tenant_retained_bytes{instance="log-2", group="0", tenant_id="7"}', values: '1073741824x40'}
      - {series: 'tenure_log_tenant_retained_bytes{instance="log-1", group="0", tenant_id="8"}', values: '1073741824x40'}
      # Two control planes name the tenant, and both die after seven minutes.
      - {series: 'tenure_tenant_info{instance="control-1", tenant="demo", tenant_id="7"}', values: '1x28 stale'}
      - {series: 'tenure_tenant_info{instance="control-2", tenant="demo", tenant_id="7"}', values: '1x28 stale'}
      - {series: 'tenure_tenant_info{instance="control-1", tenant="games", tenant_id="8"}', values: '1x28 stale'}
    alert_rule_test:
      - {eval_time: 4m45s, alertname: TenureTenantLogFull}
      - eval_time: 6m
        alertname: TenureTenantLogFull
        exp_alerts:
          - exp_labels: {severity: warning, tenant: demo, tenant_id: "7"}
            exp_annotations:
              summary: "Tenant demo has nearly filled its share of the log, with 2GiB."
              description: "Writes to its clusters will be refused with `-TRYAGAIN`; other tenants are not affected. `tenure cluster list` shows which of them lack snapshots: `SnapshotsFresh`."
              runbook: ops/docs/operate/alerts.md#tenuretenantlogfull
      - eval_time: 13m
        alertname: TenureTenantLogFull
        exp_alerts:
          - exp_labels: {severity: warning, tenant_id: "7"}
            exp_annotations:
              summary: "Tenant 7 has nearly filled its share of the log, with 2GiB."
              description: "Writes to its clusters will be refused with `-TRYAGAIN`; other tenants are not affected. `tenure cluster list` shows which of them lack snapshots: `SnapshotsFresh`."
              runbook: ops/docs/operate/alerts.md#tenuretenantlogfull

  - name: TenureDataNodeDown and TenureDataNodeBehind
    interval: 15s
    input_series:
      - {series: 'up{component="control", instance="control-1"}', values: '1x60 0x40'}
      - {series: 'up{component="data", instance="data-1", zone="a"}', values: '0x100'}
      - {series: 'up{component="data", instance="data-2", zone="b"}', values: '1x4 0x8 1x100'}
      - {series: 'tenure_control_session_up{component="data", instance="data-2", zone="b"}', values: '1x4 stale _x7 1x100'}
      - {series: 'tenure_control_session_up{component="data", instance="data-3"}', values: '0x100'}
      - {series: 'tenure_refusals{component="data", instance="data-3"}', values: '0x100'}
      - {series: 'tenure_control_session_up{component="data", instance="data-4"}', values: '1x100'}
      - {series: 'tenure_refusals{component="data", instance="data-4"}', values: '2x100'}
    alert_rule_test:
      - {eval_time: 4m45s, alertname: TenureDataNodeDown}
      - {eval_time: 4m45s, alertname: TenureDataNodeBehind}
      - eval_time: 6m
        alertname: TenureDataNodeDown
        exp_alerts:
          - exp_labels: {severity: warning, instance: data-1, zone: a}
            exp_annotations:
              summary: "Data node data-1 is down."
              description: "Other nodes have taken over its shards, where these have replicas. Start the node, or leave it down: its replicas are moved to other nodes."
              runbook: ops/docs/operate/alerts.md#tenuredatanodedown
      - eval_time: 6m
        alertname: TenureDataNodeBehind
        exp_alerts:
          - exp_labels: {severity: warning, instance: data-3}
            exp_annotations:
              summary: "Data node data-3 cannot reach the control plane."
              description: "The node serves what it has, but clusters may lack replicas. Its log says why."
              runbook: ops/docs/operate/alerts.md#tenuredatanodebehind
          - exp_labels: {severity: warning, instance: data-4}
            exp_annotations:
              summary: "Data node data-4 refuses a part of its desired state."
              description: "The node serves what it has, but clusters may lack replicas. Its log says why."
              runbook: ops/docs/operate/alerts.md#tenuredatanodebehind
      # While the control plane is down, another alert fires instead.
      - eval_time: 20m
        alertname: TenureDataNodeBehind
        exp_alerts:
          - exp_labels: {severity: warning, instance: data-4}
            exp_annotations:
              summary: "Data node data-4 refuses a part of its desired state."
              description: "The node serves what it has, but clusters may lack replicas. Its log says why."
              runbook: ops/docs/operate/alerts.md#tenuredatanodebehind

  - name: TenureShardBroken
    interval: 15s
    input_series:
      - {series: 'tenure_standing{instance="data-1", tenant="demo", cluster="shop", shard="0001", standing="broken"}', values: '1x20'}
      - {series: 'tenure_standing{instance="data-1", tenant="games", cluster="shop", shard="0001", standing="broken"}', values: '1x20'}
      - {series: 'tenure_standing{instance="data-2", tenant="games", cluster="shop", shard="0001", standing="broken"}', values: '0x20'}
      - {series: 'tenure_standing{instance="data-2", tenant="games", cluster="shop", shard="0001", standing="replica"}', values: '1x20'}
    alert_rule_test:
      - {eval_time: 45s, alertname: TenureShardBroken}
      - eval_time: 1m
        alertname: TenureShardBroken
        exp_alerts:
          - exp_labels: {severity: critical, instance: data-1}
            exp_annotations:
              summary: "Broken shards on data node data-1: 2."
              description: "The node cannot load them: their data contradicts the log, or a snapshot is missing. Other nodes serve them if possible. The reason is in the log of this node."
              runbook: ops/docs/operate/alerts.md#tenureshardbroken

  - name: TenureLeasesLate
    interval: 15s
    input_series:
      - {series: 'tenure_lease_remaining_seconds{instance="data-1", tenant="demo", cluster="shop", shard="0001"}', values: '0.3x40'}
      - {series: 'tenure_lease_length_seconds{instance="data-1", tenant="demo", cluster="shop", shard="0001"}', values: '1.2x40'}
      # A stall of 30 s.
      - {series: 'tenure_lease_remaining_seconds{instance="data-2", tenant="demo", cluster="shop", shard="0002"}', values: '1.1x10 0x1 1.1x40'}
      - {series: 'tenure_lease_length_seconds{instance="data-2", tenant="demo", cluster="shop", shard="0002"}', values: '1.2x60'}
    alert_rule_test:
      - {eval_time: 1m45s, alertname: TenureLeasesLate}
      - eval_time: 3m30s
        alertname: TenureLeasesLate
        exp_alerts:
          - exp_labels: {severity: warning, instance: data-1}
            exp_annotations:
              summary: "Leases of data node data-1 are renewed late: 25% of their length is left on average."
              description: "At 0% the node answers `-CLUSTERDOWN`. The log is slow, or the network between the node and the log nodes is."
              runbook: ops/docs/operate/alerts.md#tenureleaseslate

  - name: TenureScriptCompilerFailing
    interval: 15s
    input_series:
      - {series: 'tenure_script_compilations_total{instance="data-1", result="unavailable"}', values: '0+1x40'}
      # One process was killed, and a tenant crashes many.
      - {series: 'tenure_script_compilations_total{instance="data-2", result="unavailable"}', values: '0x4 1x36'}
      - {series: 'tenure_script_compilations_total{instance="data-2", result="too-complex"}', values: '0+9x40'}
    alert_rule_test:
      - {eval_time: 4m, alertname: TenureScriptCompilerFailing}
      - eval_time: 7m
        alertname: TenureScriptCompilerFailing
        exp_alerts:
          - exp_labels: {severity: warning, instance: data-1}
            exp_annotations:
              summary: "Data node data-1 cannot run the compiler of scripts."
              description: "New scripts and functions get `-TRYAGAIN` there; cached ones work. The log of the node has the reason."
              runbook: ops/docs/operate/alerts.md#tenurescriptcompilerfailing

  - name: TenureTenantThreadStuck
    interval: 15s
    input_series:
      - {series: 'tenure_workers_stuck{instance="data-1", tenant="red"}', values: '0 1x20'}
      # One slow command, twice.
      - {series: 'tenure_workers_stuck{instance="data-1", tenant="blue"}', values: '0 1 1 0 0 1 1 0x14'}
    alert_rule_test:
      - {eval_time: 30s, alertname: TenureTenantThreadStuck}
      - eval_time: 2m
        alertname: TenureTenantThreadStuck
        exp_alerts:
          - exp_labels: {severity: warning, instance: data-1, tenant: red}
            exp_annotations:
              summary: "A thread of tenant red on data node data-1 does not answer."
              description: "Its shards there are down, or have failed over. Other tenants are served. The node starts the tenant again after a minute."
              runbook: ops/docs/operate/alerts.md#tenuretenantthreadstuck

  - name: TenureTenantRestarted
    interval: 1m
    input_series:
      - {series: 'tenure_tenant_restarts_total{reason="memory", instance="data-1", tenant="red"}', values: '0 0 1x20'}
      - {series: 'tenure_tenant_restarts_total{reason="memory", instance="data-1", tenant="blue"}', values: '0x22'}
    alert_rule_test:
      - {eval_time: 1m, alertname: TenureTenantRestarted}
      - eval_time: 3m
        alertname: TenureTenantRestarted
        exp_alerts:
          - exp_labels: {severity: warning, instance: data-1, tenant: red, reason: memory}
            exp_annotations:
              summary: "Data node data-1 has started the process of tenant red again: memory."
              description: "Its clients had to connect again; no acknowledged write is lost. Other tenants noticed nothing."
              runbook: ops/docs/operate/alerts.md#tenuretenantrestarted
      - {eval_time: 20m, alertname: TenureTenantRestarted}

  - name: TenureTenantNearQuota
    interval: 15s
    input_series:
      - {series: 'tenure_tenant_quota{instance="control-1", tenant="red", quota="clusters_max"}', values: '10x60'}
      - {series: 'tenure_tenant_quota_used{instance="control-1", tenant="red", quota="clusters_max"}', values: '8x60'}
      - {series: 'tenure_tenant_quota{instance="control-1", tenant="red", quota="plugins_max"}', values: '100x60'}
      - {series: 'tenure_tenant_quota_used{instance="control-1", tenant="red", quota="plugins_max"}', values: '79x60'}
    alert_rule_test:
      - {eval_time: 4m, alertname: TenureTenantNearQuota}
      - eval_time: 7m
        alertname: TenureTenantNearQuota
        exp_alerts:
          - exp_labels: {severity: warning, tenant: red, quota: clusters_max}
            exp_annotations:
              summary: "Tenant red uses 80% of its quota clusters_max."
              description: "At 100% it is slowed down or refused; other tenants are not affected. `tenure tenant show red` lists its quotas."
              runbook: ops/docs/operate/alerts.md#tenuretenantnearquota

  - name: TenureControlPlaneDown
    interval: 15s
    input_series:
      # One control plane of two is enough. From 2m15s on there is none; from 5m on its database fails.
      - {series: 'up{component="control", instance="control-1"}', values: '0x100'}
      - {series: 'up{component="control", instance="control-2"}', values: '1x8 0x10 1x80'}
      - {series: 'tenure_control_reconcile_failures_total{instance="control-2", reconciler="read"}', values: '0 1x7 stale _x10 0+15x20 300x60'}
    alert_rule_test:
      - {eval_time: 3m, alertname: TenureControlPlaneDown}
      - eval_time: 3m15s
        alertname: TenureControlPlaneDown
        exp_alerts:
          - exp_labels: {severity: critical}
            exp_annotations:
              summary: "The control plane is down."
              description: "Clients of clusters notice nothing. Clusters cannot be created or changed, and lost replicas are not replaced. Start the control plane, or look at its disk."
              runbook: ops/docs/operate/alerts.md#tenurecontrolplanedown
      - eval_time: 8m
        alertname: TenureControlPlaneDown
        exp_alerts:
          - exp_labels: {severity: critical}
            exp_annotations:
              summary: "The control plane does not work: its database fails."
              description: "Clients of clusters notice nothing. Clusters cannot be created or changed, and lost replicas are not replaced. Start the control plane, or look at its disk."
              runbook: ops/docs/operate/alerts.md#tenurecontrolplanedown
      - {eval_time: 15m, alertname: TenureControlPlaneDown}

  - name: TenureDatabaseBehind
    interval: 15s
    input_series:
      - {series: 'tenure_control_database_behind{instance="control"}', values: '0x3 1x40'}
    alert_rule_test:
      - {eval_time: 5m, alertname: TenureDatabaseBehind}
      - eval_time: 7m
        alertname: TenureDatabaseBehind
        exp_alerts:
          - exp_labels: {severity: critical}
            exp_annotations:
              summary: "The control plane changes nothing: its database is an older copy, or its recovery waits."
              description: "Clusters serve, but cannot be changed, and lost replicas are not replaced. `tenure event list` says what is missing."
              runbook: ops/docs/operate/alerts.md#tenuredatabasebehind

  - name: TenureBackupLate
    interval: 15s
    input_series:
      - {series: 'tenure_control_backup_lag_seconds{instance="control"}', values: '0+15x60'}
    alert_rule_test:
      - {eval_time: 10m, alertname: TenureBackupLate}
      - eval_time: 11m
        alertname: TenureBackupLate
        exp_alerts:
          - exp_labels: {severity: warning}
            exp_annotations:
              summary: "Changes of the control plane have not been backed up for ten minutes."
              description: "If its machine is lost now, new API keys and revocations are lost. Its log says why backups fail."
              runbook: ops/docs/operate/alerts.md#tenurebackuplate

  - name: TenureControlPlaneDown, and not the log, when Prometheus starts during the outage
    interval: 15s
    input_series:
      - {series: 'up{job="node"}', values: '1x20'}
    alert_rule_test:
      - {eval_time: 5m, alertname: TenureLogCannotCommit}
      - eval_time: 5m
        alertname: TenureControlPlaneDown
        exp_alerts:
          - exp_labels: {severity: critical}
            exp_annotations:
              summary: "The control plane is down."
              description: "Clients of clusters notice nothing. Clusters cannot be created or changed, and lost replicas are not replaced. Start the control plane, or look at its disk."
              runbook: ops/docs/operate/alerts.md#tenurecontrolplanedown

  - name: TenureNoSnapshotter, as none runs
    interval: 15s
    input_series:
      - {series: 'tenure_control_snapshotters{instance="control-1"}', values: '1x8 0x60'}
      - {series: 'tenure_snapshot_works{instance="snapshot-1"}', values: '1x8 stale'}
    alert_rule_test:
      - {eval_time: 12m, alertname: TenureNoSnapshotter}
      - eval_time: 13m
        alertname: TenureNoSnapshotter
        exp_alerts:
          - exp_labels: {severity: warning}
            exp_annotations:
              summary: "No snapshotter is working."
              description: "The log retains all writes, and refuses new ones when it is full. Start a snapshotter, or find the cause in its log."
              runbook: ops/docs/operate/alerts.md#tenurenosnapshotter

  - name: TenureNoSnapshotter, as the control plane refuses all of them
    interval: 15s
    input_series:
      - {series: 'tenure_control_snapshotters{instance="control-1"}', values: '2x60'}
      - {series: 'tenure_snapshot_works{instance="snapshot-1"}', values: '0x60'}
      - {series: 'tenure_snapshot_works{instance="snapshot-2"}', values: '0x60'}
    alert_rule_test:
      - eval_time: 10m
        alertname: TenureNoSnapshotter
        exp_alerts:
          - exp_labels: {severity: warning}
            exp_annotations:
              summary: "No snapshotter is working."
              description: "The log retains all writes, and refuses new ones when it is full. Start a snapshotter, or find the cause in its log."
              runbook: ops/docs/operate/alerts.md#tenurenosnapshotter

  - name: TenureSnapshotsFailing
    interval: 1m
    input_series:
      # The object store was unavailable for ten minutes; later, two shards are too large.
      - {series: 'tenure_control_snapshots_failing{instance="control-1"}', values: '0 9x10 0x10 2x40'}
    alert_rule_test:
      - {eval_time: 50m, alertname: TenureSnapshotsFailing}
      - eval_time: 55m
        alertname: TenureSnapshotsFailing
        exp_alerts:
          - exp_labels: {severity: warning}
            exp_annotations:
              summary: "Shards whose snapshots fail: 2."
              description: "The log retains the writes of these shards, and refuses new ones when it is full. `tenure event list` shows the clusters and the reason."
              runbook: ops/docs/operate/alerts.md#tenuresnapshotsfailing

  - name: TenureCertificateExpires
    interval: 1m
    input_series:
      # In 29 and 31 days. The third one expires after ten minutes, and is scraped no more.
      - {series: 'tenure_certificate_expires_at_seconds{instance="log-1", zone="a"}', values: '2505600x20'}
      - {series: 'tenure_certificate_expires_at_seconds{instance="log-2", zone="b"}', values: '2678400x20'}
      - {series: 'tenure_certificate_expires_at_seconds{instance="log-3", zone="c"}', values: '600x10 stale'}
      # Was replaced.
      - {series: 'tenure_certificate_expires_at_seconds{instance="log-4"}', values: '600x4 stale'}
      - {series: 'up{instance="log-1"}', values: '1x20'}
      - {series: 'up{instance="log-2"}', values: '1x20'}
      - {series: 'up{instance="log-3"}', values: '1x10 0x10'}
      - {series: 'up{instance="log-4"}', values: '1x4 stale'}
      - {series: 'up{instance="data-1"}', values: '1x20'}
      # Has renewed its certificate.
      - {series: 'tenure_certificate_expires_at_seconds{instance="data-1"}', values: '600x4 31536000x20'}
    alert_rule_test:
      - {eval_time: 45s, alertname: TenureCertificateExpires}
      - eval_time: 20m
        alertname: TenureCertificateExpires
        exp_alerts:
          - exp_labels: {severity: warning, instance: log-1, zone: a}
            exp_annotations:
              summary: "The certificate of log-1 expires in 28d 23h 40m 0s."
              description: "Once it has expired, all other processes refuse this one. It gets a new one as soon as it reaches a control plane: its log has the reason why it does not."
              runbook: ops/docs/operate/alerts.md#tenurecertificateexpires
          - exp_labels: {severity: critical, instance: log-3, zone: c}
            exp_annotations:
              summary: "The certificate of log-3 has expired."
              description: "Once it has expired, all other processes refuse this one. It gets a new one as soon as it reaches a control plane: its log has the reason why it does not."
              runbook: ops/docs/operate/alerts.md#tenurecertificateexpires

  - name: TenureNoRoom
    interval: 1m
    input_series:
      - {series: 'tenure_control_largest_new_shard_bytes{instance="control-1"}', values: '2147483648x20 536870912x20'}
      - {series: 'redis_memory_max_bytes{component="data", instance="data-1", tenant="demo", cluster="shop", shard="0001"}', values: '1073741824x40'}
      - {series: 'redis_memory_max_bytes{component="data", instance="data-1", tenant="demo", cluster="shop", shard="0002"}', values: '1073741824x40'}
      - {series: 'redis_memory_max_bytes{component="data", instance="data-1", tenant="demo", cluster="large", shard="0001"}', values: '9e9x40'}
    alert_rule_test:
      - {eval_time: 35m, alertname: TenureNoRoom}
      - eval_time: 37m
        alertname: TenureNoRoom
        exp_alerts:
          - exp_labels: {severity: warning}
            exp_annotations:
              summary: "There is not enough memory for a new shard of median size: the largest possible shard has 512MiB."
              description: "New clusters are refused, and replicas of a lost data node may find no other node. Add data nodes."
              runbook: ops/docs/operate/alerts.md#tenurenoroom

  - name: TenureFewPorts
    interval: 1m
    input_series:
      - {series: 'tenure_control_ports{instance="control-1", pool="data-1", state="used"}', values: '50x20'}
      - {series: 'tenure_control_ports{instance="control-1", pool="data-1", state="resting"}', values: '41x20'}
      - {series: 'tenure_control_ports{instance="control-1", pool="data-1", state="free"}', values: '9x20'}
      - {series: 'tenure_control_ports{instance="control-1", pool="data-2", state="used"}', values: '50x20'}
      - {series: 'tenure_control_ports{instance="control-1", pool="data-2", state="resting"}', values: '40x20'}
      - {series: 'tenure_control_ports{instance="control-1", pool="data-2", state="free"}', values: '10x20'}
      - {series: 'tenure_control_ports{instance="control-1", pool="clients", state="used"}', values: '100x20'}
      - {series: 'tenure_control_ports{instance="control-1", pool="clients", state="resting"}', values: '0x20'}
      - {series: 'tenure_control_ports{instance="control-1", pool="clients", state="free"}', values: '0x20'}
    alert_rule_test:
      - {eval_time: 14m, alertname: TenureFewPorts}
      - eval_time: 16m
        alertname: TenureFewPorts
        exp_alerts:
          - exp_labels: {severity: warning, pool: data-1}
            exp_annotations:
              summary: "Only 9 ports of data-1 are free."
              description: "Soon new clusters and replicas may find no port. Add ports, or free resting ones: `tenure port list` shows them."
              runbook: ops/docs/operate/alerts.md#tenurefewports

  - name: TenureVersionsDiffer
    interval: 5m
    input_series:
      # data-1 misses a scrape.
      - {series: 'tenure_build_info{instance="data-1", version="1.0.0"}', values: '1x40 stale 1x60'}
      - {series: 'tenure_build_info{instance="data-2", version="1.1.0"}', values: '1x100'}
    alert_rule_test:
      - {eval_time: 5h45m, alertname: TenureVersionsDiffer}
      - eval_time: 6h
        alertname: TenureVersionsDiffer
        exp_alerts:
          - exp_labels: {severity: warning}
            exp_annotations:
              summary: "Processes of 2 versions of Tenure have been running for six hours."
              description: "Users notice nothing, but an upgrade was not finished. Upgrade the other processes."
              runbook: ops/docs/operate/alerts.md#tenureversionsdiffer

  - name: TenureTooManyOpenFiles
    interval: 15s
    input_series:
      - {series: 'process_open_fds{component="data", instance="data-1"}', values: '900x40'}
      - {series: 'process_max_fds{component="data", instance="data-1"}', values: '1000x40'}
      - {series: 'process_open_fds{component="data", instance="data-2"}', values: '700x40'}
      - {series: 'process_max_fds{component="data", instance="data-2"}', values: '1000x40'}
      # Not a process of Tenure.
      - {series: 'process_open_fds{instance="prometheus"}', values: '900x40'}
      - {series: 'process_max_fds{instance="prometheus"}', values: '1000x40'}
    alert_rule_test:
      - {eval_time: 4m45s, alertname: TenureTooManyOpenFiles}
      - eval_time: 5m
        alertname: TenureTooManyOpenFiles
        exp_alerts:
          - exp_labels: {severity: warning, instance: data-1}
            exp_annotations:
              summary: "data-1 has nearly reached its limit of open files: 90% are in use."
              description: "At the limit the process takes no more connections. Raise the limit of open files and restart the process."
              runbook: ops/docs/operate/alerts.md#tenuretoomanyopenfiles
