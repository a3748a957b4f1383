# Required: the image that you built from packaging/Containerfile with --build-arg POSTGRES_UID=999, and its tag.
image: ""
imagePullSecrets: []

# The number of pods, including the primary: 1 to 9. Lower it by one at a time.
members: 3

# Each member's volume. An empty className means the default class. A later change takes the steps in docs/helm-changes.md.
storage:
  size: 10Gi
  className: ""

# Keep the cluster's state in Endpoints, and not in ConfigMaps. It can't be changed by `helm upgrade`.
useEndpoints: false

# A Secret with the keys superuser-password, replication-password and restapi-password. Without it, the chart generates one.
# The members follow the Secret: when it changes, the roles get the new passwords.
existingSecret: ""

tls:
  # PostgreSQL offers TLS.
  enabled: true
  # PostgreSQL refuses clients without TLS, the REST API speaks HTTPS, and the members verify each other.
  required: false
  # A Secret with tls.crt, tls.key and ca.crt, as cert-manager writes it. Without it, the chart generates one.
  existingSecret: ""
  # The name that the members verify, and the host in the application's URI. The default is the release's name.
  serverName: ""
  # For a generated certificate: its names besides those of the Services, and its life.
  extraNames: []
  days: 3650

# With a database's name, a new cluster gets that database and its owner. The Secret RELEASE-app has their URI.
application:
  database: ""
  # The default is the database's name.
  user: ""
  # A Secret with the key password. Without it, the chart generates one.
  existingSecret: ""

# With a bucket, pgBackRest archives the WAL and makes backups, below PATH/NAMESPACE.
backup:
  s3:
    bucket: ""
    path: ""
    region: us-east-1
    # https://HOST[:PORT]. The default is Amazon's for the region.
    endpoint: ""
    # A Secret with access-key-id and secret-access-key. It may have the endpoint's ca.crt, and a cipher-pass for encryption.
    existingSecret: ""
  # The times of the full backups: five numeric fields as in a crontab, in UTC.
  schedule: "30 2 * * *"
  # An older last backup raises an alarm.
  maxAge: 26h
  # You can restore to any time within so many days.
  keepDays: 7
  # More options of pgBackRest, such as process-max: 4.
  options: {}
  # Those of the container that makes the backups.
  resources: {}

# With a release's name, a new cluster is created from that release's backups. An existing cluster keeps its data.
restore:
  release: ""
  # That release's namespace. The default is this one's.
  namespace: ""
  # Such as "2026-12-24 10:00:00+01". The default is the end of the archive.
  time: ""
  # Whatever differs from backup.s3 and backup.options.
  s3: {}
  options: {}

# These need the Prometheus Operator. The labels are those by which your Prometheus selects the objects.
monitoring:
  podMonitor: false
  alerts: false
  labels: {}

zones:
  # Whether the members run in different zones: preferred, required or none.
  spread: preferred
  # The label of a pod that names its site, such as topology.kubernetes.io/zone.
  siteLabel: ""

# Settings of the dynamic configuration, such as postgresql.parameters.max_connections. An upgrade or rollback applies what
# has changed here, and replaces the pods. Other settings stay as `regent edit-config` left them.
dynamicConfig: {}

# Each member's patroni.yml. The chart adds names, addresses, directories, passwords, the DCS, TLS and backups.
config:
  # This applies once, to a new cluster. Later, use dynamicConfig.
  bootstrap:
    dcs:
      synchronous_mode: true
      # The primary keeps running while the API server is away, if it reaches all members.
      failsafe_mode: true
      regent:
        # A synchronous standby still replaces a dead primary before the ttl is over.
        takeover_in_failsafe: true
      postgresql:
        use_pg_rewind: true
    initdb: [encoding: UTF8, locale: C.UTF-8, data-checksums]
  postgresql:
    bin_dir: /usr/lib/postgresql/15/bin
    pg_hba:
      - local all all peer
      - host all all all scram-sha-256
      - host replication replicator all scram-sha-256
  watchdog:
    mode: "off"

# The time for a switchover and a clean shutdown, after which a pod is killed.
terminationGracePeriodSeconds: 120

# Any user but root will do. On OpenShift, set runAsUser, runAsGroup and fsGroup to null, so that the platform picks them.
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 999
  runAsGroup: 999
  fsGroup: 999
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile:
    type: RuntimeDefault

# Without requests, a node that is short of memory evicts these pods first.
resources: {}
tolerations: []
# If this is empty, the members prefer different nodes.
affinity: {}
# If this is not empty, it replaces zones.spread.
topologySpreadConstraints: []
nodeSelector: {}
priorityClassName: ""

# For the chart's objects, and for its pods.
labels: {}
annotations: {}
podLabels: {}
podAnnotations: {}

# For the Services of the primary and the replicas.
service:
  type: ClusterIP
  annotations: {}
serviceAccount:
  annotations: {}

# As in a pod. The containers regent and backup both get the variables and the mounts.
extraEnv: []
extraEnvFrom: []
extraVolumes: []
extraVolumeMounts: []
sidecars: []
initContainers: []
