# A tag such as v1.2.3 publishes what `make release` writes. Only the last job may write, and it runs no code of the repository.
name: Release

on:
  push:
    tags: ["v[0-9]+.[0-9]+.[0-9]+"]

permissions:
  contents: read

env:
  REGISTRY: ${{ vars.IMAGE_REGISTRY || 'ghcr.io' }} # GitHub's, which accepts the token of the job

jobs:
  ci:
    uses: ./.github/workflows/ci.yml

  build:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    outputs:
      version: ${{ steps.names.outputs.version }}
      image: ${{ steps.names.outputs.image }}
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-go@v6
        with:
          go-version: 1.26.x
          check-latest: true
          cache: false
      - name: Name the version and the image
        id: names
        run: |
          echo "version=${GITHUB_REF_NAME#v}" >> "$GITHUB_OUTPUT"
          echo "image=$REGISTRY/${GITHUB_REPOSITORY,,}" >> "$GITHUB_OUTPUT"
      - name: Take the notes from the changelog
        env:
          VERSION: ${{ steps.names.outputs.version }}
        run: .github/release-notes.sh "$VERSION" > notes.md
      - name: Build
        env:
          VERSION: ${{ steps.names.outputs.version }}
          IMAGE: ${{ steps.names.outputs.image }}
          KEY: ${{ secrets.RELEASE_KEY }}
          RELEASE_KEY_PASSPHRASE: ${{ secrets.RELEASE_KEY_PASSPHRASE }}
        run: |
          key=
          if [ -n "$KEY" ]; then
            key=$(mktemp)
            trap 'rm -f "$key"' EXIT
            printenv KEY > "$key"
          fi
          env -u KEY make release VERSION="$VERSION" IMAGE="$IMAGE" RELEASE_KEY="$key"
      - name: Install and start what was built
        env:
          VERSION: ${{ steps.names.outputs.version }}
          IMAGE: ${{ steps.names.outputs.image }}
        run: .github/as-root.sh make release-test VERSION="$VERSION" IMAGE="$IMAGE"
      - uses: actions/upload-artifact@v4
        with:
          name: release
          path: |
            dist
            notes.md
          compression-level: 0
          retention-days: 7
          if-no-files-found: error

  publish:
    needs: [ci, build]
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    permissions:
      contents: write # the release page
      packages: write # the images
    env:
      VERSION: ${{ needs.build.outputs.version }}
      IMAGE: ${{ needs.build.outputs.image }}
      GH_TOKEN: ${{ github.token }}
    steps:
      - uses: actions/download-artifact@v4
        with:
          name: release
      - name: Push the images
        run: |
          printenv GH_TOKEN | skopeo login --username "$GITHUB_ACTOR" --password-stdin "$REGISTRY"
          for tag in "$VERSION" "$VERSION-shell"; do
            skopeo copy --all --preserve-digests "oci:dist/barnabas-image:$tag" "docker://$IMAGE:$tag"
          done
      - name: Make the release page
        run: |
          rm -r dist/barnabas-image
          gh release create "$GITHUB_REF_NAME" dist/* --repo "$GITHUB_REPOSITORY" --verify-tag --title "Barnabas $VERSION" --notes-file notes.md
