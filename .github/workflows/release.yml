# Publishes the image, the chart and both packages of a tag. docs/internals/releasing.md lists its variables and secrets.
name: release

on:
  push:
    tags: ["v[0-9]*"]

permissions:
  contents: read

defaults:
  run:
    # Unlike the default, this sets pipefail.
    shell: bash

env:
  RELEASE_REPOSITORY: ${{ github.server_url }}/${{ github.repository }}
  RELEASE_IMAGE: ${{ vars.RELEASE_IMAGE }}
  RELEASE_CHARTS: ${{ vars.RELEASE_CHARTS }}
  RELEASE_NPM_SCOPE: ${{ vars.RELEASE_NPM_SCOPE }}

jobs:
  test:
    uses: ./.github/workflows/test.yml

  pack:
    runs-on: ubuntu-latest
    timeout-minutes: 20
    steps:
      - name: Check the chart's address
        run: |
          if [[ $RELEASE_CHARTS != */* || $RELEASE_CHARTS == *://* || $RELEASE_CHARTS == */ ]]; then
            echo '::error::Set RELEASE_CHARTS to a folder in an OCI registry, as in HOST/OWNER/charts' && exit 1
          elif [[ $RELEASE_CHARTS/flotilla == "$RELEASE_IMAGE" ]]; then
            echo '::error::The chart would replace the image; set RELEASE_CHARTS to another folder' && exit 1
          fi
      - uses: actions/checkout@v5
      - uses: actions/setup-node@v5
        with:
          node-version: "26"
      - uses: mamba-org/setup-micromamba@v3
      - run: micromamba create --yes --quiet --prefix "$PWD/.setup/helm" --channel conda-forge kubernetes-helm
      - run: npm audit --omit=dev
      # The console bundles some of the development dependencies.
      - run: npm audit --audit-level=high
      - run: npm run setup
      - run: node scripts/release.ts "$GITHUB_REF_NAME" "$RUNNER_TEMP/release"
      - uses: actions/upload-artifact@v7
        with:
          name: release
          path: ${{ runner.temp }}/release

  image:
    strategy:
      matrix:
        include:
          - { arch: amd64, os: ubuntu-24.04 }
          - { arch: arm64, os: ubuntu-24.04-arm }
    runs-on: ${{ matrix.os }}
    timeout-minutes: 30
    env:
      IMAGE: flotilla:${{ matrix.arch }}
    steps:
      - uses: actions/checkout@v5
      - run: |
          docker build --tag "$IMAGE" \
            --label "org.opencontainers.image.source=$RELEASE_REPOSITORY" \
            --label "org.opencontainers.image.revision=$GITHUB_SHA" \
            --label "org.opencontainers.image.version=${GITHUB_REF_NAME#v}" .
      - run: scripts/test-image.sh "$IMAGE"
      # The tested image is published, instead of a second build.
      - run: docker save --output "$RUNNER_TEMP/image.tar" "$IMAGE"
      - uses: actions/upload-artifact@v7
        with:
          name: image-${{ matrix.arch }}
          path: ${{ runner.temp }}/image.tar

  publish-image-and-chart:
    needs: [test, pack, image]
    runs-on: ubuntu-latest
    timeout-minutes: 20
    environment: release
    permissions:
      id-token: write
      attestations: write
    steps:
      - uses: actions/download-artifact@v8
      - run: sha256sum --check SHA256SUMS
        working-directory: release
      - uses: mamba-org/setup-micromamba@v3
      - run: micromamba create --yes --quiet --prefix "$PWD/helm" --channel conda-forge kubernetes-helm
      - id: image
        name: Push the image
        env:
          USERNAME: ${{ secrets.IMAGE_USERNAME }}
          PASSWORD: ${{ secrets.IMAGE_PASSWORD }}
        run: |
          docker login "${RELEASE_IMAGE%%/*}" --username "$USERNAME" --password-stdin <<< "$PASSWORD"
          image=$RELEASE_IMAGE:${GITHUB_REF_NAME#v}
          for arch in amd64 arm64; do
            docker load --input "image-$arch/image.tar"
            docker tag "flotilla:$arch" "$image-$arch"
            docker push "$image-$arch"
          done
          docker buildx imagetools create --tag "$image" "$image-amd64" "$image-arm64"
          digest=$(docker buildx imagetools inspect "$image" --format '{{json .Manifest}}' | jq --raw-output .digest)
          echo "digest=$digest" >> "$GITHUB_OUTPUT"
      - uses: actions/attest-build-provenance@v3
        with:
          subject-name: ${{ env.RELEASE_IMAGE }}
          subject-digest: ${{ steps.image.outputs.digest }}
          push-to-registry: true
      - id: chart
        name: Push the chart
        env:
          USERNAME: ${{ secrets.CHART_USERNAME }}
          PASSWORD: ${{ secrets.CHART_PASSWORD }}
        run: |
          docker login "${RELEASE_CHARTS%%/*}" --username "$USERNAME" --password-stdin <<< "$PASSWORD"
          helm/bin/helm push "release/flotilla-chart-${GITHUB_REF_NAME#v}.tgz" "oci://$RELEASE_CHARTS" \
            --registry-config "$HOME/.docker/config.json" 2>&1 | tee pushed
          digest=$(grep --only-matching --max-count 1 'sha256:[0-9a-f]*' pushed)
          echo "digest=$digest" >> "$GITHUB_OUTPUT"
      - uses: actions/attest-build-provenance@v3
        with:
          subject-name: ${{ env.RELEASE_CHARTS }}/flotilla
          subject-digest: ${{ steps.chart.outputs.digest }}
          push-to-registry: true

  publish-package:
    needs: publish-image-and-chart
    strategy:
      fail-fast: false
      matrix:
        package: [flotilla, flotilla-client]
    runs-on: ubuntu-latest
    timeout-minutes: 10
    environment: release
    permissions:
      id-token: write
    steps:
      - uses: actions/download-artifact@v8
        with:
          name: release
      - uses: actions/setup-node@v5
        with:
          node-version: "26"
      # npm needs no token, because each package has this file and environment as its trusted publisher.
      - name: Publish the package
        env:
          PACKAGE: ${{ matrix.package }}
        run: |
          if [[ $GITHUB_REF_NAME == *-* ]]; then export NPM_CONFIG_TAG=next; fi
          archive=./$PACKAGE-${GITHUB_REF_NAME#v}.tgz
          if npm publish "$archive" --provenance --access public; then exit 0; fi
          # npm accepts each version only once, and may have accepted this archive in an attempt that then failed.
          spec=$(tar -xzOf "$archive" package/package.json | node -p 'JSON.parse(fs.readFileSync(0)).name')@${GITHUB_REF_NAME#v}
          if ! published=$(npm view "$spec" dist.integrity) || [[ -z $published ]]; then
            echo "::error::Could not publish $spec; fix the first error above and rerun this job" && exit 1
          elif [[ $published != "sha512-$(openssl dgst -sha512 -binary "$archive" | openssl base64 -A)" ]]; then
            echo "::error::$spec is already published with different contents; release a new version" && exit 1
          fi
          echo "::notice::$spec is already published with the same contents"

  publish-files:
    needs: publish-package
    runs-on: ubuntu-latest
    timeout-minutes: 10
    permissions:
      contents: write
      id-token: write
      attestations: write
    steps:
      - uses: actions/download-artifact@v8
        with:
          name: release
      - uses: actions/attest-build-provenance@v3
        with:
          subject-checksums: SHA256SUMS
      - name: Attach the archives to a release of the repository
        env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ env.RELEASE_REPOSITORY }}
        run: |
          # An earlier attempt or a maintainer may have created the release. An interrupted attempt leaves a draft.
          if gh release view "$GITHUB_REF_NAME"; then
            gh release upload "$GITHUB_REF_NAME" ./*.tgz SHA256SUMS --clobber
            gh release edit "$GITHUB_REF_NAME" --draft=false
            exit 0
          fi
          if [[ $GITHUB_REF_NAME == *-* ]]; then is_prerelease=true; else is_prerelease=false; fi
          gh release create "$GITHUB_REF_NAME" ./*.tgz SHA256SUMS --verify-tag \
            --prerelease="$is_prerelease" --notes "See the [changelog]($RELEASE_REPOSITORY/blob/$GITHUB_REF_NAME/CHANGELOG.md)."
