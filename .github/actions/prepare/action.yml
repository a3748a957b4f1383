name: prepare
description: Lets git read the checkout, and installs micromamba. With that, scripts/setup.sh gets everything else.

runs:
  using: composite
  steps:
    - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      shell: bash
    - uses: mamba-org/setup-micromamba@v2
      with:
        micromamba-version: 2.9.0-0
        micromamba-binary-path: /usr/local/bin/micromamba
        init-shell: none
