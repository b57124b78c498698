# The guide is start/kubernetes.md in the book. Only `snapshots` has no default. An unknown key is an error, except below config, pod and resources.

image:
  repository: localhost/tenure
  # Default: the version of the chart.
  tag: ""
  pullPolicy: IfNotPresent
  # Names of Secrets.
  pullSecrets: []

snapshots:
  # s3://BUCKET/PREFIX. The bucket must exist, and the prefix must be empty.
  url: ""
  # Secret with AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY.
  credentialsSecret: ""
  region: ""
  # For a server that is not AWS, such as https://s3.example.com.
  endpoint: ""

clients:
  # Host in the URLs of the API and the command line. Default: the name of the Service.
  host: ""
  # Number of ports of the Service, from 20000. Each cluster needs one. It can be raised at any time.
  ports: 100
  serviceType: ClusterIP
  serviceAnnotations: {}
  # Secret of the type kubernetes.io/tls, with a certificate for `host` from a public CA. Default: Tenure's own CA.
  certificateSecret: ""

# In each of the four roles:
#   config:  keys of its configuration, such as {workers: 4} or {limits: {replace_after_seconds: 600}}. See tenure server ROLE --help.
#            The value null removes one.
#   pod:     fields that are merged into its pods, such as nodeSelector, tolerations or affinity. A list replaces ours.
#   storage, storageClass:  its volume. Kubernetes can't change these two later.
control:
  # More than one needs PostgreSQL.
  replicas: 1
  postgres:
    # Secret with the URL of a database. Default: SQLite, with backups in the bucket.
    secret: ""
    key: uri
  # Secret of the type kubernetes.io/tls, with a certificate for your name of the API and the console. Not that of `clients`.
  certificateSecret: ""
  storage: 2Gi
  storageClass: ""
  resources:
    requests: { cpu: 100m, memory: 256Mi }
  config: {}
  pod: {}

log:
  # 3 or 5 voters; 1 for a trial.
  replicas: 3
  # Every write waits for these disks. The log uses at most three quarters of each.
  storage: 20Gi
  storageClass: ""
  resources:
    requests: { cpu: 250m, memory: 512Mi }
  config: {}
  pod: {}

data:
  replicas: 3
  # Has no data of clusters.
  storage: 1Gi
  storageClass: ""
  # Clusters get three quarters of the memory limit. Set no CPU limit: a throttled node loses its leases.
  resources:
    requests: { cpu: 500m }
    limits: { memory: 2Gi }
  config: {}
  pod: {}

snapshot:
  # One works, and the others wait.
  replicas: 2
  storage: 1Gi
  storageClass: ""
  # Three quarters of the memory limit must hold the largest shard. Default: the limit of `data`.
  resources:
    requests: { cpu: 100m, memory: 256Mi }
  config: {}
  pod: {}

controller:
  # Only one release in a Kubernetes can have it. It brings the definition of TenureCluster.
  enabled: true
  # Namespaces in which resources work, such as [a, b], or {a,b} with --set.
  # Default: all, and the controller may then read and write all Secrets of this Kubernetes.
  namespaces: []
  resources:
    requests: { cpu: 10m, memory: 64Mi }
  pod: {}

placement:
  # Label of nodes that names their zone. If it is empty, each node is a zone, and no pod may read nodes.
  zoneLabel: topology.kubernetes.io/zone
  # DoNotSchedule never lets a zone have two more pods of a role than another, but needs the label on the nodes.
  zoneSpread: ScheduleAnyway
  # Lets pods of one role share a node. Only for a trial: the loss of that node then loses data.
  shareNodes: false

monitoring:
  # A ServiceMonitor and a PrometheusRule with the alerts, for the Prometheus operator. Needs the controller.
  enabled: false
  # Labels by which your Prometheus selects them.
  labels: {}

clusterDomain: cluster.local

# Time for which the DNS of this Kubernetes may give the old address of a pod. A data pod is not ready before it has passed.
dnsCacheSeconds: 30

# Added to the pods of the four roles, such as for the CA of a private S3 server or of PostgreSQL.
extraEnv: []
extraVolumes: []
extraVolumeMounts: []
