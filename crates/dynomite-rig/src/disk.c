// Stands between a program and the files below $DISK_DATA. See disk.rs.

#define _GNU_SOURCE
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <sys/inotify.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

#define BLOCK 4096

// Copies, because Redis overwrites its environment with the title of its process.
static char data[PATH_MAX], program[32];
static int notes = -1;

__attribute__((constructor)) static void begin(void) {
    snprintf(data, sizeof data, "%s", getenv("DISK_DATA"));
    snprintf(program, sizeof program, "%s", getenv("DISK_PROGRAM"));
    // The lock lasts until the program and its children have ended.
    notes = open(getenv("DISK_NOTES"), O_RDONLY | O_DIRECTORY);
    if (notes < 0 || flock(notes, LOCK_SH)) abort();
}

static int is_data(int file, char path[PATH_MAX]) {
    char link[32];
    snprintf(link, sizeof link, "/proc/self/fd/%d", file);
    ssize_t length = readlink(link, path, PATH_MAX - 1);
    path[length < 0 ? 0 : length] = 0;
    return strncmp(path, data, strlen(data)) == 0;
}

// A note is the length of a sparse file, so a kill cannot tear it.
static void note(const char *name, off_t length) {
    int file = openat(notes, name, O_WRONLY | O_CREAT, 0600);
    if (file < 0 || ftruncate(file, length)) abort();
    close(file);
}

static int suffers(int file, const char *fault) {
    char name[64], path[PATH_MAX];
    snprintf(name, sizeof name, "faults/%s-%s", program, fault);
    int before = errno, is_hit = faccessat(notes, name, F_OK, 0) == 0 && is_data(file, path);
    if (is_hit && strcmp(program, "store") == 0) note("hit", 0);
    errno = before;
    return is_hit;
}

static void note_synced(const char *path, const struct stat *facts) {
    char name[64];
    // The link keeps a later file from getting the same inode.
    snprintf(name, sizeof name, "%lu.link", (unsigned long)facts->st_ino);
    // A small volume is a file system of its own, which gives out no inode twice.
    if (linkat(AT_FDCWD, path, notes, name, 0) && errno != EEXIST && errno != EXDEV) return;
    *strchr(name, '.') = 0;
    note(name, facts->st_size);
}

// A thread that woke up often would pass for a store that works.
static void stall(int file) {
    char folder[32];
    snprintf(folder, sizeof folder, "/proc/self/fd/%d", notes);
    struct pollfd mended = {.fd = inotify_init1(IN_CLOEXEC), .events = POLLIN};
    inotify_add_watch(mended.fd, folder, IN_DELETE);
    if (suffers(file, "Stall")) poll(&mended, 1, 20000);
    close(mended.fd);
}

// The machine's own disk is left alone, because its speed would only add noise.
int fsync(int file) {
    char path[PATH_MAX];
    struct stat facts;
    if (fstat(file, &facts)) return -1;
    usleep(1000);
    while (suffers(file, "Stall")) stall(file);
    if (suffers(file, "FailedSync") || suffers(file, "Broken")) {
        errno = EIO;
        return -1;
    }
    if (S_ISREG(facts.st_mode) && is_data(file, path)) note_synced(path, &facts);
    if (S_ISDIR(facts.st_mode) && is_data(file, path) && strcmp(strrchr(path, '/'), "/store") == 0)
        note("store-folder", 0);
    return 0;
}

int fdatasync(int file) { return fsync(file); }

ssize_t write(int file, const void *bytes, size_t count) {
    struct stat facts;
    if (suffers(file, "Broken")) {
        errno = EIO;
        return -1;
    }
    // The last block still takes bytes, so most failures begin with a short write.
    if (suffers(file, "Full") && fstat(file, &facts) == 0) {
        off_t at = fcntl(file, F_GETFL) & O_APPEND ? facts.st_size : lseek(file, 0, SEEK_CUR);
        off_t room = (facts.st_size + BLOCK - 1) / BLOCK * BLOCK - at;
        if (room <= 0) {
            errno = ENOSPC;
            return -1;
        }
        if (count > (size_t)room) count = room;
    }
    return syscall(SYS_write, file, bytes, count);
}

int unlink(const char *path) {
    int file = open(path, O_PATH), is_broken = file >= 0 && suffers(file, "Broken");
    if (file >= 0) close(file);
    if (!is_broken) return unlinkat(AT_FDCWD, path, 0);
    errno = EIO;
    return -1;
}

// The sidecar syncs the files that Kvrocks fetches. It is static, so this library cannot see that.
int rename(const char *from, const char *to) {
    struct stat facts;
    if (strstr(from, "/sync_checkpoint/") && stat(from, &facts) == 0) note_synced(from, &facts);
    return renameat(AT_FDCWD, from, AT_FDCWD, to);
}
