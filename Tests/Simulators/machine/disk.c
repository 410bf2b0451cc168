// Disks: real files whose writes take simulated time, and can be taken back until they are synced. RocksDB's own files count
// as synced.
#include "shared.h"
#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <sys/file.h>
#include <sys/statvfs.h>
#include <unistd.h>

/// The bytes that an unsynced write replaced. Writes behind the end of a file stay.
struct undo {
  struct undo *older;
  uint64_t number;
  int descriptor;
  off_t offset;
  size_t count;
  char bytes[];
};

enum { LOCKS = 16 };

static struct disk {
  struct undo *newest;
  /// The descriptors that have asked for a lock, each plus one; 0: the place is free.
  int locks[LOCKS];
  bool hangs, skips_syncs;
  int error, damaged_writes, free_bytes;
} disks[MACHINES];
static uint64_t writes;

ssize_t __real_pwrite(int, const void *, size_t, off_t);
int __real_close(int);
int __real_flock(int, int);

void machine_skip_syncs(int machine) { disks[machine].skips_syncs = true; }
void machine_limit_disk(int machine, int free_bytes) { disks[machine].free_bytes = free_bytes; }
void machine_fail_writes(int machine, int error) { disks[machine].error = error; }
void machine_damage_writes(int machine, int count) { disks[machine].damaged_writes = count; }
void machine_hang_disk(int machine, bool hangs) {
  disks[machine].hangs = hangs;
  wake(&disks[machine]);
}

/// Returns the running fiber's disk once it answers.
static struct disk *await_disk(int64_t usual) {
  struct disk *disk = &disks[current_machine()];
  machine_sleep(draw_delay(usual));
  while (disk->hangs) wait_for(disk, NEVER);
  return disk;
}

/// Makes a file's writes up to this number durable.
static void keep(struct disk *disk, int descriptor, uint64_t through) {
  for (struct undo **link = &disk->newest; *link;) {
    struct undo *one = *link;
    if (one->descriptor == descriptor && one->number <= through) {
      *link = one->older;
      free(one);
    } else {
      link = &one->older;
    }
  }
}

/// Returns the undo of a write. A mark that is overwritten again and again has one, back to its synced bytes.
static struct undo *take_undo(struct disk *disk, int descriptor, off_t offset, size_t count) {
  for (struct undo **link = &disk->newest; *link; link = &(*link)->older) {
    struct undo *one = *link;
    if (one->descriptor != descriptor || one->offset != offset || one->count != count) continue;
    *link = one->older;
    return one;
  }
  struct undo *made = zeroed(sizeof *made + count);
  ssize_t old = pread(descriptor, made->bytes, count, offset);
  *made = (struct undo){.descriptor = descriptor, .offset = offset, .count = old > 0 ? (size_t)old : 0};
  return made;
}

ssize_t __wrap_pwrite(int descriptor, const void *bytes, size_t count, off_t offset) {
  if (current_machine() < 0) return __real_pwrite(descriptor, bytes, count, offset);
  struct disk *disk = await_disk(20 * MICROSECONDS);
  // A disk that fails may take the beginning of a write.
  if (disk->error && (count < 2 || draw(4))) {
    errno = disk->error;
    return -1;
  }
  if (disk->error) count = 1 + (size_t)draw((int64_t)count - 1);
  struct undo *undo = take_undo(disk, descriptor, offset, count);
  undo->older = disk->newest;
  undo->number = ++writes;
  disk->newest = undo;
  ssize_t written = __real_pwrite(descriptor, bytes, count, offset);
  if (written > 0 && disk->damaged_writes > 0) {
    disk->damaged_writes--;
    int64_t at = draw(written);
    char wrong = (char)~((const char *)bytes)[at];
    if (__real_pwrite(descriptor, &wrong, 1, offset + at) != 1) abort();
  }
  return written;
}

int __wrap_fdatasync(int descriptor) {
  if (current_machine() < 0) return 0;
  uint64_t through = writes;
  struct disk *disk = await_disk(2 * MILLISECONDS);
  if (disk->error == EIO) {
    errno = EIO;
    return -1;
  }
  if (!disk->skips_syncs) keep(disk, descriptor, through);
  return 0;
}

int __wrap_statvfs(const char *path, struct statvfs *facts) {
  int free_bytes = disks[current_machine()].free_bytes;
  *facts = (struct statvfs){.f_frsize = 4096, .f_blocks = 1 << 24, .f_bavail = free_bytes ? free_bytes / 4096 : 1 << 23};
  return 0;
}

/// Returns the first place in `locks` that has this value, or NULL.
static int *find_lock(struct disk *disk, int value) {
  for (int at = 0; at < LOCKS; at++) {
    if (disk->locks[at] == value) return &disk->locks[at];
  }
  return NULL;
}

int __wrap_close(int descriptor) {
  if (current_machine() >= 0) {
    struct disk *disk = &disks[current_machine()];
    keep(disk, descriptor, writes);
    int *lock = find_lock(disk, descriptor + 1);
    if (lock) *lock = 0;
  }
  return __real_close(descriptor);
}

/// A process that is killed loses all its locks, so its disk remembers them.
int __wrap_flock(int descriptor, int operation) {
  if (current_machine() >= 0 && !find_lock(&disks[current_machine()], descriptor + 1)) {
    int *place = find_lock(&disks[current_machine()], 0);
    if (!place) abort();
    *place = descriptor + 1;
  }
  if (current_machine() < 0 || operation & LOCK_NB) return __real_flock(descriptor, operation);
  // The holder is another fiber of this thread.
  while (__real_flock(descriptor, operation | LOCK_NB) != 0) {
    if (errno != EWOULDBLOCK) return -1;
    machine_sleep(MILLISECONDS);
  }
  return 0;
}

void disk_close_all(int machine, bool loses_writes) {
  struct disk *disk = &disks[machine];
  // Mostly all unsynced writes are lost, now and then only the newest few.
  int64_t lost = !loses_writes ? 0 : draw(4) ? INT64_MAX : draw(8);
  for (struct undo *one; (one = disk->newest); free(one)) {
    if (lost-- > 0 && __real_pwrite(one->descriptor, one->bytes, one->count, one->offset) < 0) abort();
    disk->newest = one->older;
  }
  database_close(machine);
  for (int at = 0; at < LOCKS; at++) {
    if (disk->locks[at]) __real_close(disk->locks[at] - 1);
    disk->locks[at] = 0;
  }
  disk->hangs = false;
}

// These functions replace the C library's, for RocksDB too: no run needs its files after a real power cut.
int fsync(int descriptor) { return 0; }
int fdatasync(int descriptor) { return 0; }
int fallocate(int descriptor, int mode, off_t offset, off_t count) { return 0; }
