#pragma once
// toml++ behind a C header: text in, a flat list of keys with their lines or one error out.
#include <stddef.h>
#include <stdint.h>
#ifdef __cplusplus
extern "C" {
#endif
/// Parses `length` bytes. Returns 0 and a malloc'ed list, 1 and "line:column: why", -1 without memory.
/// An item of the list, all integers little-endian: u8 type, u32 line, u32 key length, key,
/// u32 value length, value. Types: s string, i integer, f float, b boolean, t a time with an offset, as
/// Unix seconds, d any other date or time, { table, [ array. The value of a table or an array is the
/// count of its members, which follow it. The first item is the document's table.
int ctoml_parse(const char *text, size_t length, uint8_t **out, size_t *out_length);
#ifdef __cplusplus
}
#endif
