// Each machine's open RocksDB. A process that is killed leaves its database open in ours, so the machine closes it.
#include "shared.h"
#include <rocksdb/c.h>
#include <stdlib.h>
#include <string.h>

#define MOST_HANDLES 64

static struct database {
  rocksdb_t *handle;
  rocksdb_column_family_handle_t *families[MOST_HANDLES];
  rocksdb_iterator_t *iterators[MOST_HANDLES];
  int family_count, iterator_count;
} databases[MACHINES];

typeof(rocksdb_open_column_families) __real_rocksdb_open_column_families;
typeof(rocksdb_close) __real_rocksdb_close;
typeof(rocksdb_create_iterator_cf) __real_rocksdb_create_iterator_cf;
typeof(rocksdb_iter_destroy) __real_rocksdb_iter_destroy;

rocksdb_t *__wrap_rocksdb_open_column_families(const rocksdb_options_t *options, const char *path, int count,
                                               const char *const *names, const rocksdb_options_t *const *each,
                                               rocksdb_column_family_handle_t **families, char **error) {
  struct database *database = &databases[current_machine()];
  database->handle = __real_rocksdb_open_column_families(options, path, count, names, each, families, error);
  database->family_count = count;
  memcpy(database->families, families, (size_t)count * sizeof *families);
  return database->handle;
}

void __wrap_rocksdb_close(rocksdb_t *handle) {
  for (int i = 0; i < MACHINES; i++)
    if (databases[i].handle == handle) databases[i].handle = NULL;
  __real_rocksdb_close(handle);
}

rocksdb_iterator_t *__wrap_rocksdb_create_iterator_cf(rocksdb_t *handle, const rocksdb_readoptions_t *options,
                                                      rocksdb_column_family_handle_t *family) {
  struct database *database = &databases[current_machine()];
  if (database->iterator_count == MOST_HANDLES) abort();
  return database->iterators[database->iterator_count++] = __real_rocksdb_create_iterator_cf(handle, options, family);
}

void __wrap_rocksdb_iter_destroy(rocksdb_iterator_t *iterator) {
  struct database *database = &databases[current_machine()];
  for (int i = 0; i < database->iterator_count; i++)
    if (database->iterators[i] == iterator) database->iterators[i] = database->iterators[--database->iterator_count];
  __real_rocksdb_iter_destroy(iterator);
}

void database_close(int machine) {
  struct database *database = &databases[machine];
  while (database->iterator_count > 0) __real_rocksdb_iter_destroy(database->iterators[--database->iterator_count]);
  if (!database->handle) return;
  for (int i = 0; i < database->family_count; i++) rocksdb_column_family_handle_destroy(database->families[i]);
  __wrap_rocksdb_close(database->handle);
}
