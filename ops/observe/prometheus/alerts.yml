# Alert rules of a Tenure platform, for Prometheus.
# ops/docs/operate/alerts.md says what to do about each alert. `promtool test rules alerts.test.yml` tests them.
#
# severity: critical   page somebody: users see it now, or data is at risk
#           warning    look at it today
#
# An alert about a cluster has the labels `tenant` and `cluster`. An alert about a process has `instance`, and `zone` where it is known.
# Every expression aggregates to these labels: then a restarted process or a second control plane causes no matching errors.
#
# `for: 1m` outlasts a failover of a few seconds and a missed scrape. `interval: 15s` makes such an alert fire in time,
# whatever `evaluation_interval` is.

groups:
  # Names known from redis-mixin and awesome-prometheus-alerts keep their meaning. `component="data"` leaves out other Redis
  # servers that the same Prometheus scrapes.
  - name: clusters
    interval: 15s
    rules:
      # The control plane knows all shards. While it is down, use the metrics of the data nodes.
      - alert: RedisDown
        expr: |
          max by (tenant, cluster) (tenure_cluster_condition{condition="Available"}) == 0
          or (
            min by (tenant, cluster) (max by (tenant, cluster, shard) (tenure_standing{standing=~"primary|asleep"})) == 0
            unless on () tenure_control_clusters
          )
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "Cluster {{ $labels.tenant }}/{{ $labels.cluster }} is down: a shard has no working primary."
          description: "Clients get no replies for the keys of this shard. Find it with `tenure cluster show {{ $labels.cluster }} --tenant {{ $labels.tenant }}`."
          runbook: ops/docs/operate/alerts.md#redisdown

      # One refused write is visible for less than two minutes, and does not fire.
      - alert: RedisOutOfMemory
        expr: sum by (tenant, cluster) (increase(redis_errors_total{component="data", err="OOM"}[2m])) > 0
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: 'Cluster {{ $labels.tenant }}/{{ $labels.cluster }} is out of memory: {{ printf "%.0f" $value }} writes were refused in 2 minutes.'
          description: "Writes are answered with `-OOM`, reads go on. Delete keys, or move to a cluster with more memory."
          runbook: ops/docs/operate/alerts.md#redisoutofmemory

      # A cluster that evicts keys is meant to be full.
      - alert: RedisOutOfMemory
        expr: |
          max by (tenant, cluster) (
            redis_memory_used_bytes{component="data"} / redis_memory_max_bytes
            and on (instance, tenant, cluster, shard) redis_instance_info{maxmemory_policy="noeviction"}
          ) > 0.9
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "Cluster {{ $labels.tenant }}/{{ $labels.cluster }} is nearly out of memory: a shard uses {{ humanizePercentage $value }} of its limit."
          description: "The cluster evicts no keys, so writes will be refused with `-OOM`. Delete keys, or move to a cluster with more memory."
          runbook: ops/docs/operate/alerts.md#redisoutofmemory

      - alert: RedisWritesRefused
        expr: sum by (tenant, cluster) (increase(redis_errors_total{component="data", err="TRYAGAIN"}[2m])) > 0
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: 'The log has no free space for cluster {{ $labels.tenant }}/{{ $labels.cluster }}: {{ printf "%.0f" $value }} writes were refused in 2 minutes.'
          description: "Writes are answered with `-TRYAGAIN`, reads go on. See whether snapshots are made: `tenure cluster show {{ $labels.cluster }} --tenant {{ $labels.tenant }}`, condition `SnapshotsFresh`."
          runbook: ops/docs/operate/alerts.md#rediswritesrefused

      - alert: RedisRejectedConnections
        expr: sum by (tenant, cluster) (increase(redis_rejected_connections_total{component="data"}[2m])) > 0
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: 'Cluster {{ $labels.tenant }}/{{ $labels.cluster }} rejected {{ printf "%.0f" $value }} connections in 2 minutes.'
          description: "Some clients cannot connect: there are as many connections as allowed. Find the client that opens so many with `CLIENT LIST`."
          runbook: ops/docs/operate/alerts.md#redisrejectedconnections

      - alert: RedisTooManyConnections
        expr: max by (tenant, cluster) (redis_connected_clients{component="data"} / redis_config_maxclients) > 0.9
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "Cluster {{ $labels.tenant }}/{{ $labels.cluster }} has too many connections: {{ humanizePercentage $value }} of a shard's limit."
          description: "Connections over the limit will be rejected. Find the client that opens so many with `CLIENT LIST`."
          runbook: ops/docs/operate/alerts.md#redistoomanyconnections

      - alert: RedisMissingReplica
        expr: max by (tenant, cluster) (tenure_cluster_condition{condition="ReplicasReady"}) == 0
        for: 30m
        labels:
          severity: warning
        annotations:
          summary: "Cluster {{ $labels.tenant }}/{{ $labels.cluster }} lacks a replica."
          description: "Clients notice nothing while the primaries live. `tenure cluster show {{ $labels.cluster }} --tenant {{ $labels.tenant }}` says at `ReplicasReady` which one, and why."
          runbook: ops/docs/operate/alerts.md#redismissingreplica

      - alert: RedisPubSubBroken
        # Nobody can publish on a replica that is missing.
        expr: >-
          max by (tenant, cluster) (tenure_pubsub_broken_links) > 0
          unless on (tenant, cluster) tenure_cluster_condition{condition="ReplicasReady"} == 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "Subscribers of cluster {{ $labels.tenant }}/{{ $labels.cluster }} miss the messages of another node."
          description: "Two of its data nodes cannot connect to each other. The log of the node with the subscribers has the cause."
          runbook: ops/docs/operate/alerts.md#redispubsubbroken

      # An upgrade changes the primary at most once per node of the shard. `increase` extrapolates: it may return a little more than was counted, never less.
      - alert: RedisClusterFlapping
        expr: max by (tenant, cluster) (increase(tenure_epoch_changes_total[1h])) >= 6
        labels:
          severity: warning
        annotations:
          summary: 'Cluster {{ $labels.tenant }}/{{ $labels.cluster }} is flapping: a shard changed its primary {{ printf "%.0f" $value }} times in an hour.'
          description: "With each change, writes wait for some seconds. Look for stalls of the data nodes that lose the shard: `tenure event list --cluster {{ $labels.cluster }} --tenant {{ $labels.tenant }}`."
          runbook: ops/docs/operate/alerts.md#redisclusterflapping

      # The snapshotter makes a snapshot after at most six hours. With several control planes, use the smallest value, because a restarted one counts from its start.
      - alert: RedisMissingBackup
        expr: time() - min by (tenant, cluster) (tenure_cluster_snapshot_timestamp_seconds) > 7 * 3600
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "Cluster {{ $labels.tenant }}/{{ $labels.cluster }} has had writes outside of snapshots for {{ humanizeDuration $value }}."
          description: "Nothing is lost, but the log retains these writes until it is full. `tenure cluster show {{ $labels.cluster }} --tenant {{ $labels.tenant }}` has the reason at `SnapshotsFresh`."
          runbook: ops/docs/operate/alerts.md#redismissingbackup

      # The control plane renews its certificates 60 days before they expire, and ACME clients renew theirs 30 days before.
      - alert: RedisCertificateExpires
        expr: min by (tenant, cluster) (tenure_cluster_certificate_expires_at_seconds) - time() < 21 * 86400 >= 7 * 86400
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "The certificate of cluster {{ $labels.tenant }}/{{ $labels.cluster }} was not renewed, and expires in {{ humanizeDuration $value }}."
          description: "Once it has expired, clients refuse to connect. If you supply it, replace its files; otherwise the log of the control plane has the reason."
          runbook: ops/docs/operate/alerts.md#rediscertificateexpires

      - alert: RedisCertificateExpires
        expr: min by (tenant, cluster) (tenure_cluster_certificate_expires_at_seconds) - time() < 7 * 86400
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "The certificate of cluster {{ $labels.tenant }}/{{ $labels.cluster }} {{ if gt $value 0.0 }}expires in {{ humanizeDuration $value }}{{ else }}has expired{{ end }}."
          description: "Once it has expired, clients refuse to connect. If you supply it, replace its files; otherwise the log of the control plane has the reason."
          runbook: ops/docs/operate/alerts.md#rediscertificateexpires

      # The first quarantine lasts a minute, and each further one twice as long, so a plugin that keeps failing triggers this alert.
      - alert: RedisPluginQuarantined
        expr: max by (tenant, cluster, plugin, version) (tenure_plugin_quarantined) == 1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "Plugin {{ $labels.plugin }}@{{ $labels.version }} of cluster {{ $labels.tenant }}/{{ $labels.cluster }} is in quarantine, because it failed too often."
          description: "Its commands return an error; all other commands work. Report it to its author, or attach the previous version."
          runbook: ops/docs/operate/alerts.md#redispluginquarantined

  - name: log
    interval: 15s
    rules:
      # A log node that lost contact to a majority reports 0. If no log node responds to Prometheus, there is no series at all. If
      # Prometheus knows no log node, the control plane is down instead.
      - alert: TenureLogCannotCommit
        expr: |
          max by (group) (tenure_raft_has_leader) == 0
          or (absent(tenure_raft_has_leader) and on () up{component="log"})
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ with $labels.group }}Log group {{ . }} cannot commit: it has no leader with a majority.{{ else }}No log node responds to Prometheus.{{ end }}"
          description: "Without the log, clusters answer everything with `-CLUSTERDOWN`; nothing is lost. Start the log nodes that are down: `tenure log show`."
          runbook: ops/docs/operate/alerts.md#tenurelogcannotcommit

      # The first part also finds a node that runs but is disconnected, and a node that exits at each start because its disk is damaged.
      # The second part finds a node that Prometheus does not know, because it was down when the others were restarted. Five minutes
      # leave time for a start, in which a node reads its whole journal.
      - alert: TenureLogNodeDown
        expr: |
          (
            max by (instance, zone) (up{component="log"})
            unless on (instance) (min by (instance) (tenure_raft_has_leader) == 1)
          )
          or (
            max by (group) (tenure_raft_silent_voters) > 0
            unless on () (max by (instance) (up{component="log"}) == 0)
          )
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ if $labels.group }}Log nodes of group {{ $labels.group }} that do not respond to the others: {{ $value }}{{ else }}Log node {{ $labels.instance }} is {{ if eq $value 0.0 }}down{{ else }}running, but takes no part in the log{{ end }}{{ end }}."
          description: "Users notice nothing, but of three log nodes no other may fail now. `tenure log show` names the node. Start it; if it ends again, its log says why."
          runbook: ops/docs/operate/alerts.md#tenurelognodedown

      # Each damaged record has lost one of its copies. The counters restart at 0 with the node, but the damage remains. Only replacing
      # the node ends the alert.
      - alert: TenureLogDamaged
        expr: |
          (
            sum by (instance, zone) (max_over_time(tenure_log_damaged_reads_total[14d])) > 0
            or max by (instance, zone) (max_over_time(tenure_log_damaged_places[14d])) > 0
          ) and on (instance) up{component="log"}
        labels:
          severity: critical
        annotations:
          summary: "The disk of log node {{ $labels.instance }} has lost data: damage was found {{ $value }} times."
          description: "Users notice nothing, because the other log nodes have the data. Replace the node before another disk fails."
          runbook: ops/docs/operate/alerts.md#tenurelogdamaged

      # Writes are refused at seven eighths. No forecast: the journal grows and shrinks in steps.
      - alert: TenureLogDiskFull
        expr: |
          (
            max by (instance, zone) (tenure_log_disk_used_bytes)
            + sum by (instance, zone) (tenure_log_retained_bytes)
          ) / max by (instance, zone) (tenure_log_disk_limit_bytes) > 0.8
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "The log on {{ $labels.instance }} is nearly full: {{ humanizePercentage $value }} of `cap_bytes` is used, and writes are refused at 87.5%."
          description: "Check that snapshots are made: only writes in snapshots can be removed. If they are, raise `cap_bytes`."
          runbook: ops/docs/operate/alerts.md#tenurelogdiskfull

      - alert: TenureLogDiskFull
        expr: max by (instance, zone) (tenure_log_disk_full or tenure_log_stalled) == 1
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "The disk of log node {{ $labels.instance }} is full."
          description: "Without a majority of other disks, writes are refused. Enlarge the file system, or remove other files from it."
          runbook: ops/docs/operate/alerts.md#tenurelogdiskfull

      # Compared on each log node, because each counts what is on its own disk. The last part adds the tenant's name. While
      # the control plane is down, only its number is known.
      - alert: TenureTenantLogFull
        expr: |
          max by (tenant_id) (
            sum by (instance, tenant_id) (tenure_log_tenant_retained_bytes)
            > on (instance) group_left () 0.8 * max by (instance) (tenure_log_tenant_retained_limit_bytes)
          )
          * on (tenant_id) group_left (tenant) (
            max by (tenant_id, tenant) (tenure_tenant_info)
            or on (tenant_id) group by (tenant_id) (tenure_log_tenant_retained_bytes)
          )
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "Tenant {{ or $labels.tenant $labels.tenant_id }} has nearly filled its share of the log, with {{ humanize1024 $value }}B."
          description: "Writes to its clusters will be refused with `-TRYAGAIN`; other tenants are not affected. `tenure cluster list` shows which of them lack snapshots: `SnapshotsFresh`."
          runbook: ops/docs/operate/alerts.md#tenuretenantlogfull

      - alert: TenureProbeFailing
        expr: max by (reason) (tenure_control_problems{part="probes", health="down"}) > 0
        for: 30s
        labels:
          severity: critical
        annotations:
          summary: "Clients fail as the platform's own probes do: {{ $labels.reason }}."
          description: "`tenure status` names the nodes, the step that fails, and its error."
          runbook: ops/docs/operate/alerts.md#tenureprobefailing

      - alert: TenureProbeFailing
        expr: max by (reason) (tenure_control_problems{part="probes", health="degraded"}) > 0
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "A part of the clients' path fails on some nodes: {{ $labels.reason }}."
          description: "`tenure status` names the nodes, the step that fails, and its error."
          runbook: ops/docs/operate/alerts.md#tenureprobefailing

      - alert: TenureLogSlow
        expr: max by (reason) (tenure_control_problems{reason=~"LogNodeBehind|LogNodesFarApart"}) > 0
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "A log node answers, but too slowly: {{ $labels.reason }}."
          description: "Writes are slow, or would be after the loss of another node. `tenure status` says more."
          runbook: ops/docs/operate/alerts.md#tenurelogslow

  - name: processes
    interval: 15s
    rules:
      - alert: TenureDataNodeDown
        expr: max by (instance, zone) (up{component="data"}) == 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "Data node {{ $labels.instance }} is down."
          description: "Other nodes have taken over its shards, where these have replicas. Start the node, or leave it down: its replicas are moved to other nodes."
          runbook: ops/docs/operate/alerts.md#tenuredatanodedown

      # A replica that a node should host but refuses has no series of its own, so this alert is the only sign of it.
      - alert: TenureDataNodeBehind
        expr: |
          max by (instance, zone) (tenure_refusals) > 0
          or (
            max by (instance, zone) (tenure_control_session_up) == 0
            and on () max(up{component="control"}) == 1
          )
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "Data node {{ $labels.instance }} {{ if gt $value 0.0 }}refuses a part of its desired state{{ else }}cannot reach the control plane{{ end }}."
          description: "The node serves what it has, but clusters may lack replicas. Its log says why."
          runbook: ops/docs/operate/alerts.md#tenuredatanodebehind

      - alert: TenureShardBroken
        expr: count by (instance, zone) (tenure_standing{standing="broken"} == 1)
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "Broken shards on data node {{ $labels.instance }}: {{ $value }}."
          description: "The node cannot load them: their data contradicts the log, or a snapshot is missing. Other nodes serve them if possible. The reason is in the log of this node."
          runbook: ops/docs/operate/alerts.md#tenureshardbroken

      # Leases are renewed after a sixth of their length, so more than four fifths are left on average.
      - alert: TenureLeasesLate
        expr: |
          avg by (instance, zone) (
            avg_over_time(tenure_lease_remaining_seconds[5m]) / tenure_lease_length_seconds
          ) < 0.5
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "Leases of data node {{ $labels.instance }} are renewed late: {{ humanizePercentage $value }} of their length is left on average."
          description: "At 0% the node answers `-CLUSTERDOWN`. The log is slow, or the network between the node and the log nodes is."
          runbook: ops/docs/operate/alerts.md#tenureleaseslate

      # Other results are the fault of the code, so a tenant could fire the alert.
      - alert: TenureScriptCompilerFailing
        expr: sum by (instance, zone) (increase(tenure_script_compilations_total{result="unavailable"}[2m])) > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "Data node {{ $labels.instance }} cannot run the compiler of scripts."
          description: "New scripts and functions get `-TRYAGAIN` there; cached ones work. The log of the node has the reason."
          runbook: ops/docs/operate/alerts.md#tenurescriptcompilerfailing

      # One command on a very large value can take longer than 10 s, but not much. After a minute the node ends the process.
      - alert: TenureTenantThreadStuck
        expr: sum by (instance, zone, tenant) (tenure_workers_stuck) > 0
        for: 30s
        labels:
          severity: warning
        annotations:
          summary: "A thread of tenant {{ $labels.tenant }} on data node {{ $labels.instance }} does not answer."
          description: "Its shards there are down, or have failed over. Other tenants are served. The node starts the tenant again after a minute."
          runbook: ops/docs/operate/alerts.md#tenuretenantthreadstuck

      - alert: TenureTenantRestarted
        expr: sum by (instance, zone, tenant, reason) (increase(tenure_tenant_restarts_total[15m])) > 0
        labels:
          severity: warning
        annotations:
          summary: "Data node {{ $labels.instance }} has started the process of tenant {{ $labels.tenant }} again: {{ $labels.reason }}."
          description: "Its clients had to connect again; no acknowledged write is lost. Other tenants noticed nothing."
          runbook: ops/docs/operate/alerts.md#tenuretenantrestarted

      - alert: TenureTenantNearQuota
        expr: max by (tenant, quota) (avg_over_time(tenure_tenant_quota_used[5m]) / tenure_tenant_quota) >= 0.8
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "Tenant {{ $labels.tenant }} uses {{ $value | humanizePercentage }} of its quota {{ $labels.quota }}."
          description: "At 100% it is slowed down or refused; other tenants are not affected. `tenure tenant show {{ $labels.tenant }}` lists its quotas."
          runbook: ops/docs/operate/alerts.md#tenuretenantnearquota

      # Without targets, Prometheus has not reached a control plane since its own start. A control plane whose database fails does
      # nothing either. It retries once a second, so ten failures are not a coincidence.
      - alert: TenureControlPlaneDown
        expr: |
          max(up{component="control"}) == 0
          or max(absent(up{component="control"})) * 0
          or sum(increase(tenure_control_reconcile_failures_total[2m])) > 10
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "The control plane {{ if eq $value 0.0 }}is down{{ else }}does not work: its database fails{{ end }}."
          description: "Clients of clusters notice nothing. Clusters cannot be created or changed, and lost replicas are not replaced. Start the control plane, or look at its disk."
          runbook: ops/docs/operate/alerts.md#tenurecontrolplanedown

      - alert: TenureDatabaseBehind
        expr: max(tenure_control_database_behind) == 1
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "The control plane changes nothing: its database is an older copy, or its recovery waits."
          description: "Clusters serve, but cannot be changed, and lost replicas are not replaced. `tenure event list` says what is missing."
          runbook: ops/docs/operate/alerts.md#tenuredatabasebehind

      - alert: TenureBackupLate
        expr: max(tenure_control_backup_lag_seconds) > 600
        labels:
          severity: warning
        annotations:
          summary: "Changes of the control plane have not been backed up for ten minutes."
          description: "If its machine is lost now, new API keys and revocations are lost. Its log says why backups fail."
          runbook: ops/docs/operate/alerts.md#tenurebackuplate

      # The second part finds snapshotters that run but are refused, for example because they use another object store.
      - alert: TenureNoSnapshotter
        expr: max(tenure_control_snapshotters) == 0 or max(tenure_snapshot_works) == 0
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "No snapshotter is working."
          description: "The log retains all writes, and refuses new ones when it is full. Start a snapshotter, or find the cause in its log."
          runbook: ops/docs/operate/alerts.md#tenurenosnapshotter

      - alert: TenureSnapshotsFailing
        expr: max(tenure_control_snapshots_failing) > 0
        for: 30m
        labels:
          severity: warning
        annotations:
          summary: "Shards whose snapshots fail: {{ $value }}."
          description: "The log retains the writes of these shards, and refuses new ones when it is full. `tenure event list` shows the clusters and the reason."
          runbook: ops/docs/operate/alerts.md#tenuresnapshotsfailing

  - name: maintenance
    rules:
      # Prometheus cannot scrape a process whose certificate has expired. So its last value counts as long as it is a target.
      - alert: TenureCertificateExpires
        expr: |
          max by (instance, zone) (last_over_time(tenure_certificate_expires_at_seconds[14d])) - time() < 30 * 86400 >= 3 * 86400
          and on (instance) up
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "The certificate of {{ $labels.instance }} expires in {{ humanizeDuration $value }}."
          description: "Once it has expired, all other processes refuse this one. It gets a new one as soon as it reaches a control plane: its log has the reason why it does not."
          runbook: ops/docs/operate/alerts.md#tenurecertificateexpires

      - alert: TenureCertificateExpires
        expr: |
          max by (instance, zone) (last_over_time(tenure_certificate_expires_at_seconds[14d])) - time() < 3 * 86400
          and on (instance) up
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "The certificate of {{ $labels.instance }} {{ if gt $value 0.0 }}expires in {{ humanizeDuration $value }}{{ else }}has expired{{ end }}."
          description: "Once it has expired, all other processes refuse this one. It gets a new one as soon as it reaches a control plane: its log has the reason why it does not."
          runbook: ops/docs/operate/alerts.md#tenurecertificateexpires

      # Compared with the median of the existing shards, so that the alert suits platforms of any size.
      - alert: TenureNoRoom
        expr: |
          max(tenure_control_largest_new_shard_bytes)
          < quantile(0.5, max by (tenant, cluster, shard) (redis_memory_max_bytes{component="data"}))
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "There is not enough memory for a new shard of median size: the largest possible shard has {{ humanize1024 $value }}B."
          description: "New clusters are refused, and replicas of a lost data node may find no other node. Add data nodes."
          runbook: ops/docs/operate/alerts.md#tenurenoroom

      # A platform with many clusters may use all ports on purpose, and share one for the rest. Then none rests.
      - alert: TenureFewPorts
        expr: |
          max by (pool) (tenure_control_ports{state="free"})
          < max by (pool) (tenure_control_ports{state="resting"})
          < max by (pool) (sum without (state) (tenure_control_ports)) / 10
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "Only {{ $value }} ports of {{ $labels.pool }} are free."
          description: "Soon new clusters and replicas may find no port. Add ports, or free resting ones: `tenure port list` shows them."
          runbook: ops/docs/operate/alerts.md#tenurefewports

      # A missed scrape does not restart the six hours.
      - alert: TenureVersionsDiffer
        expr: count(count by (version) (last_over_time(tenure_build_info[10m]))) > 1
        for: 6h
        labels:
          severity: warning
        annotations:
          summary: "Processes of {{ $value }} versions of Tenure have been running for six hours."
          description: "Users notice nothing, but an upgrade was not finished. Upgrade the other processes."
          runbook: ops/docs/operate/alerts.md#tenureversionsdiffer

      - alert: TenureTooManyOpenFiles
        expr: max by (instance, zone) (process_open_fds{component!=""} / process_max_fds) > 0.8
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} has nearly reached its limit of open files: {{ humanizePercentage $value }} are in use."
          description: "At the limit the process takes no more connections. Raise the limit of open files and restart the process."
          runbook: ops/docs/operate/alerts.md#tenuretoomanyopenfiles
