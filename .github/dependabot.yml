# ADR 0013 in docs/dev/decisions.md says which modules are held back, and why.
version: 2
updates:
  - package-ecosystem: gomod
    directory: /
    schedule:
      interval: weekly
    commit-message:
      prefix: deps
    groups: # the modules of each must be of one release
      etcd:
        patterns: ['go.etcd.io/etcd/*']
      kubernetes:
        patterns: ['k8s.io/*']
      raft:
        patterns: ['github.com/hashicorp/raft*']

  # Not the tests' servers, whose versions are chosen.
  - package-ecosystem: gomod
    directories: [/internal/tools/actionlint, /internal/tools/govulncheck, /internal/tools/nfpm]
    schedule:
      interval: monthly
    commit-message:
      prefix: deps

  - package-ecosystem: github-actions
    directories: [/, /.github/actions/prepare]
    schedule:
      interval: monthly
    commit-message:
      prefix: deps
