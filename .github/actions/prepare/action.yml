name: prepare
description: Lets git read the checkout, makes the runner fit for the tests, and installs micromamba. scripts/setup.sh gets everything else.

runs:
  using: composite
  steps:
    - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      shell: bash
    # The cluster tests run as an ordinary user, in a user namespace, which Ubuntu's kernel forbids.
    # Only a privileged container can change that, and no other runs these tests.
    - name: Allow user namespaces
      run: |
        setting=/proc/sys/kernel/apparmor_restrict_unprivileged_userns
        if [[ -w $setting ]]; then echo 0 >"$setting"; fi
      shell: bash
    # A runner promises 14 GB, and the servers, images and caches of all tests take about as much.
    - name: Delete the runner's Android SDK, if the job has mounted it
      run: rm -rf /runner-android/sdk && df -h "$GITHUB_WORKSPACE"
      shell: bash
    - uses: mamba-org/setup-micromamba@v3
      with:
        micromamba-version: 2.9.0-0
        micromamba-binary-path: /usr/local/bin/micromamba
        init-shell: none
