// The gRPC status in the header block that closes a stream.
#pragma once

#include "measure.h"

/// Writes "grpc-status N: MESSAGE" for an HPACK block (RFC 7541). The message stays percent-encoded.
void trailers_describe(byte_range block, char *text, size_t capacity);
