# Publishes a release when a tag like v1.2.3 is pushed: archives, Debian packages, their checksums,
# install.sh, a container image for both Linux platforms, and the server and the SDKs on PyPI and
# npm. Cargo.toml and both SDKs must have that version.
# Nothing is published unless the full tier of tests passes, at full size.
name: release
on:
  push:
    tags: ["v*"]

permissions:
  contents: read

jobs:
  full:
    uses: ./.github/workflows/full.yml
    with:
      large: true

  build:
    name: ${{ matrix.target }}
    strategy:
      matrix:
        include:
          # The Linux binaries are built on Debian 12, so they run on systems with the same libc or
          # a newer one.
          - target: x86_64-unknown-linux-gnu
            runner: ubuntu-24.04
            container: rust:1.100-bookworm
          - target: aarch64-unknown-linux-gnu
            runner: ubuntu-24.04-arm
            container: rust:1.100-bookworm
          - target: aarch64-apple-darwin
            runner: macos-15
    runs-on: ${{ matrix.runner }}
    container: ${{ matrix.container }}
    timeout-minutes: 180
    env:
      # The oldest macOS for the compilers, and for the tag of the wheel.
      MACOSX_DEPLOYMENT_TARGET: "13.0"
    defaults:
      run:
        shell: bash
    steps:
      - uses: actions/checkout@v7
      - uses: actions/setup-node@v6
        with:
          node-version: 26
      - name: Compare the tag with the versions of the server and the SDKs
        run: |
          version="${GITHUB_REF_NAME#v}"
          grep --line-regexp "version = \"$version\"" Cargo.toml
          grep --line-regexp "version = \"$version\"" sdk/python/pyproject.toml
          grep --line-regexp "  \"version\": \"$version\"," sdk/typescript/package.json
      - name: Install Python
        if: matrix.container
        run: apt-get update && apt-get install --yes python3-venv
      - name: Build
        run: |
          # In a container the checkout belongs to another user, so git refuses to read it without
          # this.
          git config --global --add safe.directory "$GITHUB_WORKSPACE"
          cargo xtask dist --all-platforms --target ${{ matrix.target }}
      - name: Run three nodes with the binary
        run: target/${{ matrix.target }}/dist/duet demo
      - name: Install the packages for pip and npm
        run: |
          python3 -m venv "$RUNNER_TEMP/venv"
          "$RUNNER_TEMP/venv/bin/pip" install target/dist/*.whl
          "$RUNNER_TEMP/venv/bin/duet" --version
          npm install --global --prefix "$RUNNER_TEMP/npm" ./target/dist/*.tgz
          "$RUNNER_TEMP/npm/bin/duet" --version
      - uses: actions/upload-artifact@v7
        with:
          name: ${{ matrix.target }}
          path: |
            target/dist/*.tar.gz
            target/dist/*.deb
            target/dist/duetdb_server-*.whl
            target/dist/duetdb-server-[a-z]*.tgz
          if-no-files-found: error
      # These packages are the same on every platform.
      - uses: actions/upload-artifact@v7
        if: matrix.target == 'x86_64-unknown-linux-gnu'
        with:
          name: portable
          path: |
            target/dist/duetdb-[0-9]*
            target/dist/duetdb-server-[0-9]*.tgz
          if-no-files-found: error

  image:
    name: image for ${{ matrix.platform }}
    needs: [build, full]
    strategy:
      matrix:
        include:
          - platform: amd64
            target: x86_64-unknown-linux-gnu
            runner: ubuntu-24.04
          - platform: arm64
            target: aarch64-unknown-linux-gnu
            runner: ubuntu-24.04-arm
    runs-on: ${{ matrix.runner }}
    permissions:
      contents: read
      packages: write
    steps:
      - uses: actions/checkout@v7
      - uses: actions/download-artifact@v8
        with:
          name: ${{ matrix.target }}
          path: dist
      - name: Build and push
        env:
          PLATFORM: ${{ matrix.platform }}
          TOKEN: ${{ github.token }}
        run: |
          # Use the files from the archive instead of the Dockerfile's stage `build`, which
          # compiles.
          mkdir -p build/usr/local
          tar -x -z -f dist/duet-*.tar.gz -C build/usr/local --strip-components=1
          image="ghcr.io/${GITHUB_REPOSITORY,,}:${GITHUB_REF_NAME#v}-$PLATFORM"
          docker build --file deploy/Dockerfile --build-context build=build --tag "$image" .
          docker run --rm "$image" --version
          docker login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<<"$TOKEN"
          docker push "$image"

  publish:
    needs: [build, full, image]
    runs-on: ubuntu-24.04
    permissions:
      contents: write
      packages: write
    steps:
      - uses: actions/checkout@v7
      - uses: actions/download-artifact@v8
        with:
          path: dist
          merge-multiple: true
      - name: Publish
        env:
          GH_TOKEN: ${{ github.token }}
        run: |
          version="${GITHUB_REF_NAME#v}"
          image="ghcr.io/${GITHUB_REPOSITORY,,}"
          # A pre-release such as v1.2.3-rc.1 must not become the latest version.
          if [[ "$version" == *-* ]]; then
            tags=(--tag "$image:$version") kind=(--prerelease)
          else
            tags=(--tag "$image:$version" --tag "$image:latest") kind=(--latest)
          fi
          docker login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<<"$GH_TOKEN"
          docker buildx imagetools create "${tags[@]}" "$image:$version-amd64" "$image:$version-arm64"

          releases="$GITHUB_SERVER_URL/$GITHUB_REPOSITORY/releases"
          sed "s|^releases_default=\"\"\$|releases_default=\"$releases\"|" deploy/install.sh >dist/install.sh
          grep --quiet "^releases_default=\"$releases\"" dist/install.sh
          cd dist
          sha256sum -- *.tar.gz *.deb *.whl *.tgz install.sh >SHA256SUMS
          gh release create "$GITHUB_REF_NAME" --verify-tag --generate-notes "${kind[@]}" -- *

  pypi:
    needs: publish
    runs-on: ubuntu-24.04
    permissions:
      # PyPI trusts this workflow, so it needs no token.
      id-token: write
    steps:
      - uses: actions/download-artifact@v8
        with:
          path: files
          merge-multiple: true
      - run: mkdir dist && mv files/*.whl dist
      - uses: pypa/gh-action-pypi-publish@release/v1
        with:
          skip-existing: true

  npm:
    needs: publish
    runs-on: ubuntu-24.04
    permissions:
      # npm trusts this workflow, so it needs no token.
      id-token: write
    steps:
      - uses: actions/download-artifact@v8
        with:
          merge-multiple: true
      # Trusted publishing needs npm 11.5.1 or newer, which comes with this version.
      - uses: actions/setup-node@v6
        with:
          node-version: 26
          registry-url: https://registry.npmjs.org
      - name: Publish
        run: |
          version="${GITHUB_REF_NAME#v}"
          if [[ "$version" == *-* ]]; then tag=next; else tag=latest; fi
          # The binaries come before the package that depends on them.
          for file in duetdb-server-[a-z]*.tgz duetdb-server-[0-9]*.tgz duetdb-[0-9]*.tgz; do
            # A repeated job continues where it has failed.
            if [[ -z "$(npm view "${file%-"$version".tgz}@$version" version 2>/dev/null)" ]]; then
              rm -rf package && tar -x -z -f "$file"
              # npm accepts a package only if it names the repository that publishes it.
              npm pkg set --prefix package repository.type=git \
                "repository.url=git+$GITHUB_SERVER_URL/$GITHUB_REPOSITORY.git"
              npm publish --ignore-scripts --tag "$tag" ./package
            fi
          done
