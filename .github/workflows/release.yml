# A tag such as v1.2.3 publishes what `make release` writes. Only the last two jobs may write or sign, and they run no
# code of the repository.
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
          fetch-depth: 0 # with all tags
      - name: Check the tag of the Go module # the module builds the program of its own version
        run: |
          tag="testbroker/$GITHUB_REF_NAME"
          if [ "$(git rev-parse --verify --quiet "refs/tags/$tag^{commit}")" != "$(git rev-parse HEAD)" ]; then
            echo "the tag $tag must name the same commit as $GITHUB_REF_NAME" >&2
            exit 1
          fi
      - uses: actions/setup-go@v6
        with:
          go-version: 1.27.x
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
      - name: Install the list of mirrors for the packages of the image
        run: sudo apt-get update && sudo apt-get install --yes python-apt-common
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

  images:
    needs: [ci, build]
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    permissions:
      packages: write # the image, and what is attached to it
      id-token: write # a certificate of Sigstore for this workflow, so that no key has to be kept
      attestations: write # GitHub keeps the provenance too
    strategy:
      max-parallel: 1 # the first push creates the package
      matrix:
        suffix: ["", "-minimal", "-fips"]
    env:
      IMAGE: ${{ needs.build.outputs.image }}
      TAG: ${{ needs.build.outputs.version }}${{ matrix.suffix }}
    steps:
      - uses: actions/download-artifact@v4
        with:
          name: release
      - uses: sigstore/cosign-installer@6f9f17788090df1f26f669e9d70d6ae9567deba6 # v4.1.2
      - name: Push the image
        id: push
        env:
          GH_TOKEN: ${{ github.token }}
        run: |
          # cosign writes the login to ~/.docker/config.json. skopeo reads that file too, and actions/attest reads no other.
          printenv GH_TOKEN | cosign login --username "$GITHUB_ACTOR" --password-stdin "$REGISTRY"
          skopeo copy --all --preserve-digests --digestfile digest "oci:dist/barnabas-image:$TAG" "docker://$IMAGE:$TAG"
          echo "digest=$(cat digest)" >> "$GITHUB_OUTPUT"
      - name: Sign the image and attach its SBOM
        env:
          DIGEST: ${{ steps.push.outputs.digest }}
        run: |
          cosign sign --yes --recursive "$IMAGE@$DIGEST"
          cosign attest --yes --type cyclonedx --predicate "dist/image-$TAG.cdx.json" "$IMAGE@$DIGEST"
      - name: Attach the provenance
        uses: actions/attest@v4
        with:
          subject-name: ${{ env.IMAGE }}
          subject-digest: ${{ steps.push.outputs.digest }}
          push-to-registry: true
          create-storage-record: false

  page:
    needs: [build, images]
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    permissions:
      contents: write
    env:
      VERSION: ${{ needs.build.outputs.version }}
      GH_TOKEN: ${{ github.token }}
    steps:
      - uses: actions/download-artifact@v4
        with:
          name: release
      - name: Make the release page
        run: |
          rm -r dist/barnabas-image
          gh release create "$GITHUB_REF_NAME" dist/* --repo "$GITHUB_REPOSITORY" --verify-tag --title "Barnabas $VERSION" --notes-file notes.md
