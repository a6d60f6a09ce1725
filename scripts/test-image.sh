#!/usr/bin/env bash
# Builds the Dockerfile, starts a node from the image, waits for its health check, appends an event, stops the node and
# reads the event from a new container. The containers have a read-only root and no network except their own loopback.
#
#   scripts/test-image.sh          with Docker; if no engine answers, as root with buildah, mmdebstrap and iproute2
#   scripts/test-image.sh IMAGE    tests an existing image with Docker, which honours DOCKER_DEFAULT_PLATFORM
set -euo pipefail
cd "$(dirname "$0")/.."

serve=(--host 0.0.0.0 --advertise localhost:3000 --insecure)

fail() {
  echo "test-image: $*" >&2
  exit 1
}

# Each engine defines `start`, `is_healthy`, `inside COMMAND...`, and `stop`, which fails unless the exit code is 0.
check() {
  for run in first second; do
    start
    deadline=$((SECONDS + 180))
    until is_healthy; do
      ((SECONDS < deadline)) || fail 'the health check did not pass'
      sleep 1
    done
    if [[ $run == first ]]; then
      [[ $(inside id -u) == 1000 ]] || fail 'the node does not run as user 1000'
      inside grep -q jemalloc /proc/self/maps || fail 'jemalloc is not loaded'
      inside flotilla produce -n /hello -d ahoy
    else
      [[ $(inside flotilla consume) == *ahoy* ]] || fail 'the event is missing after the restart'
    fi
    stop || fail 'the node did not stop cleanly'
  done
  echo 'test-image: passed'
}

with_docker() {
  name=flotilla-test-$$
  image=${1:-$name}
  trap 'docker logs "$name" || true; { docker rm -f "$name"; docker volume rm "$name"; docker rmi "$name"; } &> /dev/null || true' EXIT
  [[ $image != "$name" ]] || docker build --tag "$image" .
  # Under emulation, Node.js needs longer to start than the image's health check allows.
  start() {
    docker rm -f "$name" &> /dev/null || true
    docker run --detach --name "$name" --network none --read-only --tmpfs /tmp --volume "$name:/data" \
      --health-interval 2s --health-timeout 1m "$image" "${serve[@]}"
  }
  state() { docker inspect --format "{{.State.$1}}" "$name"; }
  is_healthy() {
    [[ $(state Running) == true ]] || fail 'the node has exited'
    [[ $(state Health.Status) == healthy ]]
  }
  inside() { docker exec "$name" "$@"; }
  stop() { docker stop -t 60 "$name" && [[ $(state ExitCode) == 0 ]]; }
  check
}

buildah() { command buildah --root "$TMPDIR/storage" --runroot "$TMPDIR/run" "$@"; }

# Builds a stand-in for the Dockerfile's base from this machine's Debian and npm sources, and the Node.js of .ci/run.
build_base() {
  local base suite mirror container
  base=$(sed -n 's/^FROM \(node:[^ ]*\).*/\1/p' Dockerfile | tail -1)
  suite=$(cut -d- -f2 <<< "$base")
  [[ $base == "node:$(.setup/node/bin/node -p 'parseInt(process.versions.node)')"-* ]] ||
    fail "install the Node.js of $base in .setup/node, as .ci/run does"
  if [[ ! -f .setup/image/$suite.tar ]]; then
    mirror=$(apt-get indextargets --format '$(REPO_URI)' 'Label: Debian' | sed -n 1p)
    [[ -n $mirror ]] || fail 'apt knows no Debian source; run "apt-get update"'
    mkdir -p .setup/image
    mmdebstrap --variant=apt --include=passwd,mawk --format=tar \
      --customize-hook='chroot "$1" useradd --uid 1000 --create-home node' "$suite" .setup/image/partial "$mirror"
    mv .setup/image/partial ".setup/image/$suite.tar"
  fi
  container=$(buildah from scratch)
  buildah add --quiet "$container" "$(realpath ".setup/image/$suite.tar")" /
  buildah copy --quiet "$container" "$(realpath .setup/node)" /opt/node
  buildah copy --quiet "$container" "${NODE_EXTRA_CA_CERTS:-/etc/ssl/certs/ca-certificates.crt}" /etc/ca.crt
  buildah config --env PATH=/opt/node/bin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin \
    --env NODE_EXTRA_CA_CERTS=/etc/ca.crt --env "npm_config_registry=$(npm config get registry)" "$container"
  buildah commit --quiet --format docker --rm "$container" "localhost/$base"
}

with_buildah() {
  build_base
  buildah bud --isolation chroot --pull=never --format docker --tag flotilla .
  config() { buildah inspect --type image --format "{{with .Docker.Config}}$1{{end}}" flotilla; }
  list() { config "{{range .$1}}{{println .}}{{end}}"; }
  mapfile -t environment < <(list Env)
  mapfile -t entry_point < <(list Entrypoint)
  mapfile -t health_check < <(list Healthcheck.Test)
  root=$(buildah mount "$(buildah from --pull=never localhost/flotilla)")
  enter=(chroot --userspec="$(config '{{.User}}')" "$root" env -i -C "$(config '{{.WorkingDir}}')" "${environment[@]}")

  echo '127.0.0.1 localhost' > "$root/etc/hosts"
  # Like a new Docker volume, it has the owner and mode of its mount point.
  cp -a "$root/data" "$TMPDIR/volume"
  mount -o bind,ro "$root" "$root"
  mount --bind "$TMPDIR/volume" "$root/data"
  mount -t tmpfs tmpfs "$root/dev"
  mknod -m 666 "$root/dev/null" c 1 3
  mknod -m 666 "$root/dev/urandom" c 1 9
  start() {
    unshare --net --pid --fork --mount-proc="$root/proc" sh -ec \
      'ip link set lo up; mount -t tmpfs tmpfs "$0/tmp"; exec "$@"' "$root" "${enter[@]}" "${entry_point[@]}" "${serve[@]}" &
    parent=$!
  }
  init_pid() { tr -d ' ' < "/proc/$parent/task/$parent/children"; }
  is_healthy() {
    [[ -d /proc/$parent ]] || fail 'the node has exited'
    [[ -n $(init_pid) ]] && inside "${health_check[@]:1}"
  }
  inside() { nsenter --target "$(init_pid)" --mount --net --pid "${enter[@]}" "$@"; }
  stop() { kill -s "$(config '{{.StopSignal}}')" "$(init_pid)" && wait "$parent"; }
  check
}

if [[ $$ == 1 && ${1:-} == --in-namespaces ]]; then
  with_buildah
elif (($# > 1)) || [[ ${1:-} == -* ]]; then
  fail 'usage: scripts/test-image.sh [IMAGE]'
elif docker info &> /dev/null; then
  with_docker "$@"
else
  (($# == 0)) || fail "testing $1 needs Docker, but no engine answers"
  ((EUID == 0)) || fail 'no Docker engine answers, and building with buildah needs root'
  for program in buildah mmdebstrap ip; do
    type -P "$program" > /dev/null ||
      fail "no Docker engine answers, and $program is missing; see docs/internals/testing.md"
  done
  # All mounts and processes belong to the namespaces and end with them, so the cleanup cannot delete through a mount.
  work=$(mktemp -d)
  trap 'rm -rf --one-file-system "$work"' EXIT
  chmod 755 "$work"
  TMPDIR=$work unshare --pid --kill-child --mount-proc --propagation private scripts/test-image.sh --in-namespaces
fi
