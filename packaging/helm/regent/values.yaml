# Required: the image that you built from packaging/Containerfile with --build-arg POSTGRES_UID=999, and its tag.
image: ""
imagePullSecrets: []

# The number of pods, including the primary: 1 to 9. Lower it by one at a time.
members: 3

# Each member's volume. An empty className means the default class. Neither can be changed by `helm upgrade`.
storage:
  size: 10Gi
  className: ""

# Keep the cluster's state in Endpoints, and not in ConfigMaps. It can't be changed by `helm upgrade`.
useEndpoints: false

# A Secret with the keys superuser-password, replication-password and restapi-password. Without it, the chart generates one.
# Set it if you deploy the output of `helm template`, as Argo CD does. Otherwise every run generates other passwords.
existingSecret: ""

# Each member's patroni.yml. The chart adds names, addresses, directories, passwords and the DCS.
config:
  # This applies once, to a new cluster. Later, use `regent edit-config`.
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

# The user must be the image's postgres.
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 999
  runAsGroup: 999
  fsGroup: 999
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile:
    type: RuntimeDefault

resources: {}
tolerations: []
# If this is empty, the members prefer different nodes.
affinity: {}
