// Zstandard, which compresses the traffic between the members of etcd.
#include <zstd.h>
