/*
 * Preloaded into a node. Holds system calls on files below $HELD_IO_ROOT while a marker exists in $HELD_IO_MARKERS:
 * `sync` holds fsync, `write` holds writes, which also stops the main thread, and `slow` delays each fsync by as many
 * milliseconds as the marker has bytes. `log` holds writes to stdout.
 *
 * Below $HELD_IO_MOUNT, `mount` holds the calls that open, list, rename and delete files, and `delete` only the last.
 *
 * It also answers lookups in the domain `test`. Names in `silent.test` fail after ten seconds, those in `stuck.test`
 * never return, and the others are 127.0.0.1.
 */
#define _GNU_SOURCE
#include <dirent.h>
#include <dlfcn.h>
#include <fcntl.h>
#include <limits.h>
#include <netdb.h>
#include <stdarg.h>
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

static void hold_path(const char *marker, const char *path) {
  const char *mount = getenv("HELD_IO_MOUNT");
  while (strncmp(path, mount, strlen(mount)) == 0 && marker_bytes(marker) >= 0) usleep(50000);
}

int open64(const char *path, int flags, ...) {
  va_list rest;
  va_start(rest, flags);
  int mode = va_arg(rest, int);
  va_end(rest);
  hold_path("mount", path);
  return syscall(SYS_openat, AT_FDCWD, path, flags, mode);
}

int open(const char *path, int flags, ...) __attribute__((alias("open64")));

int scandir64(const char *path, struct dirent64 ***entries, int (*filter)(const struct dirent64 *),
              int (*compare)(const struct dirent64 **, const struct dirent64 **)) {
  hold_path("mount", path);
  return scandirat64(AT_FDCWD, path, entries, filter, compare);
}

int rename(const char *from, const char *to) {
  hold_path("mount", from);
  return renameat(AT_FDCWD, from, AT_FDCWD, to);
}

int unlink(const char *path) {
  hold_path("mount", path);
  hold_path("delete", path);
  return unlinkat(AT_FDCWD, path, 0);
}

static int ends_with(const char *name, const char *end) {
  return name != NULL && strlen(name) >= strlen(end) && strcmp(name + strlen(name) - strlen(end), end) == 0;
}

int getaddrinfo(const char *name, const char *service, const struct addrinfo *hints, struct addrinfo **found) {
  __typeof__(getaddrinfo) *real = dlsym(RTLD_NEXT, "getaddrinfo");
  if (!ends_with(name, ".test")) return real(name, service, hints, found);
  while (ends_with(name, ".stuck.test")) sleep(1);
  if (ends_with(name, ".silent.test")) {
    sleep(10);
    return EAI_AGAIN;
  }
  struct addrinfo numeric = {.ai_flags = AI_NUMERICHOST, .ai_socktype = SOCK_STREAM};
  return real("127.0.0.1", service, &numeric, found);
}
