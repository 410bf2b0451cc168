#include "trailers.h"

#include <string.h>

// A connection has one stream, so its status is the first that the server sends, and is spelled out. Fields that refer to
// HPACK's tables are skipped, and no table is needed.

/// The symbols of HPACK's Huffman code by the length of their codes, as far as printable ASCII goes (RFC 7541 appendix B).
/// The code is canonical, so the codes follow from this order. The `?` of 13 bits stands for NUL.
static const char *const symbols[] = {
    [5] = "012aceiost",
    [6] = " %-./3456789=A_bdfghlmnpru",
    [7] = ":BCDEFGHIJKLMNOPQRSTUVWYjkqvwxyz",
    [8] = "&*,;XZ",
    [10] = "!\"()?",
    [11] = "'+|",
    [12] = "#>",
    [13] = "?$@[]~",
    [14] = "^}",
    [15] = "<`{",
    [19] = "\\",
};

/// Returns the length of the text. Stops at a symbol that is not printable.
static size_t decode_huffman(byte_range bytes, char *text, size_t most) {
  size_t count = 0;
  size_t length = 0;
  size_t rank = 0;  // of the bits read so far, among the codes that are not shorter
  for (size_t bit = 0; bit < bytes.count * 8 && count < most; bit++) {
    rank = rank * 2 + (bytes.bytes[bit / 8] >> (7 - bit % 8) & 1);
    if (++length == sizeof symbols / sizeof *symbols) break;
    size_t codes = symbols[length] != NULL ? strlen(symbols[length]) : 0;
    if (rank < codes) {
      text[count++] = symbols[length][rank];
      length = rank = 0;
    } else {
      rank -= codes;
    }
  }
  return count;
}

static uint8_t take_byte(byte_range *rest) {
  if (rest->count == 0) return 0;
  rest->count -= 1;
  return *rest->bytes++;
}

/// An integer that begins in the bits `mask` of the next byte (section 5.1).
static size_t take_integer(byte_range *rest, uint8_t mask) {
  size_t value = take_byte(rest) & mask;
  if (value < mask) return value;
  for (int shift = 0; shift < 28; shift += 7) {
    uint8_t byte = take_byte(rest);
    value += (size_t)(byte & 0x7f) << shift;
    if (byte < 0x80) break;
  }
  return value;
}

/// A string literal (section 5.2), cut to what `text` holds.
static void take_string(byte_range *rest, char *text, size_t capacity) {
  bool is_huffman = rest->count > 0 && rest->bytes[0] >= 0x80;
  size_t count = take_integer(rest, 0x7f);
  byte_range bytes = {rest->bytes, count < rest->count ? count : rest->count};
  *rest = (byte_range){rest->bytes + bytes.count, rest->count - bytes.count};
  if (is_huffman) {
    text[decode_huffman(bytes, text, capacity - 1)] = 0;
  } else {
    snprintf(text, capacity, "%.*s", (int)bytes.count, (const char *)bytes.bytes);
  }
}

void trailers_describe(byte_range block, char *text, size_t capacity) {
  char status[8] = "missing";
  char message[160] = "";
  while (block.count > 0) {
    uint8_t first = block.bytes[0];
    if (first >= 0x80 || (first & 0xe0) == 0x20) {
      // An indexed field, or a new size of the table.
      take_integer(&block, first >= 0x80 ? 0x7f : 0x1f);
      continue;
    }
    char name[16] = "";
    if (take_integer(&block, first >= 0x40 ? 0x3f : 0x0f) == 0) take_string(&block, name, sizeof name);
    if (strcmp(name, "grpc-status") == 0) {
      take_string(&block, status, sizeof status);
    } else if (strcmp(name, "grpc-message") == 0) {
      take_string(&block, message, sizeof message);
    } else {
      take_string(&block, name, sizeof name);
    }
  }
  snprintf(text, capacity, "grpc-status %s%s%s", status, message[0] != 0 ? ": " : "", message);
}
