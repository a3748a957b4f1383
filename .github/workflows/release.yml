# A tag vNUMBER publishes that commit's packages, archives, images and chart, once it has passed `make test` and `make qualify`.
name: release

on:
  push:
    tags: ['v*']

permissions:
  contents: read

jobs:
  qualify:
    strategy:
      matrix:
        target: [test, qualify]
    runs-on: ubuntu-24.04
    timeout-minutes: 200
    container:
      # The tests install Debian's packages, and create namespaces and mounts as root.
      image: golang:1.27-bookworm
      options: --privileged --init --shm-size=8g
      volumes: ['/usr/local/lib/android:/runner-android'] # prepare deletes it, for the room
    steps:
      - uses: actions/checkout@v7
        with:
          fetch-depth: 0 # some tests build an earlier release from the history
      - uses: ./.github/actions/prepare
      - name: The tag names the version of this commit
        run: test "$GITHUB_REF_NAME" = "v$(scripts/version.sh | cut -d + -f 1)"
      - run: CI=1 make ${{ matrix.target }}
        timeout-minutes: 185 # leaves time to save logs
      - if: failure()
        uses: actions/upload-artifact@v7
        with:
          name: failed-${{ matrix.target }}
          path: |
            bin/failed/
            bin/test-all/*.log
          if-no-files-found: ignore

  files:
    needs: qualify
    runs-on: ubuntu-24.04
    timeout-minutes: 40
    container: golang:1.27-bookworm
    steps:
      - uses: actions/checkout@v7
        with:
          fetch-depth: 0 # the version depends on the history
      - uses: ./.github/actions/prepare
      - run: make release
      - uses: actions/upload-artifact@v7
        with:
          name: release-files
          path: dist/release/
          if-no-files-found: error

  image:
    needs: files
    strategy:
      matrix:
        include:
          - {arch: amd64, runner: ubuntu-24.04}
          - {arch: arm64, runner: ubuntu-24.04-arm}
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v7
      - uses: actions/download-artifact@v8
        with:
          name: release-files
          path: dist
      - name: Build the image, and run the demo in it
        run: |
          number=${GITHUB_REF_NAME#v}
          docker build --tag "regent:$number" --build-arg POSTGRES_UID=999 --file packaging/Containerfile .
          docker run --rm "regent:$number" demo --exit
          docker run --rm --entrypoint grep "regent:$number" -q '^Source: ' /usr/share/doc/regent/copyright
          docker save --output "regent-image_${number}_${{ matrix.arch }}.tar" "regent:$number"
          gzip regent-image_*.tar
      - uses: actions/upload-artifact@v7
        with:
          name: release-image-${{ matrix.arch }}
          path: regent-image_*.tar.gz
          if-no-files-found: error

  publish:
    needs: image
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v8
        with:
          pattern: release-*
          merge-multiple: true
      - run: sha256sum regent-image_*.tar.gz >>SHA256SUMS && sha256sum --check SHA256SUMS
      - run: gh release create "$GITHUB_REF_NAME" --verify-tag --notes "Before an upgrade, read [the changelog]($CHANGELOG)." ./*
        env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
          CHANGELOG: ${{ github.server_url }}/${{ github.repository }}/blob/${{ github.ref_name }}/CHANGELOG.md
