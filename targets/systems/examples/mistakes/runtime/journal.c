#include "journal.h"

#include <fcntl.h>
#include <stdio.h>
#include <sys/uio.h>
#include <unistd.h>

typedef struct {
    uint32_t size, checksum;
} Header;

// FNV-1a. Its result for no bytes is not 0, so a page of zeros is not a valid record.
static uint32_t checksum(const void *bytes, size_t size) {
    uint32_t hash = 2166136261u;
    for (size_t i = 0; i < size; i++) hash = (hash ^ ((const uint8_t *)bytes)[i]) * 16777619u;
    return hash;
}

Journal journal_open(const char *name, void *buffer, size_t capacity, void (*replay)(const void *record)) {
    int directory = open(option("data"), O_RDONLY | O_DIRECTORY);
    if (directory < 0) fatal("cannot open %s: %m", option("data"));
    int fd = openat(directory, name, O_RDWR | O_CREAT | O_APPEND, 0600);
    FILE *file = fd < 0 ? NULL : fdopen(dup(fd), "r");
    if (!file) fatal("cannot open %s: %m", name);

    off_t length = 0;
    for (Header header; fread(&header, sizeof header, 1, file); length += sizeof header + header.size) {
        if (header.size > capacity || !fread(buffer, header.size, 1, file)) break;
        if (header.checksum != checksum(buffer, header.size)) break;
        replay(buffer);
    }
    if (ferror(file)) fatal("cannot read %s: %m", name);
    fclose(file);

    // A power cut can leave a torn tail. A kill can leave records that are only in the page cache.
    if (ftruncate(fd, length) || fsync(fd) || fsync(directory)) fatal("cannot recover %s: %m", name);
    close(directory);
    return (Journal){.fd = fd};
}

void journal_append(Journal *journal, const void *record, size_t size) {
    Header header = {size, checksum(record, size)};
    struct iovec parts[] = {{&header, sizeof header}, {(void *)record, size}};
    if (writev(journal->fd, parts, 2) != (ssize_t)(sizeof header + size)) fatal("cannot write the journal: %m");
    journal->is_dirty = true;
}

void journal_sync(Journal *journal) {
    if (journal->is_dirty && fsync(journal->fd)) fatal("cannot sync the journal: %m");
    journal->is_dirty = false;
}
