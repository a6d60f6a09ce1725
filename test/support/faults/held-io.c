/*
 * Preloaded into a node. Holds system calls on files below $HELD_IO_ROOT while a marker exists in $HELD_IO_MARKERS:
 * `sync` holds fsync, `write` holds writes, which also stops the main thread, and `slow` delays each fsync by as many
 * milliseconds as the marker has bytes. `log` holds writes to stdout.
 */
#define _GNU_SOURCE
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

/* Returns -1 if the marker does not exist. */
static long marker_bytes(const char *name) {
  char path[PATH_MAX];
  struct stat found;
  snprintf(path, sizeof path, "%s/%s", getenv("HELD_IO_MARKERS"), name);
  return stat(path, &found) == 0 ? found.st_size : -1;
}

static int is_below_root(int descriptor) {
  char link[32], path[PATH_MAX] = "";
  const char *root = getenv("HELD_IO_ROOT");
  snprintf(link, sizeof link, "/proc/self/fd/%d", descriptor);
  return readlink(link, path, sizeof path - 1) > 0 && strncmp(path, root, strlen(root)) == 0;
}

static void hold(const char *marker, int descriptor) {
  while (marker_bytes(marker) >= 0 && is_below_root(descriptor)) usleep(50000);
}

static int held_sync(long call, int descriptor) {
  long delay_ms = marker_bytes("slow");
  if (delay_ms > 0) usleep(delay_ms * 1000);
  hold("sync", descriptor);
  return syscall(call, descriptor);
}

int fsync(int descriptor) { return held_sync(SYS_fsync, descriptor); }

int fdatasync(int descriptor) { return held_sync(SYS_fdatasync, descriptor); }

ssize_t pwrite64(int descriptor, const void *bytes, size_t count, off64_t position) {
  hold("write", descriptor);
  return syscall(SYS_pwrite64, descriptor, bytes, count, position);
}

/* Which of the two names libuv calls depends on how it was built. */
ssize_t pwrite(int descriptor, const void *bytes, size_t count, off_t position) {
  return pwrite64(descriptor, bytes, count, position);
}

ssize_t write(int descriptor, const void *bytes, size_t count) {
  while (descriptor == STDOUT_FILENO && marker_bytes("log") >= 0) usleep(50000);
  return syscall(SYS_write, descriptor, bytes, count);
}
